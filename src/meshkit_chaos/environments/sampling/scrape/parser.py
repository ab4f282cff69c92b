"""Parse a metrics page, skipping the unwanted blocks that have not changed since the last scrape.

Anything that Prometheus rejects is returned as a problem, wherever it is on the page, and the caller must then discard the
page. The parser never raises. Most lines are the same in every scrape, so they are cached: 1,250 of them take a fraction of a
millisecond.

Two rules are stricter than in Prometheus. A series that appears twice with different values is a problem. So is a page without
a final newline, unless the caller knows that the page is complete.
"""

import re
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import filterfalse, groupby
from typing import Final

from msgspec import Struct

from meshkit_chaos.environments.sampling.scrape.lines import OPENMETRICS, TEXT, Dialect, MalformedLine, PageSample, parse_line
from meshkit_chaos.slo.promql.storage import Labels
from meshkit_chaos.verdict.journal.sample_store import Sample

# A cache that removes unchanged, unwanted blocks from a metrics page before it is split into lines.
#
# Nine lines in ten of a typical page are the same in every scrape. Comparing a block of them with a copy is several times
# cheaper than decoding, splitting and looking up each line. Only whole lines that are known to be valid and unwanted are
# removed, so the cache affects the speed and never the result.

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


MAX_PAGE_BYTES: Final = 20 * 2**20
MAX_SAMPLES: Final = 200_000
_MAX_PROBLEMS: Final = 20
_MAX_CACHED_LINES: Final = 100_000
_EDGE_BYTES: Final = 256
_EOF: Final = "# EOF"
_SERIES_SUFFIXES: Final = frozenset({"bucket", "sum", "count", "created", "info"})
_SIMPLE_NUMBER: Final = re.compile(r"-?[0-9]{1,99}+(?:\.[0-9]++)?(?:e[+-][0-9]{1,2}+)?|NaN")
"""The common number formats, all of which fit in a float."""
_SERIES_ONLY: Final = re.compile(r'[\w:]++(?:\{(?:"(?:[^"\\]++|\\.)*+"|[^"}])*+\})?', re.ASCII)
"""A metric name with its labels and no value, so that the next token is the value and not a timestamp or exemplar."""


class _TooManySamples(Exception):
    """The page has more wanted samples than the limit allows."""


@dataclass(frozen=True, slots=True)
class _SkipCache:
    """A cache of the lines of Prometheus metrics pages that are valid but unwanted, so that parsing can skip them.

    It holds whole ``lines``, and the ``series`` part before a value.
    """

    lines: set[str] = field(default_factory=set)
    series: set[str] = field(default_factory=set)
    blocks: defaultdict[str, StableBlocks] = field(default_factory=lambda: defaultdict(StableBlocks))
    changing: set[str] = field(default_factory=set)

    def is_stable(self, line: str) -> bool:
        """Return whether a line is cached and its series has never changed its value.

        Series that changed are remembered, because a gauge that returns to its first value is not stable.
        """
        series = line.rpartition(" ")[0]
        if line not in self.lines and series in self.series:
            self.changing.add(series)
        return line in self.lines and series not in self.changing


