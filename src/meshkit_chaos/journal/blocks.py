"""Lossless encoding and decoding of sample blocks, each of which holds the samples between two flushes.

A block is stored as zlib-compressed JSON. Data that is truncated, altered, out of order or too large raises ``JournalDamaged``.
The store names the files.

The JSON is ``{"schema":1,"rounds":[…],"series":[[labels, first time and differences, values],…]}``. A value that JSON cannot
hold (NaN with its payload, the staleness marker, the infinities) is written as the 16 hex digits of its bits.
"""

from __future__ import annotations

import math
import struct
import zlib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise
from typing import Final

import msgspec
from msgspec import Struct

from meshkit_chaos.errors import JournalDamaged
from meshkit_chaos.journal.samples import Round, Samples
from meshkit_chaos.promql.series import Labels, Series, label
from meshkit_chaos.slo import codec

SCHEMA: Final = 1
LARGEST: Final = 64 * 2**20
"""The maximum size of a decompressed block. One second of three members is under 1 MB, even with every metric."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Block:
    """The rounds and samples of one flush. Every series has at least one sample, and strictly increasing times."""

    rounds: tuple[Round, ...]
    series: tuple[Series, ...]

    @property
    def sample_count(self) -> int:
        return sum(len(series.times) for series in self.series)


class _SeriesForm(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The JSON form of a series: labels, delta-encoded times, and values."""

    labels: tuple[tuple[str, str], ...]
    steps: list[int]
    values: list[float | str]


