"""Access to the git repository from which the system under test is built: its commits and worktrees.

The user's checkout, index and branches are never modified, and no hooks run. An invalid repository, commit or range raises
UsageError. Any other git failure raises CannotRun with git's own message.
"""

import os
import re
import shutil
import subprocess
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import CannotRun, UsageError
from meshkit_chaos.base.escaping import one_line, truncate
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.git import GitUnavailable, call_git, safe_directory_hint
from meshkit_chaos.base.logs import logger
from meshkit_chaos.base.redaction.credentials import without_password
from meshkit_chaos.environments.tested_files.checkout import Checkout
from meshkit_chaos.run.builds.commit_range import Commit, CommitRange

MAX_COMMITS: Final = 5000
LFS_VARIABLE: Final = "MESHKIT_CHAOS_LFS"
_LFS_POINTER: Final = b"version https://git-lfs.github.com/spec/"
_LFS_FILTERS: Final = ("-c", "filter.lfs.process=git-lfs filter-process", "-c", "filter.lfs.clean=git-lfs clean -- %f")
"""A CI checkout may configure the filters only in its own repository, and a submodule's clone does not inherit them."""
_GIT_TIMEOUT_S: Final = 600
_MAX_TEXT_LENGTH: Final = 200
_REVERTS: Final = re.compile(r"^This reverts commit ([0-9a-f]{40,64})", re.MULTILINE)
_SUBMODULE: Final = re.compile(r"160000 (\w+) 0\t(.+)")
_IGNORED_GIT_VARIABLES: Final = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_COMMON_DIR")
_FETCH_HINT: Final = "in a shallow clone, run `git fetch --unshallow`; for another repository, use --source"
_NOT_DEPLOYED: Final = frozenset(("docs", "examples", "test", "tests"))
_COMMON_NAMES: Final = frozenset(("__init__.py", "README.md", ".gitignore", ".gitkeep"))


