"""Tests that sample blocks round-trip bit for bit, are bounded in size, and are rejected if damaged."""

import contextlib
import json
import math
import struct
import zlib
from itertools import pairwise
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.base.errors import JournalDamaged
from meshkit_chaos.slo.promql.storage import STALE, Series, is_stale, make_labels
from meshkit_chaos.verdict.journal.sample_codec import Block, decode_block, encode_block, join_blocks
from meshkit_chaos.verdict.journal.samples import Round


def bits(value: float) -> bytes:
    return struct.pack("<d", value)


any_float = st.integers(0, 2**64 - 1).map(lambda raw: struct.unpack("<d", struct.pack("<Q", raw))[0])
floats = st.one_of(any_float, st.floats(), st.sampled_from([STALE, math.nan, math.inf, -math.inf, -0.0, 5e-324]))
labels = st.builds(
    make_labels,
    st.sampled_from(["up", "m"]),
    st.dictionaries(st.sampled_from("abc"), st.text(max_size=5), max_size=2),
)


@st.composite
def one_series(draw: st.DrawFn) -> Series:
    times = sorted(draw(st.sets(st.integers(0, 2**62), min_size=1, max_size=6)))
    values = draw(st.lists(floats, min_size=len(times), max_size=len(times)))
    return Series(draw(labels), tuple(times), tuple(values))


@st.composite
def some_rounds(draw: st.DrawFn) -> tuple[Round, ...]:
    ticks = sorted(draw(st.sets(st.integers(0, 2**62), max_size=4)))
    source = draw(st.sampled_from(["scrape", "write-read"]))
    late = draw(st.integers(0, 10**9))
    return tuple(Round(source=source, tick=tick, start=tick + late, end=tick + 2 * late, failed={"n1": "x"}) for tick in ticks)


blocks = st.builds(
    lambda rounds, series: Block(rounds=rounds, series=tuple(series)),
    some_rounds(),
    st.lists(one_series(), max_size=4, unique_by=lambda series: series.labels),
)


def make_packed_block(**changes: Any) -> bytes:
    plain = {"schema": 1, "rounds": [], "series": [[[["__name__", "up"]], [5, 1], [1.0, 0.0]]], **changes}
    return zlib.compress(json.dumps(plain).encode())


@settings(deadline=None)
@given(blocks)
def test_a_block_comes_back_bit_for_bit(block: Block) -> None:
    """Times, labels, rounds and every bit of every value survive encoding, including NaN payloads."""
    again = decode_block(encode_block(block))
    assert again.rounds == block.rounds
    assert [(one.labels, one.times) for one in again.series] == [(one.labels, one.times) for one in block.series]
    assert [[bits(value) for value in one.values] for one in again.series] == [
        [bits(value) for value in one.values] for one in block.series
    ]
    assert encode_block(again) == encode_block(block)


def test_staleness_marker_survives_encoding() -> None:
    """A staleness marker is still distinct from an ordinary NaN after a round trip."""
    block = Block(rounds=(), series=(Series(make_labels("m", {}), (1, 2), (STALE, math.nan)),))
    stale, nan = decode_block(encode_block(block)).series[0].values
    assert is_stale(stale)
    assert not is_stale(nan)


def test_regular_samples_compress_well() -> None:
    """An hour of one constant series at five rounds per second takes a few kilobytes."""
    times = tuple(range(10**15, 10**15 + 18_000 * 200_000_000, 200_000_000))
    packed = encode_block(Block(rounds=(), series=(Series(make_labels("m", {}), times, (1.0,) * len(times)),)))
    assert len(packed) < 5_000


def test_decompression_bomb_is_rejected(golden) -> None:
    """A small block that expands beyond the limit is rejected without being expanded in full."""
    bomb = zlib.compress(b" " * 10_000_000)
    with pytest.raises(JournalDamaged) as raised:
        decode_block(bomb, max_bytes=1000)
    assert str(raised.value) == golden


