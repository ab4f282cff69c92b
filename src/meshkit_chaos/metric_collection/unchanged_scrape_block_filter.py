"""A cache that removes unchanged, unwanted blocks from a metrics page before it is split into lines.

Nine lines in ten of a typical page are the same in every scrape. Comparing a block of them with a copy is several times cheaper
than decoding, splitting and looking up each line. Only whole lines that are known to be valid and unwanted are removed, so the
cache affects the speed and never the result.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import groupby
from typing import Final

_MIN_BLOCK_LINES: Final = 3
_MAX_BLOCK_LINES: Final = 64
"""The maximum size of a block. One changed value makes its whole block useless until the blocks are rebuilt."""
_PREFIX_BYTES: Final = 96
_REBUILD_GROWTH: Final = 1.25
_PAGES_BETWEEN_REBUILDS: Final = 16


class StableBlocks:
    """A cache of the blocks of lines on one target's metrics page that never change and hold no wanted metric.

    They are removed before the page is parsed, to save time. The blocks are in page order, and each starts and ends with a
    newline.
    """

    def __init__(self) -> None:
        self._blocks: list[tuple[bytes, bytes]] = []
        self._rest = self._learnt_rest = 0
        self._pages_to_wait = 1

    def strip_blocks(self, page: bytes) -> bytes:
        """Return the page without the cached blocks that it still contains."""
        kept, position = [], 0
        for prefix, block in self._blocks:
            start = page.find(prefix, position)
            if start >= 0 and page.startswith(block, start):
                kept.append(page[position:start])
                position = start + len(block) - 1
        kept.append(page[position:])
        rest = b"".join(kept)
        self._rest = len(rest)
        self._pages_to_wait -= 1
        return rest

    @property
    def outdated(self) -> bool:
        """Whether the cached blocks of lines matched so little of the last metrics page that rebuilding them is worthwhile."""
        return self._pages_to_wait < 0 and self._rest > _REBUILD_GROWTH * self._learnt_rest

    def rebuild(self, page: bytes, is_stable: Callable[[str], bool]) -> None:
        """Rebuild the blocks from the stable lines of a page. ``is_stable`` must accept only valid, unwanted lines."""
        lines = page.decode(errors="surrogateescape").split("\n")[1:-1]
        runs = (list(run) for stable, run in groupby(lines, key=is_stable) if stable)
        parts = (run[start : start + _MAX_BLOCK_LINES] for run in runs for start in range(0, len(run), _MAX_BLOCK_LINES))
        blocks = [
            "\n".join(("", *part, "")).encode(errors="surrogateescape") for part in parts if len(part) >= _MIN_BLOCK_LINES
        ]
        self._blocks = [(block[:_PREFIX_BYTES], block) for block in blocks]
        self._learnt_rest = len(page) - sum(len(block) - 1 for block in blocks)
        self._pages_to_wait = _PAGES_BETWEEN_REBUILDS
