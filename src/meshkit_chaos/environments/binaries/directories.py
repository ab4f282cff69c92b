"""Lists, hashes and copies the content of a build that is a directory.

The digest covers each file's path, content and executable bit, and each link's target. As in git, it ignores times, owners and
empty directories, so every checkout of a commit has the same digest. A copy has the digest of its original.
"""

import errno
import hashlib
import os
import shutil
import stat
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Literal

from meshkit_chaos.base.git import git_output
from meshkit_chaos.base.redaction.credentials import is_credential_file

MAX_ENTRIES: Final = 50_000
MAX_BYTES: Final = 4 * 1024**3
_SKIPPED_NAMES: Final = (".git", "__pycache__", ".mypy_cache", ".pytest_cache", ".ruff_cache")
_GATE_LOGS: Final = ("chaos-gate.log.jsonl", "chaos-gate-log.jsonl")
_OUTPUT_NAMES: Final = tuple(
    f"chaos-{name}" for name in ("binaries", "bisect", "calibration", "compare", "dashboard", "gate", "history", "results")
)
_OUTPUT_MARKERS: Final = ("invocation.jsonl", "native-build.json", "builds/sha256", ".meshkit-chaos-marker")
"""The entries by which this tool's own output is recognised, whatever the user named its directory."""


@dataclass(frozen=True, slots=True)
class Entry:
    """An entry of a build. ``name`` is its path in the build, and ``source`` a file's real path or a link's target."""

    name: str
    kind: Literal["directory", "file", "executable", "link"]
    source: str
    size: int = 0


def find_ignored_paths(root: Path) -> list[Path]:
    """Return the paths that git ignores in a source directory. A directory without tracked files has none."""
    if not git_output(root, "ls-files"):
        return []
    names = git_output(root, "ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory").split("\0")
    return [
        root / name
        for name in names
        if name and not any(is_skipped(root / one) for one in (Path(name), *Path(name).parents[:-1]))
    ]


def list_content(root: Path, *, without: Collection[Path] = ()) -> list[Entry]:
    """Return the entries of a directory build, parents first. Raises OSError, also if the build is empty or too large."""
    root = root.resolve()
    repository = next((one for one in (root, *root.parents) if (one / ".git").exists()), root)
    walker = _Walker(repository, frozenset(path.parent.resolve() / path.name for path in without))
    entries, size = [], 0
    for entry in walker.walk(root, Path(), {root: Path()}):
        entries.append(entry)
        size += entry.size
        if len(entries) > MAX_ENTRIES or size > MAX_BYTES:
            raise OSError(errno.EFBIG, f"a build can have at most {MAX_ENTRIES:,} files and {MAX_BYTES >> 30} GiB", str(root))
    if all(entry.kind == "directory" for entry in entries):
        raise OSError(errno.ENOENT, "the directory has no files", str(root))
    return entries


def is_skipped(path: Path) -> bool:
    """Return whether a path holds git's data, a cache or this tool's output, which are never part of a build."""
    if has_skipped_name(path.name):
        return True
    return path.is_dir() and (path.name in _OUTPUT_NAMES or any((path / marker).exists() for marker in _OUTPUT_MARKERS))


def has_skipped_name(name: str) -> bool:
    """Return whether a name alone excludes a file or directory from a build."""
    return name in _SKIPPED_NAMES or name.startswith(_GATE_LOGS)


