"""An SVG chart of an objective's recovery times across runs, with limits, changes and events.

Runs are evenly spaced, with the newest on the right. From top to bottom, the chart shows releases, changes, the times as
intervals, runs without a time, events (numbered as in the list on the page) and dates. A time without an upper bound extends to
the top edge and has an arrow. Verdicts differ in shape as well as in colour.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from markupsafe import Markup
from msgspec import Struct

from meshkit_chaos.dashboard.changes.lasting_changes import RunOfResult
from meshkit_chaos.dashboard.shared.wording import day
from meshkit_chaos.judge.phrases import say, say_between, say_time
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.report import svg
from meshkit_chaos.report.axis import ValueAxis, nice_step, nice_ticks, tick_label, value_axis

HEIGHT: Final = 276.0
_TOP, _BOTTOM = 46.0, 214.0
_SIGN: Final = 12.0
_UNTIMED, _BESIDE, _DAYS = 218.0, 246.0, 272.0
_SECOND: Final = 1e9
_LEAST_BAND: Final = 5
_NEAR: Final = 3.0  # percent of the width; closer event numbers are merged


class TimedRun(Struct, frozen=True, kw_only=True):
    """The measured time of one objective in one run, as an interval in nanoseconds.

    ``lo`` is None if no time was measured, and ``hi`` is None if there is no upper bound.
    """

    run: str
    at: int
    lo: int | None
    hi: int | None
    limit: int | None
    verdict: VerdictName
    href: str
    build: str = ""
    release: str = ""
    counts: bool = True

    @property
    def words(self) -> str:
        """A one-line description of the run, with its day, build, time and verdict."""
        took = "no time was measured" if self.lo is None else say_time(self.lo, self.hi)
        aside = "" if self.counts else ", marked invalid"
        of = f" ({self.build})" if self.build else ""
        return f"{day(self.at)}{of}: {took}, {self.verdict}{aside}"


class EventMark(Struct, frozen=True, kw_only=True):
    """The marker for an event in the trend chart. ``number`` matches the list of events on the page."""

    at: int
    number: int
    words: str


def timed_runs(
    runs: Sequence[RunOfResult],
    objective: str,
    *,
    href: Mapping[str, str],
    builds: Mapping[str, str],
    releases: Mapping[str, str],
) -> tuple[TimedRun, ...]:
    """Return the measured time of every run that has the objective, oldest first.

    ``href`` maps run ids to links. ``builds`` and ``releases`` map invocation ids to names.
    """
    return tuple(
        TimedRun(
            run=run.run,
            at=result.at,
            lo=timing.lo,
            hi=timing.hi,
            limit=timing.limit,
            verdict=timing.verdict,
            href=href.get(run.run, ""),
            build=builds.get(result.invocation, ""),
            release=releases.get(result.invocation, ""),
            counts=not run.invalidated,
        )
        for result, run in runs
        for timing in run.objectives
        if timing.name == objective
    )


def objectives(runs: Sequence[RunOfResult]) -> tuple[str, ...]:
    """Return the names of all objectives with a measured time, starting with those of the newest run."""
    return tuple(dict.fromkeys(timing.name for _, run in reversed(runs) for timing in run.objectives if timing.lo is not None))


def usual_times(times: Sequence[TimedRun], *, changed: Sequence[str] = ()) -> tuple[int, int] | None:
    """Return the range from the fastest to the slowest pass before the first change, or None if there are too few.

    If nothing changed, the newest fifth of the runs is excluded.
    """
    first = next((index for index, one in enumerate(times) if one.run in changed), len(times) - len(times) // 5)
    passed = [one for one in times[:first] if one.verdict == "pass" and one.counts]
    ended = [(one.lo, one.hi) for one in passed if one.lo is not None and one.hi is not None]
    if len(ended) < _LEAST_BAND:
        return None
    return min(lo for lo, _ in ended), max(hi for _, hi in ended)


def trend(
    times: Sequence[TimedRun], *, label: str, changes: Sequence[tuple[str, str]] = (), beside: Sequence[EventMark] = ()
) -> Markup:
    """Draw an objective's times across runs as an SVG chart.

    ``label`` is the name of the objective. ``changes`` holds the first run after each change, with a label for the change.
    """
    axis = _axis(times)
    width = 100 / max(len(times), 1)
    usual = usual_times(times, changed=[run for run, _ in changes])
    return svg.element(
        "svg",
        *_grid(axis),
        *([] if usual is None else [_band(usual, axis)]),
        *_releases(times, width),
        *_limits(times, axis, width),
        *(_point(one, axis, x=(index + 0.5) * width, width=width) for index, one in enumerate(times)),
        *_changes(times, changes, width),
        *_beside(times, beside, width),
        *_days(times, width),
        width="100%",
        height=HEIGHT,
        role="group",  # not "img", because it contains links
        aria_label=_in_words(times, label, changes),
        class_="plot",
    )


def _axis(times: Sequence[TimedRun]) -> ValueAxis:
    """Build the vertical axis in seconds, from zero to above the largest time or limit."""
    tops = [end / _SECOND for one in times for end in (one.lo, one.hi, one.limit) if end is not None]
    return ValueAxis(low=0.0, high=value_axis((0.0, *tops), top=_TOP, bottom=_BOTTOM).high, top=_TOP, bottom=_BOTTOM)


def _grid(axis: ValueAxis) -> list[Markup]:
    """Draw the horizontal grid lines of the chart with their labels in seconds."""
    step = nice_step(axis.high, wanted=4)
    return [
        part
        for value in nice_ticks(0, axis.high, wanted=4)
        for part in (
            svg.horizontal(0, 100, y=axis.at(value), class_="grid"),
            svg.text(f"{tick_label(value, step)} s", x=0, y=axis.at(value) + 4, dx=-6, anchor="end", class_="tick"),
        )
    ]


def _band(usual: tuple[int, int], axis: ValueAxis) -> Markup:
    """Draw the shaded band that marks the typical range of passing times."""
    top, bottom = axis.at(usual[1] / _SECOND), axis.at(usual[0] / _SECOND)
    return svg.rect(0, 100, y=top, height=max(bottom - top, 1), class_="band", title=f"passing runs: {say_between(*usual)}")


def _point(one: TimedRun, axis: ValueAxis, *, x: float, width: float) -> Markup:
    """Draw one run's time interval in the trend chart, with a tooltip, a link and, where needed, a verdict symbol."""
    parts = [svg.element("title", one.words)]
    # Make the full height a pointer target, because a mark may be only a few pixels wide.
    parts.append(svg.rect(x - width / 2, width, y=_TOP, height=_BOTTOM - _TOP + 18, class_="reach"))
    if one.lo is None:
        parts.append(_sign(one.verdict, x=x, y=_UNTIMED))
    else:
        top = _TOP if one.hi is None else axis.at(one.hi / _SECOND)
        bottom = axis.at(one.lo / _SECOND)
        half = min(width * 0.36, 0.8)
        shown = f"mark {one.verdict} block{'' if one.counts else ' aside'}{' endless' if one.hi is None else ''}"
        parts.append(svg.rect(x - half, 2 * half, y=top, height=max(bottom - top, 4), class_=shown))
        if one.verdict != "pass":
            parts.append(_sign(one.verdict, x=x, y=_UNTIMED))
        if one.hi is None:
            parts.append(svg.text("↑", x=x, y=_TOP + 10, anchor="middle", class_=f"mark-label {one.verdict}"))
    if one.href:
        return svg.element("a", *parts, href=one.href, aria_label=one.words)
    return svg.group(*parts)


