"""The files of a commit, and how a working tree differs from them. Paths start at the repository's root."""

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.base.git import git_output, read_committed_file, run_git
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.loading import load_environment
from meshkit_chaos.verdict.tested_files import FileList

DELETED: Final = "deleted"


@dataclass(frozen=True)
class Checkout:
    """A git working tree."""

    root: Path

    @classmethod
    def containing(cls, path: Path) -> Checkout | None:
        """Return the working tree that has a file or directory, if any."""
        root = git_output(path if path.is_dir() else path.parent, "rev-parse", "--show-toplevel")
        return cls(Path(root).resolve()) if root else None

    def resolve(self, name: str, kind: str = "commit") -> str:
        """Return the hash of the commit or tree that a name stands for, or "" if git does not know it."""
        query = ("rev-parse", "--verify", "--quiet", "--end-of-options", f"{name}^{{{kind}}}")
        return git_output(self.root, *query) if name.strip() else ""

    def name_of(self, path: Path | str) -> str:
        """Return the name that git has for a path. It starts with ``..`` if the path lies outside."""
        path = Path(os.path.normpath(Path(path).absolute()))
        return os.path.relpath(path.parent.resolve() / path.name, self.root)

    def list_commit(self, commit: str) -> FileList:
        """Return git's hash of each file in a commit."""
        rows = (row.partition("\t") for row in self._lines("ls-tree", "-rz", commit))
        return {path: facts.split()[2] for facts, _, path in rows}

    def list_entries(self, commit: str) -> FileList:
        """Return the mode and hash of each file in a commit or tree. A script that is no longer executable differs."""
        rows = (row.partition("\t") for row in self._lines("ls-tree", "-rz", commit))
        return {path: facts for facts, _, path in rows}

    def list_edits(self, commit: str) -> FileList:
        """Return the hash of each tracked file that differs from a commit, or ``DELETED``."""
        changed = self._lines("--no-optional-locks", "diff", "--name-only", "--no-renames", "-z", commit, "--")
        # `git diff` hides the edits of files with `skip-worktree` or `assume-unchanged`.
        flags = (row.partition(" ") for row in self._lines("ls-files", "-vz"))
        hidden = [path for flag, _, path in flags if flag != "H" and (self.root / path).is_file()]
        committed = self.list_commit(commit) if hidden else {}
        edited = {path: digest for path, digest in self.hash_files(hidden).items() if digest != committed.get(path)}
        return self.hash_files(changed) | edited

    def list_untracked(self) -> list[str]:
        """Return the files that git neither tracks nor ignores."""
        return self._lines("ls-files", "--others", "--exclude-standard", "-z")

    def list_ignored(self) -> list[str]:
        """Return the files that git ignores. A directory stands for its content."""
        found = self._lines("ls-files", "--others", "--ignored", "--exclude-standard", "--directory", "-z")
        return [path.rstrip("/") for path in found]

    def hash_files(self, paths: list[str]) -> FileList:
        """Return git's hash of each file on disk. A changed submodule has no such hash, and gets a placeholder."""
        files = [path for path in paths if (self.root / path).is_file() and path.isprintable()]
        hashed = run_git(self.root, "hash-object", "--stdin-paths", stdin=os.fsencode("\n".join(files))) if files else None
        others = {path: "changed" if os.path.lexists(self.root / path) else DELETED for path in paths}
        return others | dict(zip(files, hashed.stdout.decode().split() if hashed else (), strict=False))

    def read(self, commit: str, path: str) -> bytes | None:
        """Return a file's content in a commit, or None if the commit has no such file."""
        return read_committed_file(self.root, commit, path) if commit and path and not is_outside(path) else None

    def load_environment(self, commit: str, path: str) -> EnvironmentDescription | None:
        """Return a commit's version of an environment file, or None if it is missing or invalid."""
        data = self.read(commit, path)
        return load_environment(data, path=path, read_base=lambda base: self.read(commit, base)).value if data else None

    def _lines(self, *arguments: str) -> list[str]:
        return run_git(self.root, *arguments).stdout.decode(errors="replace").split("\0")[:-1]


def is_outside(path: str) -> bool:
    """Return whether a path from the repository's root leads out of the repository."""
    return path.startswith("/") or path.partition("/")[0] == os.pardir


@dataclass(frozen=True, kw_only=True)
class Retest:
    """What a checkout of a commit needs to run the scenarios that the gate requires. Paths start at the repository's root."""

    checkout: Checkout
    commit: str
    branch: str
    """The run's ``branch`` label. If empty, the run counts for the default branch."""
    file: str
    scenarios: tuple[str, ...]
    origin: str
    """Where the scenarios are defined, as a phrase for messages."""
    environment: str
    """The commit's environment file, if the scenario file does not name it."""
    description: EnvironmentDescription | None
    files: dict[str, bytes]
    """The files whose content differs from the commit's."""
    is_self_contained: bool
    """Whether the commit itself defines every scenario that is required of it."""
    built_from_commit: tuple[str, ...]
    """The protected branch's declaration, which may be newer than the commit."""
