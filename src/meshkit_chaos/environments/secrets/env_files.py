"""Finds the env files that git ignores, whose values are private whatever their names."""

import contextlib
import os
import re
from collections.abc import Iterator
from functools import lru_cache
from pathlib import Path
from typing import Final

from meshkit_chaos.base.git import git_output
from meshkit_chaos.base.redaction.credentials import is_env_file
from meshkit_chaos.base.redaction.redactor import Redactor

_MAX_FILE_BYTES: Final = 1024 * 1024
_ASSIGNMENT: Final = re.compile(
    r"""^[ \t]*(?:export[ \t]+)?([\w.-]+)[ \t]*[=:][ \t]*(?:"((?:[^"\\]|\\.)*)"|'([^']*)'|(.*?)(?:[ \t]+#.*)?[ \t\r]*$)""",
    re.MULTILINE,
)
_ESCAPE: Final = re.compile(r"""\\([n"\\$])""")


def learn_env_file(redactor: Redactor, file: Path) -> None:
    """Add the credentials in an env file to a redactor. Unless git tracks the file, that is every value that is not plain."""
    if variables := _read_variables(file):
        redactor.learn({"env": variables})
        if not git_output(file.resolve().parent, "ls-files", "--", f":(literal){file.resolve().name}"):
            redactor.learn_private(variables)


def learn_ignored_env_files(redactor: Redactor, folder: Path) -> None:
    """Add the values of the ignored env files in the repository that contains ``folder``, which any program may load."""
    with contextlib.suppress(OSError):
        for file in _find_ignored_env_files(folder.resolve(), folder.stat().st_mtime_ns):
            redactor.learn_private(_read_variables(file))


@lru_cache(maxsize=8)
def _find_ignored_env_files(folder: Path, modified_ns: int) -> tuple[Path, ...]:
    """Return the env files that are ignored, or lie directly in an ignored directory. Deeper ones belong to packages."""
    del modified_ns  # only a cache key
    listed = git_output(folder, "ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory", "--", ":/")
    paths = (path for name in listed.split("\0") if name for path in _file_or_children(folder / name))
    return tuple(path for path in paths if is_env_file(path.name))


def _file_or_children(path: Path) -> Iterator[Path]:
    with contextlib.suppress(OSError):
        yield from (path / name for name in os.listdir(path)) if path.is_dir() else (path,)  # noqa: PTH208  # raises here


def _read_variables(file: Path) -> dict[str, str]:
    assignments = _ASSIGNMENT.findall(read_small_file(file))
    return {
        name: _ESCAPE.sub(lambda found: "\n" if found[1] == "n" else found[1], double) + single + bare
        for name, double, single, bare in assignments
    }


def read_small_file(path: Path) -> str:
    """Return the text of a small regular file, or "". The program that needs the file reports why it cannot be read."""
    try:
        is_small = path.is_file() and path.stat().st_size <= _MAX_FILE_BYTES
        return path.read_text(encoding="utf-8-sig", errors="replace") if is_small else ""
    except OSError:
        return ""