def _sign(verdict: VerdictName, *, x: float, y: float) -> Markup:
    """Draw the symbol of a verdict. A nested SVG element gives it a position in percent and a size in pixels."""
    half = _SIGN / 2
    use = svg.element("use", href=f"#sign-{verdict}", x=-half, y=0, width=_SIGN, height=_SIGN)
    return svg.element("svg", use, x=svg.percent(x), y=y, class_=f"sign {verdict}", overflow="visible")


def _limits(times: Sequence[TimedRun], axis: ValueAxis, width: float) -> list[Markup]:
    """Draw the objective's limit as labelled horizontal segments, because the limit may have changed between runs."""
    parts: list[Markup] = []
    start = 0
    for index in range(1, len(times) + 1):
        if index == len(times) or times[index].limit != times[start].limit:
            current = times[start].limit
            if current is not None:
                y = axis.at(current / _SECOND)
                parts.append(svg.horizontal(start * width, index * width, y=y, class_="due"))
                label = f"limit {say(current)}"
                parts.append(svg.text(label, x=start * width, y=y - 4, dx=3, class_="tick due-label"))
                if index == len(times):  # narrow screens start scrolled to the right
                    parts.append(svg.text(label, x=100, y=y - 4, dx=-3, anchor="end", class_="tick due-label narrow-only"))
            start = index
    return parts