@dataclass(frozen=True, slots=True)
class SourceRepository:
    """The git repository of the system under test. ``root`` is the top-level directory of the user's checkout."""

    root: Path

    @classmethod
    def discover(cls, folder: Path) -> SourceRepository:
        """Return the git repository that contains a directory. Raise UsageError if there is none."""
        process = _run_git(folder, ("rev-parse", "--show-toplevel"))
        if process.returncode:
            hint = safe_directory_hint(_error_message(process)) or "pass the checkout of the system under test with --source"
            raise UsageError(f"{folder.absolute()} is not in a git checkout: {_error_message(process)}", hint=hint)
        return cls(Path(os.fsdecode(process.stdout).removesuffix("\n")).resolve())

    def commit(self, name: str) -> Commit:
        """Resolve any git revision name to a commit. Raise UsageError if it does not name a commit."""
        process = _run_git(self.root, ("rev-parse", "--verify", "--quiet", "--end-of-options", f"{name}^{{commit}}"))
        if process.returncode or not process.stdout.strip().isalnum():
            raise UsageError(f"{name!r} is not a commit in {self.root}", hint=_FETCH_HINT)
        return self._read_log("--max-count=1", process.stdout.decode().strip())[0]

    def load_range(self, good: Commit, bad: Commit) -> CommitRange:
        """Return the range of commits between ``good`` and ``bad``, either of which may be the older one.

        Raises UsageError if they are equal, if neither is an ancestor of the other, or if the range is too long.
        """
        if good == bad:
            raise UsageError(f"the good and the bad commit are both {good.short}", hint="pass an older commit with --good")
        if (fork := self.merge_base(good, bad)) not in (good.id, bad.id):
            hint = f"use their common ancestor: --good {fork[:10]}"
            raise UsageError(f"the good commit {good.short} is not an ancestor of the bad commit {bad.short}", hint=hint)
        old, new = (good, bad) if fork == good.id else (bad, good)
        commits = self._read_log("--topo-order", "--reverse", f"--max-count={MAX_COMMITS + 1}", f"{old.id}..{new.id}")
        if len(commits) > MAX_COMMITS:
            raise UsageError(
                f"there are more than {MAX_COMMITS} commits between the good and the bad commit",
                hint=f"pass a newer commit with {'--good' if old == good else '--bad'}",
            )
        return CommitRange([old, *commits], seeks_fix=old == bad)

    def commits_touching(self, old: Commit, new: Commit, paths: Sequence[Path]) -> list[Commit]:
        """Return the commits after ``old`` and up to ``new`` that change any of the paths, oldest first."""
        return self._read_log("--reverse", f"{old.id}..{new.id}", paths=paths) if paths else []

    def changed_paths(self, base: Commit, head: Commit) -> list[str]:
        """Return the paths that ``head`` changed since its merge base with ``base``.

        A moved file counts under both paths.
        """
        return self._git_output("diff", "--name-only", "--no-renames", "-z", self.merge_base(base, head), head.id, "--").split(
            "\0"
        )[:-1]

    def differing_paths(self, old: Commit, new: Commit, *, only: str = "ADMT") -> list[str]:
        """Return the paths that differ between two commits. ``only`` selects the kinds of change, as in ``--diff-filter``."""
        options = ("-r", "-z", "--name-only", "--find-renames" if "R" in only else "--no-renames", f"--diff-filter={only}")
        return self._git_output("diff-tree", *options, "--ignore-submodules=none", old.id, new.id, "--").split("\0")[:-1]

    def path_before_move(self, path: Path, old: Commit, new: Commit) -> Path:
        """Return where ``old`` has a file or directory of ``new``, or the same path if that is unknown or ambiguous."""
        origin = self._follow_moves(path, old, new)
        if origin == path:
            return path
        similar = self._find_similar_paths(origin, old)
        is_only_namesake = origin.name == path.name and all(file.name != path.name for file in similar)
        return origin if is_only_namesake or not similar else path

    def _find_similar_paths(self, path: Path, commit: Commit) -> list[Path]:
        """Return the other places with most of a path's file names, such as ``conf/dev`` for ``conf/prod``.

        The commit may have run any of them, and git cannot determine which of two identical files was moved.
        """
        files = [Path(name) for name in self._git_output("ls-tree", "-r", "-z", "--name-only", commit.id).split("\0")[:-1]]
        others = [file for file in files if not file.is_relative_to(path) and _NOT_DEPLOYED.isdisjoint(file.parts)]
        if path in files:
            return [file for file in others if file.name == path.name]
        inside = (file for file in files if file.is_relative_to(path) and file.name not in _COMMON_NAMES)
        names = {file.relative_to(path) for file in inside}
        counts = Counter(folder for file in others for folder in file.parents if file.relative_to(folder) in names)
        return [folder for folder, count in counts.items() if 2 * count >= len(names)]

    def _follow_moves(self, path: Path, old: Commit, new: Commit) -> Path:
        """Find each move in the commit that made it, because git does not recognize a file that has changed much since."""
        current, until = path, new.id
        while not self.has_source(current, old):
            touching = self._git_output("rev-list", "--topo-order", f"{old.id}..{until}", "--", str(current)).split()
            parents = self.commit(touching[-1]).parents if touching else ()
            if not parents or (earlier := self._find_origin(current, parents[0], touching[-1])) == current:
                return self._find_origin(path, old.id, new.id)
            current, until = earlier, parents[0]
        return current

    def _find_origin(self, path: Path, old: str, new: str) -> Path:
        options = ("-r", "-z", "--name-status", "--find-renames", "--diff-filter=R")
        fields, origins = self._git_output("diff-tree", *options, old, new, "--").split("\0"), set()
        for before, after in zip(map(Path, fields[1::3]), map(Path, fields[2::3]), strict=True):
            if after.is_relative_to(path):
                origins |= {file for file in (before, *before.parents) if file / after.relative_to(path) == before}
        return origins.pop() if len(origins) == 1 else path

    def has_source(self, path: Path, commit: Commit) -> bool:
        """Return whether a path from the root is a commit's file or directory, or is in one of its submodules or links."""
        entries = [self._git_output("ls-tree", commit.id, "--", str(file)) for file in (path, *path.parents[:-1])]
        return bool(entries[0]) or any(entry.startswith(("160000", "120000")) for entry in entries)

    def relative_path(self, path: Path) -> Path | None:
        """Return a path relative to the repository root, or None if it lies outside the repository.

        A symbolic link inside the checkout is not followed out of it.
        """
        candidates = (Path(os.path.normpath(path.absolute())), path.resolve())
        return next((candidate.relative_to(self.root) for candidate in candidates if candidate.is_relative_to(self.root)), None)

    def tracked_path(self, path: Path, commit: Commit) -> Path | None:
        """Return a path relative to the repository root if the commit contains that file, and otherwise None."""
        relative = self.relative_path(path)
        exists = (
            relative is not None
            and not _run_git(self.root, ("cat-file", "-e", f"{commit.id}:{relative.as_posix()}")).returncode
        )
        return relative if exists else None

    def worktree_metadata_dir(self) -> Path:
        """Return the directory in which git keeps a subdirectory of metadata for each worktree, named after it."""
        return self.root / self._git_output("rev-parse", "--git-common-dir").removesuffix("\n") / "worktrees"

    def check_out(self, commit: Commit, folder: Path, *, variables: Mapping[str, str]) -> None:
        """Check out a commit and its submodules into a new detached worktree, running git with extra ``variables``.

        Git LFS files whose objects are not local stay pointer files, with a warning, unless the user asked for downloads.
        """
        download = _wants_lfs_downloads()
        variables = {**variables, "GIT_LFS_SKIP_SMUDGE": "1"}
        self._git_output("worktree", "add", "--quiet", "--detach", str(folder), commit.id, variables=variables)
        trees = [folder, *_check_out_submodules(self.root, folder, variables)]
        if missing := [file for tree in trees for file in _fill_lfs_files(tree, variables, download=download)]:
            logger.warning(
                f"warning: {commit.short} lacks the content of {format_count(len(missing), 'Git LFS file')}, such as "
                f"{one_line(str(missing[0].relative_to(folder)))}; if the build needs the content, run `git lfs fetch --all` "
                f"or set {LFS_VARIABLE}=download, and start again with an empty --out directory"
            )

    def uncommitted_paths(self) -> list[str]:
        """Return the tracked files that differ from the commit that is checked out."""
        return sorted(Checkout(self.root).list_edits("HEAD"))

    def merge_base(self, first: Commit, second: Commit) -> str:
        """Return the id of the common ancestor of two commits. Raise UsageError if they have none."""
        process = _run_git(self.root, ("merge-base", first.id, second.id))
        if process.returncode:
            raise UsageError(f"{first.short} and {second.short} have no common ancestor in {self.root}", hint=_FETCH_HINT)
        return process.stdout.decode().strip()

    def _read_log(self, *arguments: str, paths: Sequence[Path] = ()) -> list[Commit]:
        """Run ``git log`` with the arguments, optionally limited to paths, and parse the commits."""
        format_options = ("-z", "--no-show-signature", "--encoding=UTF-8", "--format=%H%n%P%n%aN%n%s%n%b")
        return [
            _parse_commit(text)
            for text in self._git_output("log", *format_options, *arguments, "--", *map(str, paths)).split("\0")[:-1]
        ]

    def _git_output(self, *arguments: str, variables: Mapping[str, str] | None = None) -> str:
        """Run git in the repository and return its standard output. Raise CannotRun if git fails."""
        return _checked_output(self.root, arguments, variables)


