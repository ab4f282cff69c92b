"""Lossless encoding and decoding of sample blocks, each of which holds the samples between two flushes.

A block is stored as zlib-compressed JSON. Data that is truncated, altered, out of order or too large raises ``JournalDamaged``.
The store names the files.

The JSON is ``{"schema":1,"rounds":[…],"series":[[labels, first time and differences, values],…]}``. A value that JSON cannot
hold (NaN with its payload, the staleness marker, the infinities) is written as the 16 hex digits of its bits.
"""

import math
import struct
import zlib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise
from typing import Final

import msgspec
from msgspec import Struct

from meshkit_chaos.base.errors import JournalDamaged
from meshkit_chaos.slo import json_codec
from meshkit_chaos.slo.promql.storage import Labels, Series, label
from meshkit_chaos.verdict.journal.samples import Round, Samples

SCHEMA: Final = 1
MAX_UNPACKED_BYTES: Final = 64 * 2**20
"""The maximum size of a decompressed block. One second of three members is under 1 MB, even with every metric."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Block:
    """The scrape rounds and samples that are written to disk together, in one flush of a run's samples.

    Every series has at least one sample, and strictly increasing times.
    """

    rounds: tuple[Round, ...]
    series: tuple[Series, ...]

    @property
    def sample_count(self) -> int:
        return sum(len(series.times) for series in self.series)


class _EncodedSeries(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The JSON form of a series: labels, delta-encoded times, and values."""

    labels: tuple[tuple[str, str], ...]
    steps: list[int]
    values: list[float | str]


