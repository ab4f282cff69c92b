"""Guesses which parts of the checkout a start script or settings file reaches from its own location."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final

_PARENT_PATH: Final = re.compile(r"(?:\.\./)+\.?\w[\w./-]*")
_OWN_LOCATION: Final = re.compile(r"\$\{?0|BASH_SOURCE|__file__|__dirname|__dir__|import\.meta|sys\.(argv|path)\[0\]")
_GOES_UP: Final = re.compile(
    r"(?<!\.)\.\.(?!\.)|\.parents\[|pardir|--show-toplevel|\bdirname\b(?!\W*(0|BASH_SOURCE|__file__))|[A-Za-z]\.parent\b"
)
_COMMENT: Final = re.compile(r"(?m)^\s*(#|//).*")


def find_reached_files(file: Path, text: str, candidates: Iterable[str]) -> set[str]:
    """Return the candidates that a file with this text may use. All paths start at the repository's root.

    A path such as ``../src`` is followed. If the file computes a path, every directory or module that it names counts.
    """
    text = _COMMENT.sub("", text)
    targets = [os.path.normpath(file.parent / path) for path in _PARENT_PATH.findall(text)]
    rest = _PARENT_PATH.sub("", text)
    words = set(re.findall(r"\w[\w-]*", rest)) if _OWN_LOCATION.search(rest) else set()
    start = Path() if _GOES_UP.search(rest) else file.parent

    def is_named(path: Path) -> bool:
        return start in path.parents and not words.isdisjoint(path.relative_to(start).with_suffix("").parts)

    return {str(path) for path in map(Path, candidates) if any(map(path.is_relative_to, targets)) or is_named(path)}
