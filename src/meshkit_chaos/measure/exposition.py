"""Reads a page of metrics as Prometheus does, and keeps the wanted ones.

Takes a page as bytes and the wanted metric names; gives their samples, and problems in plain sentences. What Prometheus refuses
is a problem wherever it stands, and a page with a problem is not evidence: it is the caller who says so. Never raises. Most
lines of a page are as they were the last time, so they are remembered: 1,250 of them cost a fraction of a millisecond.

Two things are stricter than there: a series that is on the page twice with two values is a problem, not the first of them; and
so is a page without its last line feed, unless the caller knows that it came whole.
"""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from meshkit_chaos.journal.recorder import Sample
from meshkit_chaos.measure.page_lines import OPENMETRICS, TEXT, Dialect, Garbage, PageSample, read_line
from meshkit_chaos.promql.series import Labels

LARGEST_PAGE: Final = 20 * 2**20
MOST_SAMPLES: Final = 200_000
_MOST_PROBLEMS: Final = 20
_MOST_REMEMBERED: Final = 100_000
_EOF: Final = "# EOF"
_PARTS: Final = frozenset({"bucket", "sum", "count", "created", "info"})


class Wanted:
    """Which metric names are kept; ``None`` keeps all of them. Remembers lines that it has seen, and all names on them.

    ``any_names``: whether queries name metrics or labels by more than letters, digits, '_' and ':', as Prometheus 3 knows them.
    """

    __slots__ = ("_known", "_names", "any_names", "seen")

    def __init__(self, names: frozenset[str] | None, *, any_names: bool = False) -> None:
        self._names, self.any_names = names, any_names
        self.seen: set[str] = set()
        self._known: dict[Dialect, dict[str, PageSample | None]] = {TEXT: {}, OPENMETRICS: {}}

    def known(self, dialect: Dialect) -> dict[str, PageSample | None]:
        """What lines hold that is wanted: None for those that hold nothing of it."""
        known = self._known[dialect]
        if len(known) > _MOST_REMEMBERED:
            known.clear()
        return known

    def spelt_otherwise(self) -> dict[str, tuple[str, ...]]:
        """Names that are wanted and on no page so far, where a page has the same with or without its unit and ``_total``."""
        missing = sorted((self._names or frozenset()) - self.seen)
        found = {name: tuple(sorted(other for other in self.seen if _same_instrument(name, other))) for name in missing}
        return {name: others for name, others in found.items() if others}

    def read(self, line: str, dialect: Dialect) -> PageSample | None:
        """Raises Garbage, also where the line is of no interest."""
        found = read_line(line, dialect)
        if found is not None:
            self.seen.add(found.name)
        return found if found is None or self._names is None or found.name in self._names else None


def _same_instrument(name: str, other: str) -> bool:
    """An instrument ``mesh.gossip.members`` of the unit ``peers`` is exported as ``mesh_gossip_members``, or ``…_peers``."""
    short, long = sorted((name.replace(".", "_"), other.replace(".", "_")), key=len)
    stem = short.removesuffix("_total")
    unit = set(long.removeprefix(stem).split("_")) - {"", "total"}
    return f"{long}_".startswith(f"{stem}_") and len(unit) <= 1 and not _PARTS & unit


class Parsed(Struct, frozen=True, kw_only=True):
    """``samples`` are complete only where there are no ``problems``.

    ``oldest``: the earliest instant that the target gave one of them, in ms since 1970; None where it gave none.
    """

    samples: list[Sample]
    problems: tuple[str, ...] = ()
    oldest: int | None = None


def parse(data: bytes, wanted: Wanted, *, openmetrics: bool = False, whole: bool = False) -> Parsed:
    """Read a page. ``openmetrics``: the target said that it is; ``whole``: it is known that nothing of the page is missing."""
    if len(data) > LARGEST_PAGE:
        return Parsed(samples=[], problems=(f"the page has {len(data)} bytes; at most {LARGEST_PAGE} are read",))
    text = data.decode(errors="surrogateescape")
    if refused := _refused(text, openmetrics=openmetrics, whole=whole):
        return Parsed(samples=[], problems=(refused,))
    if openmetrics:
        text = text.removesuffix("\n").removesuffix(_EOF)
    return _parsed(text.removesuffix("\n").split("\n") if text else [], wanted, OPENMETRICS if openmetrics else TEXT)


def _refused(text: str, *, openmetrics: bool, whole: bool) -> str | None:
    """What makes the page as a whole unusable."""
    if text[:256].lstrip().startswith("<"):
        return f"the page is HTML or XML, not Prometheus text: {_quoted(text)}"
    if openmetrics and text.removesuffix("\n").rpartition("\n")[2] != _EOF:
        return "the page says it is OpenMetrics and does not end with '# EOF': it was cut short"
    if text and not whole and not text.endswith(("\n", _EOF)):
        # Without it, a value cut in the middle ("12" of "123") would pass for a value.
        return f"the page does not end with a line feed, so it may be cut short: …{_quoted(text[-60:])}"
    return None


def _parsed(lines: list[str], wanted: Wanted, dialect: Dialect) -> Parsed:
    found: dict[Labels, float] = {}
    instants: set[int] = set()
    problems: list[str] = []
    known = wanted.known(dialect)
    place = 0
    while place < len(lines) and len(problems) < _MOST_PROBLEMS:
        line = lines[place]
        place += 1
        try:
            if line in known:
                sample = known[line]
            else:
                line, place = _to_its_end(line, lines, place, dialect)
                sample = known[line] = wanted.read(line, dialect)
            if sample is not None:
                _keep(sample, found, instants)
        except Garbage as wrong:
            problems.append(f"{wrong}: {_quoted(line)}")
        if len(found) > MOST_SAMPLES:
            return Parsed(samples=[], problems=(f"the page has more than {MOST_SAMPLES} wanted samples",))
    return Parsed(samples=list(found.items()), problems=tuple(problems), oldest=min(instants, default=None))


def _keep(sample: PageSample, found: dict[Labels, float], instants: set[int]) -> None:
    value = found.setdefault(sample.labels, sample.value)
    if value != sample.value and (value == value or sample.value == sample.value):  # noqa: PLR0124  # NaN equals nothing
        raise Garbage("the series is there twice, with two values")
    if sample.instant is not None:
        instants.add(sample.instant)


def _to_its_end(line: str, lines: list[str], place: int, dialect: Dialect) -> tuple[str, int]:
    """A line that is new, with those behind it as long as a quotation mark is open; and where the next one is."""
    if not dialect.several_lines or '"' not in line or line.lstrip(" \t").startswith("#"):
        return line, place
    whole, end = line, place
    while _is_open(whole):
        if end == len(lines):
            return line, place  # it is never closed: the line is wrong by itself
        whole, end = f"{whole}\n{lines[end]}", end + 1
    return whole, end


def _is_open(text: str) -> bool:
    return text.replace("\\\\", "").replace('\\"', "").count('"') % 2 == 1


def _quoted(text: str) -> str:
    """What was there, short and printable."""
    return repr(text[:80]) + ("…" if len(text) > 80 else "")
