"""Reads the small text files of a mount, in which services keep their settings and the addresses of their peers."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

_NOT_SETTINGS: Final = re.compile(
    r"compose.*\.ya?ml$|\.(md|jsonl)$|(^|[._-])logs?($|[._-])|^(\.git|chaos-results|node_modules)$"
)
_MAX_FILES: Final = 1000
_MAX_FILE_BYTES: Final = 256 * 1024


def read_text_files(source: str) -> Iterator[tuple[Path, str]]:
    """Yield the path and text of a file, or of the first files of a directory, level by level. Unreadable files are skipped."""
    pending = [Path(source)]
    for path in pending:  # the list grows during iteration
        with contextlib.suppress(OSError, UnicodeDecodeError):
            if _NOT_SETTINGS.search(path.name) or path.is_symlink():
                continue
            if path.is_dir():
                pending += sorted(path.iterdir())[: _MAX_FILES - len(pending)]
            elif path.is_file() and path.stat().st_size <= _MAX_FILE_BYTES:
                yield path, path.read_text(encoding="utf-8")
