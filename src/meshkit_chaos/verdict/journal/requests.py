"""The outcomes of a request load, and their compact form in a record: one JSON line of columns for each block."""

from collections.abc import Iterator, Sequence
from itertools import accumulate, pairwise
from typing import Literal

import msgspec
from msgspec import Struct

from meshkit_chaos.base.errors import JournalDamaged
from meshkit_chaos.slo.json_codec import decode, encode

Outcome = Literal["ok", "error", "timeout", "unknown", "unsent"]
"""``unknown``: trouble in the tool hides what the system did. ``unsent``: the tool could not keep the rate."""


class LoadRequest(Struct, frozen=True, gc=False):
    """One request of a load, which was sent at the monotonic time ``start``. All times are in ns.

    ``latency`` counts from the time at which it was scheduled. The tool itself can have caused up to ``delay`` of that.
    """

    start: int
    outcome: Outcome
    error: str = ""
    latency: int = 0
    delay: int = 0

    @property
    def failed(self) -> bool:
        return self.outcome in ("error", "timeout")


class _Block(Struct, frozen=True):
    """Times are in µs, and ``gaps`` are the differences between starts. ``results`` are positions in ``outcomes``."""

    outcomes: list[tuple[Outcome, str]]
    results: list[int]
    gaps: list[int]
    latencies: list[int]
    delays: list[int]


def encode_requests(requests: Sequence[LoadRequest]) -> bytes:
    outcomes: dict[tuple[Outcome, str], int] = {}
    results = [outcomes.setdefault((request.outcome, request.error), len(outcomes)) for request in requests]
    gaps = [later - earlier for earlier, later in pairwise([0, *(request.start // 1000 for request in requests)])]
    latencies, delays = [request.latency // 1000 for request in requests], [request.delay // 1000 for request in requests]
    return encode(_Block(list(outcomes), results, gaps, latencies, delays))


def decode_requests(data: bytes) -> Iterator[LoadRequest]:
    """Yield the requests of one block. Raises JournalDamaged."""
    try:
        block = decode(data, _Block)
        for result, start, latency, delay in zip(
            block.results, accumulate(block.gaps), block.latencies, block.delays, strict=True
        ):
            yield LoadRequest(start * 1000, *block.outcomes[result], latency * 1000, delay * 1000)
    except (msgspec.MsgspecError, ValueError, IndexError) as error:
        raise JournalDamaged(f"a block of a load's requests cannot be decoded: {error}") from error
