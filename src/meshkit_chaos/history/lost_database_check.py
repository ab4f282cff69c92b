"""The check for a history directory that lost its index. A new, empty index would hide all earlier failures."""

from __future__ import annotations

import contextlib
from pathlib import Path

from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history.storage_url_opener import ARTIFACTS_DIRECTORY, INDEX_FILE


def check_index_not_lost(folder: Path) -> None:
    """Raise HistoryProblem if a history directory has evidence archives but its index database is missing."""
    with contextlib.suppress(OSError):  # opening the history reports other errors
        # Check in this order, because a process that is creating a history writes the index first.
        if any((folder / ARTIFACTS_DIRECTORY).glob("runs/*/*/*.tar.gz")) and not (folder / INDEX_FILE).exists():
            raise HistoryProblem(
                f"the history in {folder} has lost its index, {INDEX_FILE}",
                hint="run `meshkit-chaos history rebuild` to recreate it from the remaining evidence bundles",
            )
