"""The check for a history directory that lost its index. A new, empty index would hide all earlier failures."""

from __future__ import annotations

import contextlib
from pathlib import Path

from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history.places import ARTIFACTS, INDEX


def refuse_lost_index(folder: Path) -> None:
    """Raise HistoryProblem if a history directory has evidence bundles but no index."""
    with contextlib.suppress(OSError):  # opening the history reports other errors
        # Check in this order, because a process that is creating a history writes the index first.
        if any((folder / ARTIFACTS).glob("runs/*/*/*.tar.gz")) and not (folder / INDEX).exists():
            raise HistoryProblem(
                f"the history in {folder} has lost its index, {INDEX}",
                hint="run `meshkit-chaos history rebuild` to recreate it from the remaining evidence bundles",
            )
