"""Tests for the binaries page: which build changed a binary's size, and how sizes are formatted."""

import pytest

from meshkit_chaos.dashboard.pages.binaries import build_binary_sections, format_byte_size
from meshkit_chaos.history.model import DeployedExecutable
from tests.support.gate.gate_builders import HOUR, NOW


def make_executables(*several: int, name: str = "node") -> list[DeployedExecutable]:
    """Return one executable per size, newest first. Pass the sizes oldest first; equal sizes get equal digests."""
    executables = [
        DeployedExecutable(
            invocation=f"I{number}",
            at=NOW - (len(several) - number) * 24 * HOUR,
            subject={"version": "1", "commit": f"c{number}"},
            name=name,
            digest=f"d{size}",
            size=size,
            kind="native",
        )
        for number, size in enumerate(several)
    ]
    return executables[::-1]


def test_size_jump_names_its_build(golden) -> None:
    """The chart and the summary show how much the size changed, and in which build."""
    [block] = build_binary_sections(make_executables(1_000_000, 1_000_000, 1_080_000, 1_081_000), page_path="binaries.html")
    assert block.sentence == golden
    assert "+8.0 % c2" in block.drawing
    assert [row.jump for row in block.rows] == [False, True, False]
    assert 'href="invocation/I2.html"' in block.drawing


def test_identical_binaries_share_one_row(golden) -> None:
    """Nightly runs that deployed the same digest share one table row, but each appears in the chart."""
    [block] = build_binary_sections(make_executables(500, 500, 500), page_path="binaries.html")
    assert len(block.rows) == 1
    assert block.drawing.count("<a ") == 3
    assert block.sentence == golden


@pytest.mark.parametrize("several", [(1,), (0, 0), (0, 5), (7, 7), (10**12, 1)])
def test_any_sizes_can_be_drawn(several: tuple[int, ...]) -> None:
    """The chart renders for a single build, for zero or equal sizes, and for sizes that differ hugely."""
    assert build_binary_sections(make_executables(*several), page_path="binaries.html")[0].drawing.startswith("<svg")


@pytest.mark.parametrize(
    ("size", "text"), [(0, "0 bytes"), (1, "1 byte"), (1500, "1.50 kB"), (4_200_000, "4.20 MB"), (2 * 10**9, "2.00 GB")]
)
def test_sizes_are_readable(size: int, text: str) -> None:
    """A size is formatted in the largest unit that fits."""
    assert format_byte_size(size) == text