def _checked_output(folder: Path, arguments: Sequence[str], variables: Mapping[str, str] | None = None) -> str:
    """Run git in a directory and return its standard output. Raise CannotRun if git fails."""
    process = _run_git(folder, arguments, variables)
    if process.returncode:
        raise CannotRun(
            f"git failed in {folder}: {_error_message(process)}",
            hint=f"to see the error, run this in that directory: git {' '.join(arguments)}",
        )
    return process.stdout.decode(errors="replace")


def _check_out_submodules(root: Path, folder: Path, variables: Mapping[str, str]) -> list[Path]:
    """Populate a worktree's submodules from the repository ``root``, or else from their remotes, and return their paths.

    A local repository needs neither network access nor credentials.
    """
    if not (folder / ".gitmodules").is_file():
        return []
    trees: list[Path] = []
    for row in _checked_output(folder, ("ls-files", "--stage", "-z")).split("\0"):
        if link := _SUBMODULE.fullmatch(row):
            commit, path = link.groups()
            tree, candidates = folder / path, _submodule_repositories(root, folder, path)
            source = next((file for file in candidates if _try_local_clone(file, commit, tree, variables)), None)
            if source is None:
                _fetch_submodule(folder, path, commit, variables)
                source = candidates[0] if candidates else tree
            if (tree / ".git").exists():  # git skips a submodule with `update = none`
                trees += [tree, *_check_out_submodules(source, tree, variables)]
    return trees


def _submodule_repositories(root: Path, folder: Path, path: str) -> list[Path]:
    """Return the repositories that ``root`` has for the submodule at ``path`` in the worktree ``folder``.

    Git stores a submodule's repository under its name, and keeps it when the submodule is moved or removed.
    """
    listed = _run_git(folder, ("config", "--file", ".gitmodules", "--null", "--get-regexp", r"^submodule\..*\.path$"))
    entries = (entry.partition("\n") for entry in os.fsdecode(listed.stdout).split("\0"))
    names = [key.removeprefix("submodule.").removesuffix(".path") for key, _, value in entries if value == path]
    modules = (_git_directory(root) / "modules").resolve()
    stored = ((modules / name).resolve() for name in names)
    found = [root / path] if (root / path / ".git").exists() else []
    return found + [file for file in stored if file.is_relative_to(modules) and (file / "HEAD").is_file()]


def _git_directory(root: Path) -> Path:
    """Return the git directory. For a submodule without a working tree, that is ``root``."""
    if not (root / ".git").exists():
        return root
    return Path(_checked_output(root, ("rev-parse", "--absolute-git-dir")).removesuffix("\n"))