def _releases(times: Sequence[TimedRun], width: float) -> list[Markup]:
    """Draw the name of each release and a line where it starts.

    The first release has no line, because it may have started earlier.
    """
    parts: list[Markup] = []
    shown = -100.0
    for index, one in enumerate(times):
        if one.release and (index == 0 or one.release != times[index - 1].release):
            x = index * width
            if index:
                parts.append(svg.vertical(x, top=4, bottom=_BOTTOM, class_="release"))
            if x - shown > 2 * _NEAR:
                parts.append(svg.text(_short(one.release), x=x, y=12, dx=4 if index else 0, class_="tick release-name"))
                shown = x
    return parts


def _changes(times: Sequence[TimedRun], changes: Sequence[tuple[str, str]], width: float) -> list[Markup]:
    """Draw a labelled vertical line before the first run after each lasting change."""
    places = {one.run: index for index, one in enumerate(times)}
    parts: list[Markup] = []
    for row, (run, label) in enumerate(sorted((one for one in changes if one[0] in places), key=lambda one: places[one[0]])):
        x = places[run] * width
        side = "end" if x > 60 else "start"
        parts.append(svg.vertical(x, top=20, bottom=_BOTTOM, class_="change"))
        y = 26 + 13 * (row % 2)
        parts.append(svg.text(label, x=x, y=y, dx=-5 if side == "end" else 5, anchor=side, class_="change-label"))
    return parts


def _beside(times: Sequence[TimedRun], beside: Sequence[EventMark], width: float) -> list[Markup]:
    """Draw each event's number below the last run before it. Nearby events merge into one number with a plus sign."""
    places: dict[float, list[EventMark]] = {}
    for one in sorted(beside, key=lambda one: one.at):
        index = sum(run.at <= one.at for run in times)
        x = min(max(index - 0.5, 0.5) * width, 100 - width / 2) if times else 0.0
        near = next((place for place in places if abs(place - x) < _NEAR), x)
        places.setdefault(near, []).append(one)
    return [
        svg.group(
            svg.element("title", "; ".join(one.words for one in ones)),
            svg.element("circle", cx=svg.percent(x), cy=_BESIDE, r=9, class_="happened"),
            svg.text(_numbers(ones), x=x, y=_BESIDE + 4, anchor="middle", class_="happened-label"),
        )
        for x, ones in places.items()
    ]


def _numbers(ones: Sequence[EventMark]) -> str:
    """Return the number of the first event, followed by a plus sign if there are more."""
    return f"{ones[0].number}" + ("+" if len(ones) > 1 else "")


def _days(times: Sequence[TimedRun], width: float) -> list[Markup]:
    """Draw about six evenly spaced date labels along the bottom of the chart."""
    if not times:
        return []
    every = max(1, len(times) // 6)
    return [
        svg.text(
            day(one.at)[5:],
            x=(index + 0.5) * width,
            y=_DAYS,
            anchor="middle",
            class_="tick" if index % (2 * every) == 0 else "tick minor",
        )
        for index, one in enumerate(times)
        if index % every == 0
    ]


def _short(name: str) -> str:
    """Truncate a name to 16 characters, ending in an ellipsis if it was longer."""
    return name if len(name) <= 16 else name[:15] + "…"


def _in_words(times: Sequence[TimedRun], label: str, changes: Sequence[tuple[str, str]]) -> str:
    """Return the chart's text alternative: the range of runs, the changes and the newest time."""
    if not times:
        return f"{label}: no time was measured"
    newest = times[-1]
    due = f", limit {say(newest.limit)}" if newest.limit is not None else ""
    when = {one.run: day(one.at) for one in times}
    changed = "".join(f"; changed on {when[run]}: {what}" for run, what in changes if run in when)
    return f"{label}: {len(times)} runs from {day(times[0].at)} to {day(newest.at)}{changed}; the newest, {newest.words}{due}"