class MetricFilter:
    """The metric names to keep from a page (``None`` keeps all), with a cache of the lines and names seen so far.

    ``any_names`` is true if queries use metric or label names with characters other than letters, digits, '_' and ':', as
    Prometheus 3 allows.
    """

    __slots__ = ("_ignored", "_names", "any_names", "seen")

    def __init__(self, names: frozenset[str] | None, *, any_names: bool = False) -> None:
        self._names, self.any_names = names, any_names
        self.seen: set[str] = set()
        self._ignored = {TEXT: _SkipCache(), OPENMETRICS: _SkipCache()}

    def skip_cache(self, dialect: Dialect) -> _SkipCache:
        """Return the cache of unwanted lines for a format. The cache is reset when it grows too large."""
        if len(self._ignored[dialect].lines) > _MAX_CACHED_LINES:
            self._ignored[dialect] = _SkipCache()
        return self._ignored[dialect]

    def find_alternative_names(self) -> dict[str, tuple[str, ...]]:
        """Map each wanted name that was never seen to the seen names that differ only by a unit or ``_total``."""
        missing = sorted((self._names or frozenset()) - self.seen)
        found = {name: tuple(sorted(other for other in self.seen if _is_same_instrument(name, other))) for name in missing}
        return {name: others for name, others in found.items() if others}

    def read(self, line: str, dialect: Dialect) -> PageSample | None:
        """Parse a line, and return its sample if the metric is wanted. Raises MalformedLine, even for unwanted lines."""
        found = parse_line(line, dialect)
        if found is not None:
            self.seen.add(found.name)
        return found if found is None or self._names is None or found.name in self._names else None


def _is_same_instrument(name: str, other: str) -> bool:
    """Return whether two metric names differ only by dots, a unit suffix or ``_total``.

    An OpenTelemetry instrument ``mesh.gossip.members`` with the unit ``peers`` is exported as ``mesh_gossip_members`` or
    ``mesh_gossip_members_peers``.
    """
    short, long = sorted((name.replace(".", "_"), other.replace(".", "_")), key=len)
    stem = short.removesuffix("_total")
    unit = set(long.removeprefix(stem).split("_")) - {"", "total"}
    return f"{long}_".startswith(f"{stem}_") and len(unit) <= 1 and not _SERIES_SUFFIXES & unit


class ParsedPage(Struct, frozen=True, kw_only=True):
    """The wanted samples of a metrics page. They are complete only if there are no ``problems``.

    ``instants`` holds the timestamps of the samples that have one, in Unix ms.
    """

    samples: list[Sample]
    problems: tuple[str, ...] = ()
    instants: dict[Labels, int] = {}


def parse_page(
    data: bytes, wanted: MetricFilter, *, openmetrics: bool = False, complete: bool = False, target: str = ""
) -> ParsedPage:
    """Parse a metrics page into the wanted samples and any problems.

    ``openmetrics`` is true if the target declared that format, and ``complete`` if the page is known not to be truncated. Pages
    of the same ``target`` are expected to be similar, which speeds up parsing.
    """
    if len(data) > MAX_PAGE_BYTES:
        return ParsedPage(samples=[], problems=(f"the page has {len(data)} bytes, but the limit is {MAX_PAGE_BYTES}",))
    if problem := _find_page_problem(data, openmetrics=openmetrics, complete=complete):
        return ParsedPage(samples=[], problems=(problem,))
    dialect = OPENMETRICS if openmetrics else TEXT
    try:
        with suppress(MalformedLine):  # a bad line, or a multi-line label value
            return _parse_fast(data, wanted, dialect, target=target)
        return _parse_line_by_line(_split_lines(data, dialect), wanted, dialect)
    except _TooManySamples:
        return ParsedPage(samples=[], problems=(f"the page has more than {MAX_SAMPLES} samples of the queried metrics",))


def _find_page_problem(data: bytes, *, openmetrics: bool, complete: bool) -> str | None:
    """Return why the whole page is unusable (it is HTML, or truncated), or None."""
    start, end = data[:_EDGE_BYTES].decode(errors="surrogateescape"), data[-_EDGE_BYTES:].decode(errors="surrogateescape")
    if start.lstrip().startswith("<"):
        return f"the page is HTML or XML, not Prometheus text: {_quote_excerpt(start)}"
    if openmetrics and end.removesuffix("\n").rpartition("\n")[2] != _EOF:
        return "the page is served as OpenMetrics but does not end with '# EOF', so it is truncated"
    if end and not complete and not end.endswith(("\n", _EOF)):
        # Otherwise a truncated value ("12" instead of "123") would be accepted.
        return f"the page does not end with a newline, so it may be truncated: …{_quote_excerpt(end[-60:])}"
    return None


