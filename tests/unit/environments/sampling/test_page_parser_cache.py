"""Tests that the page parser's cache of earlier scrapes affects only its speed, never its result."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.environments.sampling.scrape.parser import MetricFilter, StableBlocks, parse_page

NAMES = frozenset({"wanted"})
LINES = [f'other{{n="{number}"}} {number}' if number % 10 else f'wanted{{n="{number}"}} 1' for number in range(40)]
ODD_LINES = st.sampled_from(
    [
        'other{n="3"} 77',
        'other{n="3"} 1e999',
        'other{n="3"} 1_0',
        'other{n="3"} 3 1700000000000',
        'other{n="3"} 3 1.5',
        'other{n="3"} ',
        'other{n="3"',
        'wanted{n="0"} 2',
        'wanted{n="opens',
        'closes"} 5',
        "# EOF",
        "# TYPE other 5",
        "",
        "\udcff 1",
    ]
)
EDITS = st.lists(st.tuples(st.integers(0, len(LINES)), st.integers(0, 2), ODD_LINES), max_size=3)


@pytest.mark.parametrize("openmetrics", [False, True])
@given(st.lists(st.tuples(EDITS, st.sampled_from([0, 0, 0, 1, 2, 7, 100])), max_size=5))
def test_a_page_reads_the_same_after_any_other_pages(
    openmetrics: bool, pages: list[tuple[list[tuple[int, int, str]], int]]
) -> None:
    """Changed, inserted, removed and truncated lines give the samples and problems that a new parser finds."""
    remembering = MetricFilter(NAMES)
    for edits, cut in [([], 0)] * 3 + pages:
        lines = [*LINES, "# EOF"]
        for place, removed, line in edits:
            lines[place : place + removed] = [line]
        page = "\n".join([*lines, ""]).encode(errors="surrogateescape")[: -cut or None]
        assert parse_page(page, remembering, openmetrics=openmetrics) == parse_page(
            page, MetricFilter(NAMES), openmetrics=openmetrics
        )


def test_only_unchanged_blocks_are_stripped() -> None:
    """A block with one changed value is kept whole, and the unchanged blocks after it are still recognised."""
    page = ("\n".join(LINES) + "\n").encode()
    blocks = StableBlocks()
    blocks.rebuild(page, lambda line: line.startswith("other"))
    assert blocks.strip_blocks(page).decode().splitlines() == LINES[::10]
    changed = blocks.strip_blocks(page.replace(b"} 15", b"} 151")).decode().splitlines()
    assert len(changed) == 4 + 9
    assert 'other{n="15"} 151' in changed