@pytest.mark.parametrize(
    ("data", "said"),
    [
        (b"", "truncated"),
        (b"not a block", "cannot be unpacked"),
        (make_packed_block()[:-5], "truncated"),
        (make_packed_block() + b"more", "4 bytes of trailing data"),
        (zlib.compress(b"{}"), "is invalid"),
        (zlib.compress(b"\xff"), "is invalid"),
        (zlib.compress(b"[" * 100_000), "is invalid"),
        (make_packed_block(schema=2), "schema version 2"),
        (make_packed_block(surprise=1), "is invalid"),
        (make_packed_block(series=[[[["__name__", "up"]], [5, 0], [1.0, 0.0]]]), "do not increase"),
        (make_packed_block(series=[[[["__name__", "up"]], [5], [1.0, 0.0]]]), "1 times for 2 values"),
        (make_packed_block(series=[[[["__name__", "up"]], [], []]]), "0 times for 0 values"),
        (make_packed_block(series=[[[["b", "1"], ["__name__", "up"]], [5], [1.0]]]), "not sorted"),
        (make_packed_block(series=[[[["a", "1"]], [5], [1.0]]]), "not sorted"),
        (make_packed_block(series=[[[["__name__", "up"]], [5], ["7ff8"]]]), "expected 16 hex digits"),
        (make_packed_block(series=[[[["__name__", "up"]], [5], ["NaN"]]]), "expected 16 hex digits"),
        (make_packed_block(series=[[[["__name__", "up"]], [5], [None]]]), "is invalid"),
        (make_packed_block(series=[[[["__name__", "up"]], [5], [1.0]]] * 2), "twice"),
        (make_packed_block(rounds=[{"source": "scrape", "tick": 5, "start": 4, "end": 4}]), "end 4"),
        (make_packed_block(rounds=[{"source": "scrape", "tick": 5, "start": 5, "end": 6}] * 2), "out of order"),
    ],
)
def test_damaged_block_is_rejected(data: bytes, said: str) -> None:
    """A truncated, altered or impossible block raises ``JournalDamaged`` with the reason."""
    with pytest.raises(JournalDamaged, match=said):
        decode_block(data)


@settings(deadline=None)
@given(st.binary(max_size=60), blocks, st.integers(0, 300), st.integers(1, 255))
def test_damage_is_the_only_way_to_fail(junk: bytes, block: Block, place: int, flip: int) -> None:
    """Any corrupted bytes either decode to a block or raise ``JournalDamaged``."""
    packed = bytearray(encode_block(block))
    packed[place % len(packed)] ^= flip
    for data in (junk, zlib.compress(junk), bytes(packed)):
        with contextlib.suppress(JournalDamaged):
            decode_block(data)


def test_joining_puts_the_pieces_of_a_series_together() -> None:
    """A series that continues in a later block is joined, and rounds are grouped by source."""
    up = make_labels("up", {"member": "n1"})
    first = Block(
        rounds=(Round(source="scrape", tick=1, start=1, end=2), Round(source="p", tick=1, start=1, end=2)),
        series=(Series(up, (1,), (1.0,)),),
    )
    second = Block(
        rounds=(Round(source="scrape", tick=3, start=3, end=4),),
        series=(Series(up, (3,), (0.0,)), Series(make_labels("m", {}), (3,), (7.0,))),
    )
    samples = join_blocks([first, second])
    assert samples.named("up") == (Series(up, (1, 3), (1.0, 0.0)),)
    assert samples.named("m") == (Series(make_labels("m", {}), (3,), (7.0,)),)
    assert {source: [one.tick for one in rounds] for source, rounds in samples.rounds.items()} == {"scrape": [1, 3], "p": [1]}
    assert len(samples.named("")) == 2


def test_joining_nothing_gives_nothing() -> None:
    """No blocks give empty samples."""
    assert join_blocks([]).named("") == ()


def test_joining_rejects_time_that_goes_back(golden) -> None:
    """A repeated block counts as damage, because no sample may be counted twice."""
    block = Block(rounds=(), series=(Series(make_labels("up", {}), (1, 2), (1.0, 1.0)),))
    with pytest.raises(JournalDamaged) as raised:
        join_blocks([block, block])
    assert str(raised.value) == golden
    rounds = Block(rounds=(Round(source="scrape", tick=1, start=1, end=2),), series=())
    with pytest.raises(JournalDamaged) as raised:
        join_blocks([rounds, rounds])
    assert str(raised.value) == golden


@settings(deadline=None)
@given(one_series(), st.data())
def test_cutting_and_joining_change_nothing(series: Series, data: st.DataObject) -> None:
    """A series that is split into blocks in any way is the same after joining."""
    cut = sorted(data.draw(st.sets(st.integers(0, len(series.times)))) | {0, len(series.times)})
    parts = [
        Block(rounds=(), series=(Series(series.labels, series.times[low:high], series.values[low:high]),))
        for low, high in pairwise(cut)
    ]
    (joined,) = join_blocks(parts).named("")
    assert (joined.labels, joined.times) == (series.labels, series.times)
    assert [bits(value) for value in joined.values] == [bits(value) for value in series.values]