class _EncodedBlock(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The JSON form of a sample block."""

    schema: int
    rounds: tuple[Round, ...]
    series: tuple[_EncodedSeries, ...]


def encode_block(block: Block) -> bytes:
    """Encode a sample block as compressed JSON. Equal blocks give equal bytes."""
    series = tuple(
        _EncodedSeries(one.labels, list(_delta_encode(one.times)), [_encode_value(value) for value in one.values])
        for one in block.series
    )
    return zlib.compress(json_codec.encode(_EncodedBlock(schema=SCHEMA, rounds=block.rounds, series=series)), level=6)


def decode_block(data: bytes, *, max_bytes: int = MAX_UNPACKED_BYTES) -> Block:
    """Decode a sample block. Raises JournalDamaged for anything that ``encode_block`` cannot have written."""
    plain = _decompress(data, max_bytes)
    try:
        encoded = json_codec.decode(plain, _EncodedBlock)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise JournalDamaged(f"a sample block is invalid: {error}", hint=_HINT) from error
    if encoded.schema != SCHEMA:
        raise JournalDamaged(
            f"a sample block has schema version {encoded.schema}; this version reads {SCHEMA}",
            hint="read the run with the version of meshkit-chaos that recorded it",
        )
    block = Block(rounds=encoded.rounds, series=tuple(_decode_series(one) for one in encoded.series))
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
        for round_ in block.rounds:
            rounds.setdefault(round_.source, []).append(round_)
        for series in block.series:
            times, values = joined.setdefault(series.labels, ([], []))
            if times and series.times[0] <= times[-1]:
                raise JournalDamaged(
                    f"sample blocks overlap: {_format_labels(series.labels)} at {series.times[0]} comes after {times[-1]}",
                    hint=_HINT,
                )
            times.extend(series.times)
            values.extend(series.values)
    for source_rounds in rounds.values():
        _check_rounds(source_rounds)
    return Samples(
        rounds={source: tuple(source_rounds) for source, source_rounds in rounds.items()},
        series=_group_by_metric(Series(labels, tuple(times), tuple(values)) for labels, (times, values) in joined.items()),
    )


_HINT: Final = "the samples in that block are lost, so this run cannot pass"


def _group_by_metric(series: Iterable[Series]) -> dict[str, tuple[Series, ...]]:
    named: dict[str, list[Series]] = {}
    for item in series:
        named.setdefault(label(item.labels, "__name__"), []).append(item)
    return {name: tuple(group) for name, group in named.items()}


def _decompress(data: bytes, max_bytes: int) -> bytes:
    """Decompress a block up to ``max_bytes``. Raises JournalDamaged if it is larger, truncated or corrupt."""
    unpacker = zlib.decompressobj()
    try:
        plain = unpacker.decompress(data, max_bytes + 1)
    except zlib.error as error:
        raise JournalDamaged(f"a sample block of {len(data)} bytes cannot be unpacked: {error}", hint=_HINT) from error
    if len(plain) > max_bytes:
        raise JournalDamaged(f"a sample block of {len(data)} bytes unpacks to more than {max_bytes} bytes", hint=_HINT)
    if not unpacker.eof:
        raise JournalDamaged(f"a sample block of {len(data)} bytes is truncated", hint=_HINT)
    if unpacker.unused_data:
        raise JournalDamaged(f"a sample block has {len(unpacker.unused_data)} bytes of trailing data", hint=_HINT)
    return plain


def _delta_encode(times: Sequence[int]) -> Iterator[int]:
    """Yield the first time, then the differences. Rounds are evenly spaced, so these compress very well."""
    yield from times[:1]
    yield from (later - earlier for earlier, later in pairwise(times))


def _encode_value(value: float) -> float | str:
    """Return a finite value unchanged, and any other as the 16 hex digits of its bits."""
    return value if math.isfinite(value) else struct.pack(">d", value).hex()


def _decode_value(value: float | str) -> float:
    """Return a stored value as a float, decoding hex digits. Raises JournalDamaged if they are invalid."""
    if isinstance(value, float):
        return value
    try:
        (number,) = struct.unpack(">d", bytes.fromhex(value))
    except (ValueError, struct.error) as error:
        raise JournalDamaged(f"a sample block contains the value {value!r}; expected 16 hex digits", hint=_HINT) from error
    return float(number)


def _decode_series(encoded: _EncodedSeries) -> Series:
    """Decode one series. Raises JournalDamaged if its labels, times or values are inconsistent."""
    name = _format_labels(encoded.labels)
    keys = [key for key, _ in encoded.labels]
    if keys != sorted(set(keys)) or "__name__" not in keys:
        raise JournalDamaged(f"a sample block contains a series whose labels are not sorted: {name}", hint=_HINT)
    if not encoded.steps or len(encoded.steps) != len(encoded.values):
        raise JournalDamaged(f"{name} has {len(encoded.steps)} times for {len(encoded.values)} values", hint=_HINT)
    if any(step <= 0 for step in encoded.steps[1:]):
        raise JournalDamaged(f"the times of {name} do not increase", hint=_HINT)
    return Series(encoded.labels, tuple(accumulate(encoded.steps)), tuple(_decode_value(value) for value in encoded.values))


def _check_rounds(rounds: Sequence[Round]) -> None:
    """Raise JournalDamaged if a scrape or probe round has inconsistent times, or a source's rounds are out of order."""
    last: dict[str, int] = {}
    for round_ in rounds:
        if not max(round_.tick, round_.start) <= round_.end:
            raise JournalDamaged(
                f"a scrape of {round_.source!r} has inconsistent times: tick {round_.tick}, start {round_.start}, end "
                f"{round_.end}",
                hint=_HINT,
            )
        if round_.source in last and round_.tick <= last[round_.source]:
            raise JournalDamaged(
                f"scrapes of {round_.source!r} are out of order: {round_.tick} after {last[round_.source]}", hint=_HINT
            )
        last[round_.source] = round_.tick


def _check_distinct(all_series: Sequence[Series]) -> None:
    """Raise JournalDamaged if two series have the same labels."""
    seen: set[Labels] = set()
    for series in all_series:
        if series.labels in seen:
            raise JournalDamaged(f"a sample block contains {_format_labels(series.labels)} twice", hint=_HINT)
        seen.add(series.labels)


def _format_labels(labels: Labels) -> str:
    """Format the labels of a series in PromQL notation, such as ``up{member="a"}``."""
    inside = ",".join(f'{key}="{value}"' for key, value in labels if key != "__name__")
    return f"{label(labels, '__name__')}{{{inside}}}"