@dataclass(frozen=True, slots=True)
class _Walker:
    repository: Path
    without: frozenset[Path]

    def walk(self, directory: Path, prefix: Path, roots: Mapping[Path, Path]) -> Iterator[Entry]:
        """Yield the entries below a directory. ``roots`` maps the real directories that the build includes to their names."""
        for path in sorted(directory.iterdir()):
            if path not in self.without and not is_skipped(path):
                yield from self._visit(path, prefix / path.name, roots)

    def _visit(self, path: Path, name: Path, roots: Mapping[Path, Path]) -> Iterator[Entry]:
        status = path.lstat()
        if stat.S_ISLNK(status.st_mode):
            yield from self._visit_link(path, name, roots)
        elif stat.S_ISDIR(status.st_mode):
            yield Entry(str(name), "directory", str(path))
            yield from self.walk(path, name, roots)
        elif stat.S_ISREG(status.st_mode):
            yield Entry(str(name), "executable" if status.st_mode & stat.S_IXUSR else "file", str(path), status.st_size)

    def _visit_link(self, path: Path, name: Path, roots: Mapping[Path, Path]) -> Iterator[Entry]:
        """Keep a link that works from a copy, and replace a link to another part of the project with its content."""
        text = path.readlink()
        if not path.exists():
            yield Entry(str(name), "link", str(text))
            return
        target = Path(os.path.normpath((path.parent / text).parent.resolve() / (path.parent / text).name))
        if root := next((root for root in roots if target.is_relative_to(root)), None):
            yield Entry(str(name), "link", os.path.relpath(roots[root] / target.relative_to(root), name.parent))
        elif text.is_absolute() and not target.is_relative_to(self.repository):  # such as a virtual environment's Python
            yield Entry(str(name), "link", str(text))
        else:
            yield from self._visit(target, name, {**roots, target: name})


def hash_content(entries: Collection[Entry]) -> str:
    """Return the SHA-256 of a directory build. Raises OSError."""
    files = (entry for entry in entries if entry.kind != "directory")
    return hash_listing(
        (file.kind, file.name, file.source if file.kind == "link" else _hash_file(Path(file.source))) for file in files
    )


def hash_listing(files: Iterable[tuple[str, str, str]]) -> str:
    """Return a directory build's SHA-256 from each file's kind, name, and digest or link target, sorted by path."""
    digest = hashlib.sha256()
    for kind, name, content in files:
        digest.update(os.fsencode(f"{kind}\0{name}\0{content}\0"))
    return digest.hexdigest()


def combine_digests(digests: Collection[str]) -> str:
    """Return the digest of a member that uses these builds, in any order."""
    return hashlib.sha256(" ".join(sorted(digests)).encode()).hexdigest() if len(digests) > 1 else "".join(digests)


def _hash_file(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def copy_content(entries: Collection[Entry], copy: Path) -> None:
    """Copy a directory build to a new directory, as read-only files that every user can read. Raises OSError."""
    for entry in (Entry(".", "directory", ""), *entries):
        path = copy / entry.name
        if entry.kind == "link":
            path.symlink_to(entry.source)
        elif entry.kind == "directory":
            path.mkdir()
            path.chmod(0o755)
        else:
            shutil.copyfile(entry.source, path)
            path.chmod(0o555 if entry.kind == "executable" else 0o444)


def split_build(
    root: Path, *, is_source: bool, include: Collection[str] = (), without: Collection[Path] = ()
) -> tuple[list[Entry], list[str]]:
    """Return the entries of a directory build, and the git-ignored paths that it leaves out. Raises OSError.

    Those are its credential files or, if no command builds it (``is_source``), all of them. ``include`` lists exceptions.
    """
    kept = [root / name for name in include]
    ignored = [path for path in (find_ignored_paths(root) if is_source else ()) if not any(map(path.is_relative_to, kept))]
    entries = list_content(root, without=[*without, *ignored])
    credentials = {
        entry.name
        for entry in entries
        if _is_ignored_credential(entry) and not any(map((root / entry.name).is_relative_to, kept))
    }
    left_out = [*(str(path.relative_to(root)) for path in ignored), *sorted(credentials)]
    return [entry for entry in entries if entry.name not in credentials], left_out


def list_build(root: Path, *, is_source: bool, include: Collection[str] = (), without: Collection[Path] = ()) -> list[Entry]:
    """Return the entries of a directory build, as ``split_build`` selects them."""
    return split_build(root, is_source=is_source, include=include, without=without)[0]


def _is_ignored_credential(entry: Entry) -> bool:
    file = Path(entry.source)  # its name differs from the entry's if a link led to it
    if entry.kind not in {"file", "executable"} or not any(map(is_credential_file, (file.name, Path(entry.name).name))):
        return False
    return bool(git_output(file.parent, "check-ignore", "--", f"./{file.name}"))
