"""Real git repositories of a small system written in C, with helpers that run the tool in them as a process.

``python -m tests.support.bisect.made_up_repository FOLDER [PERCENT]`` creates one to experiment in. It has thirty commits after
the tag ``good``, one of which makes PERCENT per cent of runs fail.
"""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from tests.support.preloaded.commands import program_path

TINY_MESH = Path(__file__).with_name("tiny_mesh")
AUTHORS = ("李明", "Jürgen Weiß", "Ada Okafor")


def election_timeout_header(milliseconds: int) -> dict[str, str]:
    """Return the header file that sets how long members wait before they elect a new leader."""
    return {"election.h": f"#define SILENCE_MS {milliseconds}\n"}


def retry_header(*, percent: int, milliseconds: int = 1100) -> dict[str, str]:
    """Return the header file that delays ``percent`` per cent of elections by a retry."""
    return {"retries.h": f"#define RETRY_PERCENT {percent}\n#define RETRY_MS {milliseconds}\n"}


class MadeUpRepository:
    """A test repository whose first commit has the tag ``good``. The tool's per-user files go to ``home``, next to it."""

    program: Sequence[str] = ()
    """Starts the commands instead of the preloaded server."""

    def __init__(self, folder: Path, *, like: Path = TINY_MESH, files: Mapping[str, str] | None = None) -> None:
        self.folder, self.home, self._made = folder, folder.parent / "home", 0
        shutil.copytree(like, folder, ignore=shutil.ignore_patterns("__pycache__"))
        self.git("init", "--quiet", "--initial-branch=main")
        self.git("add", ".")
        self.commit(
            "A mesh",
            {**election_timeout_header(300), **retry_header(percent=0), "version.h": "#define VERSION 0\n", **(files or {})},
        )
        self.git("tag", "good")

    def git(self, *words: str) -> str:
        who = ["-c", f"user.name={AUTHORS[self._made % len(AUTHORS)]}", "-c", "user.email=mesh@example.invalid"]
        alone = {**os.environ, "GIT_CONFIG_GLOBAL": os.devnull}
        return subprocess.check_output(["git", *who, *words], cwd=self.folder, env=alone, text=True).strip()

    @property
    def head(self) -> str:
        return self.git("rev-parse", "HEAD")

    def commit(self, subject: str, files: Mapping[str, str]) -> str:
        self._made += 1
        for name, text in files.items():
            (self.folder / name).parent.mkdir(exist_ok=True, parents=True)
            (self.folder / name).write_text(text, encoding="utf-8")
        self.git("add", *files)
        self.git("commit", "--quiet", "--message", subject)
        return self.head

    def edit(self, subject: str, name: str, old: str, new: str) -> str:
        text = (self.folder / name).read_text(encoding="utf-8")
        assert old in text
        return self.commit(subject, {name: text.replace(old, new)})

    def harmless(self, count: int) -> list[str]:
        """Add commits that change the binary but not its behaviour."""
        return [self.commit(f"Version {self._made}", {"version.h": f"#define VERSION {self._made}\n"}) for _ in range(count)]

    def start(self, *words: str, **variables: str) -> subprocess.Popen[str]:
        self.home.mkdir(exist_ok=True)
        places = dict.fromkeys(("XDG_CACHE_HOME", "XDG_STATE_HOME", "TMPDIR"), str(self.home))
        return subprocess.Popen(
            [*(self.program or [program_path()]), *words],
            cwd=self.folder,
            env={**os.environ, **places, "MESHKIT_CHAOS_ALLOW_COMMANDS": "1", "MESHKIT_CHAOS_TRACEBACK": "1", **variables},
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )

    def tool(self, *words: str, code: int = 0, **variables: str) -> tuple[str, str]:
        """Run meshkit-chaos, assert its exit code, and return its stdout and stderr."""
        with self.start(*words, **variables) as process:
            try:
                printed, stderr = process.communicate()
            finally:
                process.kill()
        assert process.returncode == code, printed + stderr
        return printed, stderr

    def result(self, *words: str, code: int = 0) -> Any:
        return json.loads(self.tool(*words, "--format", "json", code=code)[0])


if __name__ == "__main__":
    made = MadeUpRepository(Path(sys.argv[1]))
    made.harmless(18)
    made.commit("Ask once more before taking over", retry_header(percent=int(sys.argv[2]) if sys.argv[2:] else 50))
    made.harmless(11)