def _try_local_clone(root: Path, commit: str, folder: Path, variables: Mapping[str, str]) -> bool:
    """Clone the repository ``root`` into ``folder`` at a commit, and return whether that succeeded."""
    folder.mkdir(parents=True, exist_ok=True)
    # Large files and nested submodules are fetched from the origin.
    config = _run_git(root, ("--work-tree=.", "config", "remote.origin.url"))  # its own working tree may be gone
    origin = os.fsdecode(config.stdout).strip() or str(root)
    steps = (
        ("clone", "--quiet", "--shared", "--no-checkout", "--origin=origin", str(root), "."),
        ("config", "remote.origin.url", origin),
        ("checkout", "--quiet", "--detach", commit),
    )
    if any(_run_git(folder, step, variables).returncode for step in steps):
        shutil.rmtree(folder, ignore_errors=True)
        return False
    return True


def _fetch_submodule(folder: Path, path: str, commit: str, variables: Mapping[str, str]) -> None:
    """Check out a worktree's submodule from its remote. Raises CannotRun."""
    process = _run_git(folder, ("submodule", "--quiet", "update", "--init", "--", path), variables)
    if process.returncode:
        raise CannotRun(
            f"the checkout lacks commit {commit[:10]} of the submodule {one_line(path)}, and it cannot be fetched: "
            f"{truncate(_error_message(process), 2 * _MAX_TEXT_LENGTH)}",
            hint="check out the submodules with their full history first: run `git submodule update --init --recursive`, or "
            "set `submodules: recursive` and a fetch depth of 0 in the CI job",
        )


def _wants_lfs_downloads() -> bool:
    """Return whether the user asked for Git LFS downloads. Raises UsageError for an unknown setting."""
    setting = os.environ.get(LFS_VARIABLE) or "local"
    if setting not in ("local", "download"):
        raise UsageError(f"{LFS_VARIABLE} has the unknown value {setting!r}", hint="use local or download")
    return setting == "download"


def _fill_lfs_files(tree: Path, variables: Mapping[str, str], *, download: bool) -> list[Path]:
    """Replace a worktree's Git LFS pointers with their content, and return the files that are still pointers.

    Raises CannotRun if a download fails.
    """
    listed = _run_git(tree, ("--no-literal-pathspecs", "ls-files", "-z", "--", ":(attr:filter=lfs)"))
    pointers = [tree / name for name in os.fsdecode(listed.stdout).split("\0")[:-1] if _is_lfs_pointer(tree / name)]
    if not pointers:
        return []
    process = _run_git(tree, (*_LFS_FILTERS, "lfs", "pull" if download else "checkout"), variables)
    if download and process.returncode:
        raise CannotRun(
            f"Git LFS files cannot be downloaded: {truncate(_error_message(process), 2 * _MAX_TEXT_LENGTH)}",
            hint=f"check that git-lfs is installed and has credentials, or unset {LFS_VARIABLE} to use only local objects",
        )
    return list(filter(_is_lfs_pointer, pointers))


def _is_lfs_pointer(file: Path) -> bool:
    if file.is_symlink() or not file.is_file():
        return False
    with file.open("rb") as content:
        return content.read(len(_LFS_POINTER)) == _LFS_POINTER


def _parse_commit(text: str) -> Commit:
    """Parse one ``git log`` record, which holds the id, parents, author, subject and body on separate lines."""
    name, parents, author, subject, body = text.split("\n", 4)
    reverts = _REVERTS.search(body)
    return Commit(
        id=name,
        parents=tuple(parents.split()),
        author=truncate(one_line(author), _MAX_TEXT_LENGTH),
        subject=truncate(one_line(subject), _MAX_TEXT_LENGTH),
        reverts=reverts[1] if reverts else "",
    )


def _run_git(
    folder: Path, arguments: Sequence[str], variables: Mapping[str, str] | None = None
) -> subprocess.CompletedProcess[bytes]:
    """Run git in a directory, with hooks and prompts disabled, and return the completed process.

    Raises CannotRun if git is not installed or times out, but not for a non-zero exit code.
    """
    inherited = {name: value for name, value in os.environ.items() if name not in _IGNORED_GIT_VARIABLES}
    command = ["-c", f"core.hooksPath={os.devnull}", "--literal-pathspecs", *arguments]
    try:
        return call_git(command, directory=folder, timeout_s=_GIT_TIMEOUT_S, environment={**inherited, **(variables or {})})
    except GitUnavailable as error:
        raise CannotRun(str(error), hint="a working git is needed to check out commits") from error


def _error_message(process: subprocess.CompletedProcess[bytes]) -> str:
    """Return git's error output as one line without passwords, or its exit code if there was no output."""
    return one_line(without_password(process.stderr.decode(errors="replace"))) or f"git exited with code {process.returncode}"
