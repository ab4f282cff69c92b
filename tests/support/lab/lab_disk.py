"""A small disk that tests can fill: a tmpfs in its own mount namespace. Needs root."""

import contextlib
import errno
import itertools
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.verdict.journal.files import JOURNAL
from tests.support.lab.lab_runs import LabRun, Sandbox


class SmallDisk:
    """A tmpfs in its own mount namespace, kept alive by one process. ``seen`` is its path from outside."""

    def __init__(self, folder: Path, *, size: str = "640k", files: int = 1000) -> None:
        folder.mkdir()
        mount = f'mount -t tmpfs -o size={size},nr_inodes={files} lab "{folder}" && echo there && exec sleep 600'
        self._keeper = subprocess.Popen(["unshare", "-m", "sh", "-c", mount], stdout=subprocess.PIPE)
        assert self._keeper.stdout is not None
        self.mounted = self._keeper.stdout.readline() == b"there\n"
        self.folder = folder
        self.seen = Path(f"/proc/{self._keeper.pid}/root{folder}")

    @property
    def inside(self) -> tuple[str, ...]:
        """The command prefix that runs a program in the disk's mount namespace."""
        return ("nsenter", "-m", "-t", str(self._keeper.pid), "--")

    def run(self, sandbox: Sandbox, scenario: str, *arguments: str) -> LabRun:
        """Start a run of ``scenario`` that writes its results to this disk."""
        file = str(sandbox.folder / "chaos-scenarios.yaml")
        words = ("run", scenario, "--file", file, "--out", str(self.folder / "out"), *arguments)
        return sandbox.start(*words, scenario=scenario, out=self.seen / "out", within=self.inside)

    def fill(self) -> None:
        """Write until not a single byte fits, even if another process frees space meanwhile."""
        while True:
            with (self.seen / "filler").open("ab", buffering=0) as filler:
                for size in (65536, 4096, 512, 1):
                    with contextlib.suppress(OSError):
                        while filler.write(b"x" * size):
                            pass
            try:
                with (self.seen / "more").open("wb", buffering=0) as more:
                    more.write(b"x")
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                return

    def fill_with_files(self) -> None:
        """Use up all bytes and all inodes, so that not even an empty file can be created."""
        self.fill()
        with contextlib.suppress(OSError):
            for number in itertools.count():
                (self.seen / f"empty-{number}").touch()

    def refuse_writing(self, run: LabRun) -> None:
        """Make the run's journal read-only for anyone who opens it from now on. Open descriptors keep working."""
        journal = str(self.folder / run.folder.relative_to(self.seen) / JOURNAL)
        for words in (["--bind", journal, journal], ["-o", "remount,bind,ro", journal]):
            subprocess.run([*self.inside, "mount", *words], check=True)

    def leave(self, space: int) -> None:
        """Free ``space`` bytes."""
        os.truncate(self.seen / "filler", (self.seen / "filler").stat().st_size - space)

    def free(self) -> None:
        (self.seen / "filler").unlink(missing_ok=True)

    def close(self) -> None:
        self._keeper.kill()
        self._keeper.wait()
        assert self._keeper.stdout is not None
        self._keeper.stdout.close()


def small_disk(folder: Path, *, size: str = "640k") -> SmallDisk:
    """Mount a small disk at ``folder``, or skip the test if the machine does not allow that."""
    missing = [name for name in ("unshare", "nsenter", "mount") if shutil.which(name) is None]
    if os.geteuid() != 0 or missing:
        pytest.skip(f"a disk of its own needs root{' and ' + ', '.join(missing) if missing else ''}")
    small = SmallDisk(folder, size=size)
    if not small.mounted:
        small.close()
        pytest.skip("a disk of its own needs mount namespaces and tmpfs, which this machine does not allow")
    return small