class _BlockForm(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The JSON form of a sample block."""

    schema: int
    rounds: tuple[Round, ...]
    series: tuple[_SeriesForm, ...]


def encode_block(block: Block) -> bytes:
    """Encode a sample block as compressed JSON. Equal blocks give equal bytes."""
    series = tuple(
        _SeriesForm(one.labels, list(_steps(one.times)), [_value_out(value) for value in one.values]) for one in block.series
    )
    return zlib.compress(codec.encode(_BlockForm(schema=SCHEMA, rounds=block.rounds, series=series)), level=6)


def decode_block(data: bytes, *, largest: int = LARGEST) -> Block:
    """Decode a sample block. Raises JournalDamaged for anything that ``encode_block`` cannot have written."""
    plain = _unpack(data, largest)
    try:
        form = codec.decode(plain, _BlockForm)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as wrong:
        raise JournalDamaged(f"a sample block is invalid: {wrong}", hint=_HINT) from wrong
    if form.schema != SCHEMA:
        raise JournalDamaged(
            f"a sample block has schema version {form.schema}; this version reads {SCHEMA}",
            hint="read the run with the version of meshkit-chaos that recorded it",
        )
    block = Block(rounds=form.rounds, series=tuple(_series_in(one) for one in form.series))
    _check_rounds(block.rounds)
    _check_distinct(block.series)
    return block


def join_blocks(blocks: Iterable[Block]) -> Samples:
    """Join blocks, in the order in which they were written, into one set of samples.

    Raises JournalDamaged if time goes backwards.
    """
    rounds: dict[str, list[Round]] = {}
    joined: dict[Labels, tuple[list[int], list[float]]] = {}
    for block in blocks:
        for one in block.rounds:
            rounds.setdefault(one.source, []).append(one)
        for series in block.series:
            times, values = joined.setdefault(series.labels, ([], []))
            if times and series.times[0] <= times[-1]:
                raise JournalDamaged(
                    f"sample blocks overlap: {_shown(series.labels)} at {series.times[0]} comes after {times[-1]}", hint=_HINT
                )
            times.extend(series.times)
            values.extend(series.values)
    for several in rounds.values():
        _check_rounds(several)
    return Samples(
        rounds={source: tuple(several) for source, several in rounds.items()},
        series=_by_name(Series(labels, tuple(times), tuple(values)) for labels, (times, values) in joined.items()),
    )


_HINT: Final = "the samples in that block are lost, so this run cannot pass"


def _by_name(series: Iterable[Series]) -> dict[str, tuple[Series, ...]]:
    named: dict[str, list[Series]] = {}
    for one in series:
        named.setdefault(label(one.labels, "__name__"), []).append(one)
    return {name: tuple(several) for name, several in named.items()}


def _unpack(data: bytes, largest: int) -> bytes:
    """Decompress a block up to ``max_bytes``. Raises JournalDamaged if it is larger, truncated or corrupt."""
    unpacker = zlib.decompressobj()
    try:
        plain = unpacker.decompress(data, largest + 1)
    except zlib.error as wrong:
        raise JournalDamaged(f"a sample block of {len(data)} bytes cannot be unpacked: {wrong}", hint=_HINT) from wrong
    if len(plain) > largest:
        raise JournalDamaged(f"a sample block of {len(data)} bytes unpacks to more than {largest} bytes", hint=_HINT)
    if not unpacker.eof:
        raise JournalDamaged(f"a sample block of {len(data)} bytes is truncated", hint=_HINT)
    if unpacker.unused_data:
        raise JournalDamaged(f"a sample block has {len(unpacker.unused_data)} bytes of trailing data", hint=_HINT)
    return plain


def _steps(times: Sequence[int]) -> Iterator[int]:
    """Yield the first time, then the differences. Rounds are evenly spaced, so these compress very well."""
    yield from times[:1]
    yield from (later - earlier for earlier, later in pairwise(times))


def _value_out(value: float) -> float | str:
    """Return a finite value unchanged, and any other as the 16 hex digits of its bits."""
    return value if math.isfinite(value) else struct.pack(">d", value).hex()


def _value_in(value: float | str) -> float:
    """Return a stored value as a float, decoding hex digits. Raises JournalDamaged if they are invalid."""
    if isinstance(value, float):
        return value
    try:
        (found,) = struct.unpack(">d", bytes.fromhex(value))
    except (ValueError, struct.error) as wrong:
        raise JournalDamaged(f"a sample block contains the value {value!r}; expected 16 hex digits", hint=_HINT) from wrong
    return float(found)


def _series_in(form: _SeriesForm) -> Series:
    """Decode one series. Raises JournalDamaged if its labels, times or values are inconsistent."""
    name = _shown(form.labels)
    keys = [key for key, _ in form.labels]
    if keys != sorted(set(keys)) or "__name__" not in keys:
        raise JournalDamaged(f"a sample block contains a series whose labels are not sorted: {name}", hint=_HINT)
    if not form.steps or len(form.steps) != len(form.values):
        raise JournalDamaged(f"{name} has {len(form.steps)} times for {len(form.values)} values", hint=_HINT)
    if any(step <= 0 for step in form.steps[1:]):
        raise JournalDamaged(f"the times of {name} do not increase", hint=_HINT)
    return Series(form.labels, tuple(accumulate(form.steps)), tuple(_value_in(value) for value in form.values))


def _check_rounds(rounds: Sequence[Round]) -> None:
    """Raise JournalDamaged if a round has inconsistent times, or the rounds of a source are out of order."""
    last: dict[str, int] = {}
    for one in rounds:
        if not max(one.tick, one.start) <= one.end:
            raise JournalDamaged(
                f"a scrape of {one.source!r} has inconsistent times: tick {one.tick}, start {one.start}, end {one.end}",
                hint=_HINT,
            )
        if one.source in last and one.tick <= last[one.source]:
            raise JournalDamaged(f"scrapes of {one.source!r} are out of order: {one.tick} after {last[one.source]}", hint=_HINT)
        last[one.source] = one.tick


def _check_distinct(several: Sequence[Series]) -> None:
    """Raise JournalDamaged if two series have the same labels."""
    seen: set[Labels] = set()
    for one in several:
        if one.labels in seen:
            raise JournalDamaged(f"a sample block contains {_shown(one.labels)} twice", hint=_HINT)
        seen.add(one.labels)


def _shown(labels: Labels) -> str:
    """Format the labels of a series in PromQL notation, such as ``up{member="a"}``."""
    inside = ",".join(f'{key}="{value}"' for key, value in labels if key != "__name__")
    return f"{label(labels, '__name__')}{{{inside}}}"
