"""Estimates which files a Docker build copies from its context, without running the build."""

from __future__ import annotations

import os
import re
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

_COPY: Final = re.compile(r"(?im)^\s*(?:COPY|ADD)\s+(.*)\s\S")


def list_copy_sources(dockerfile_text: str) -> list[str]:
    """Return the paths and patterns that a Dockerfile copies. A source with a variable can be anything, so it becomes "."."""
    lines = _COPY.findall(dockerfile_text.replace("\\\n", " "))
    words = re.findall(r"[\w./*$={}:-]+", " ".join(lines))
    return ["." if "$" in word else os.path.normpath(word.lstrip("/")) for word in words if not word.startswith("--")]


def matches_path(pattern: str, path: Path) -> bool:
    """Return whether a pattern of COPY or .dockerignore names a relative path or one of its directories."""
    parts = Path(pattern).parts
    if parts[:1] == ("**",):
        return any(matches_path("/".join(parts[1:]), Path(*path.parts[start:])) for start in range(len(path.parts)))
    return len(parts) <= len(path.parts) and all(map(fnmatchcase, path.parts, parts))


def is_excluded(path: Path, dockerignore_text: str) -> bool:
    """Return whether .dockerignore keeps a relative path out of the build. The last matching line decides."""
    lines = filter(None, map(str.strip, reversed(dockerignore_text.splitlines())))
    return next((not line.startswith("!") for line in lines if matches_path(line.lstrip("!/"), path)), False)