def _split_lines(data: bytes, dialect: Dialect) -> list[str]:
    """Decode a page into lines, without the final ``# EOF`` of OpenMetrics."""
    lines = data.decode(errors="surrogateescape").split("\n")
    if not lines[-1]:
        lines.pop()
    return lines[:-1] if dialect is OPENMETRICS else lines


def _parse_fast(data: bytes, wanted: MetricFilter, dialect: Dialect, *, target: str) -> ParsedPage:
    """Parse a page, skipping cached lines without running Python code for each.

    Raises MalformedLine unless every line is valid on its own.
    """
    found: dict[Labels, float] = {}
    instants: dict[Labels, int] = {}
    ignored = wanted.skip_cache(dialect)
    blocks = ignored.blocks[target]
    for line in filterfalse(ignored.lines.__contains__, _split_lines(blocks.strip_blocks(data), dialect)):
        series, _, value = line.rpartition(" ")
        if series in ignored.series and _SIMPLE_NUMBER.fullmatch(value):
            continue  # not cached: the value will change again
        if (sample := wanted.read(line, dialect)) is not None:
            _store_sample(sample, found, instants)
            continue
        ignored.lines.add(line)
        if _SERIES_ONLY.fullmatch(series) and _SIMPLE_NUMBER.fullmatch(value):
            ignored.series.add(series)
    if blocks.outdated:
        blocks.rebuild(data, ignored.is_stable)
    return ParsedPage(samples=list(found.items()), instants=instants)


def _parse_line_by_line(lines: list[str], wanted: MetricFilter, dialect: Dialect) -> ParsedPage:
    """Parse a page by the slow path, which handles multi-line label values and collects problems."""
    found: dict[Labels, float] = {}
    instants: dict[Labels, int] = {}
    problems: list[str] = []
    ignored = wanted.skip_cache(dialect)
    index = 0
    while index < len(lines) and len(problems) < _MAX_PROBLEMS:
        line = lines[index]
        index += 1
        if line in ignored.lines:
            continue
        line, index = _join_continuation_lines(line, lines, index, dialect)
        try:
            if (sample := wanted.read(line, dialect)) is None:
                ignored.lines.add(line)
            else:
                _store_sample(sample, found, instants)
        except MalformedLine as error:
            problems.append(f"{error}: {_quote_excerpt(line)}")
    return ParsedPage(samples=list(found.items()), problems=tuple(problems), instants=instants)


def _store_sample(sample: PageSample, values: dict[Labels, float], timestamps: dict[Labels, int]) -> None:
    """Store a sample's value and timestamp. Raises MalformedLine for a conflicting duplicate, or _TooManySamples."""
    value = values.setdefault(sample.labels, sample.value)
    if value != sample.value and (value == value or sample.value == sample.value):  # noqa: PLR0124  # NaN != NaN
        raise MalformedLine("the series appears twice, with different values")
    if len(values) > MAX_SAMPLES:
        raise _TooManySamples
    if sample.instant is not None:
        timestamps.setdefault(sample.labels, sample.instant)


def _join_continuation_lines(line: str, lines: list[str], index: int, dialect: Dialect) -> tuple[str, int]:
    """Append the following lines while a quote is open. Return the joined line and the index of the next line."""
    if not dialect.multiline_values or '"' not in line or line.lstrip(" \t").startswith("#"):
        return line, index
    joined, end = line, index
    while _has_open_quote(joined):
        if end == len(lines):
            return line, index  # never closed, so the line is malformed
        joined, end = f"{joined}\n{lines[end]}", end + 1
    return joined, end


def _has_open_quote(text: str) -> bool:
    return text.replace("\\\\", "").replace('\\"', "").count('"') % 2 == 1


def _quote_excerpt(text: str) -> str:
    """Return the first 80 characters of the text, quoted and escaped for an error message."""
    return repr(text[:80]) + ("…" if len(text) > 80 else "")
