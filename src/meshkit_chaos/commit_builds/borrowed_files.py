"""Adds the test directory and build scripts to the worktree of a commit that is older than they are.

Source files are never added, because the old commit would then run newer code. No existing file is replaced.
"""

from __future__ import annotations

import hashlib
import os
import re
import shutil
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import Final

from meshkit_chaos.native_binaries.directory_content import find_ignored_paths, is_skipped
from meshkit_chaos.scenario.environment_file_model import BinaryDescription

_SCRIPT_RUNNERS: Final = re.compile(r"(sh|bash|dash|zsh|python|node|ruby|perl|pwsh)[\d.]*")
_SHELL_SCRIPT: Final = re.compile(r"[\w./-]+\.(?:sh|bash|mk)\b")


def find_build_scripts(binary: BinaryDescription, root: Path) -> Iterator[Path]:
    """Yield the scripts that a build command itself names, as paths from ``root``."""
    if not binary.build:
        return
    program, *arguments = binary.build
    words = [program, *_SHELL_SCRIPT.findall(" ".join(arguments))]
    if _SCRIPT_RUNNERS.fullmatch(Path(program).name):
        words += [word for word in arguments if not word.startswith("-")][:1]
    elif Path(program).name == "make":
        words.append("Makefile")
    for path in dict.fromkeys(os.path.normpath(Path(binary.folder, word)) for word in words):
        if not path.startswith(("/", "../")) and os.path.isfile(root / path):  # noqa: PTH113  # the word may be too long
            yield Path(path)


def list_test_directory(root: Path, folder: Path, *, outputs: Collection[Path]) -> Iterator[Path]:
    """Yield the files and links in ``folder`` as paths from ``root``, except ignored files and build ``outputs``."""
    without, pending = {*find_ignored_paths(root / folder), *(root / path for path in outputs)}, [root / folder]
    while pending:
        for path in sorted(set(pending.pop().iterdir()) - without):
            if path.is_symlink() or path.is_file():
                yield path.relative_to(root)
            elif path.is_dir() and not is_skipped(path) and not (path / "pyvenv.cfg").exists():
                pending.append(path)


def borrow_files(paths: Iterable[Path], *, root: Path, worktree: Path) -> dict[str, str]:
    """Copy those files that the worktree lacks from ``root``, and return their digests by path. Raises OSError."""
    borrowed = {}
    for path in paths:
        target = worktree / path
        if not os.path.lexists(target) and os.path.lexists(root / path) and target.resolve().is_relative_to(worktree.resolve()):
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(root / path, target, follow_symlinks=False)
            older = (worktree / ".git").stat().st_mtime - 60  # `make` must not take a leftover object file for up to date
            os.utime(target, (older, older), follow_symlinks=False)
            borrowed[str(path)] = borrowed_digest(root / path)
    return borrowed


def borrowed_digest(path: Path) -> str:
    """Return the SHA-256 of a file or of a link's target, or an empty string if it cannot be read."""
    try:
        return hashlib.sha256(bytes(path.readlink()) if path.is_symlink() else path.read_bytes()).hexdigest()
    except OSError:
        return ""
