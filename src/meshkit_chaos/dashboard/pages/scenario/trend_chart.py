"""An SVG chart of an objective's recovery times across runs, with limits, changes and events.

Runs are evenly spaced, with the newest on the right. From top to bottom, the chart shows releases, changes, the times as
intervals, runs without a time, events (numbered as in the list on the page) and dates. A time without an upper bound extends to
the top edge and has an arrow. Verdicts differ in shape as well as in colour.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from markupsafe import Markup
from msgspec import Struct

from meshkit_chaos.base.formatting import format_duration, format_interval, format_measured_time
from meshkit_chaos.history.trends.changes import RunWithResult
from meshkit_chaos.history.trends.formats import format_day
from meshkit_chaos.report.charts import svg
from meshkit_chaos.report.charts.axes import ValueAxis, fit_value_axis, nice_step, nice_ticks, tick_label
from meshkit_chaos.verdict.model import VerdictName

HEIGHT: Final = 276.0
_TOP, _BOTTOM = 46.0, 214.0
_SYMBOL_SIZE: Final = 12.0
_UNTIMED, _BESIDE, _DAYS = 218.0, 246.0, 272.0
_SECOND: Final = 1e9
_HALF_A_YEAR: Final = 183 * 86_400 * _SECOND
_LAST_LABEL_X: Final = 80.0
_MIN_BAND_RUNS: Final = 5
_MIN_LABEL_GAP: Final = 3.0  # percent of the width; closer event numbers are merged


class TimedRun(Struct, frozen=True, kw_only=True):
    """The measured time of one objective in one run, as an interval in nanoseconds.

    ``lo`` is None if no time was measured, and ``hi`` is None if there is no upper bound. A bar that stands for several runs
    has a ``summary``, which replaces its description.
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
    summary: str = ""

    @property
    def words(self) -> str:
        """A one-line description of the run, with its day, build, time and verdict."""
        took = "no time was measured" if self.lo is None else format_measured_time(self.lo, self.hi)
        aside = "" if self.counts else ", marked invalid"
        of = f" ({self.build})" if self.build else ""
        return self.summary or f"{format_day(self.at)}{of}: {took}, {self.verdict}{aside}"


class EventMark(Struct, frozen=True, kw_only=True):
    """The numbered marker for an event, such as an override or a ticket, in the chart of recovery times.

    ``number`` matches the list of events on the page.
    """

    at: int
    number: int
    words: str


def collect_timed_runs(
    runs: Sequence[RunWithResult],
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


def timed_objective_names(runs: Sequence[RunWithResult]) -> tuple[str, ...]:
    """Return the names of all objectives with a measured time, starting with those of the newest run."""
    return tuple(dict.fromkeys(timing.name for _, run in reversed(runs) for timing in run.objectives if timing.lo is not None))


def find_typical_range(times: Sequence[TimedRun], *, changed_runs: Sequence[str] = ()) -> tuple[int, int] | None:
    """Return the typical range of recovery times: from the fastest to the slowest pass before the first lasting change.

    ``changed_runs`` holds the first run after each change. If there is none, the newest fifth of the runs is excluded. Returns
    None if there are too few passes.
    """
    first = next((index for index, one in enumerate(times) if one.run in changed_runs), len(times) - len(times) // 5)
    passed = [one for one in times[:first] if one.verdict == "pass" and one.counts]
    bounded = [(one.lo, one.hi) for one in passed if one.lo is not None and one.hi is not None]
    if len(bounded) < _MIN_BAND_RUNS:
        return None
    return min(lo for lo, _ in bounded), max(hi for _, hi in bounded)


def draw_trend_chart(
    times: Sequence[TimedRun],
    *,
    label: str,
    changes: Sequence[tuple[str, str]] = (),
    events: Sequence[EventMark] = (),
    unit: str = "run",
) -> Markup:
    """Draw an objective's times across runs as an SVG chart.

    ``label`` is the name of the objective. ``changes`` holds the first run after each change, with a label for the change.
    ``unit`` is what one bar stands for.
    """
    axis = _build_axis(times)
    width = 100 / max(len(times), 1)
    typical = find_typical_range(times, changed_runs=[run for run, _ in changes]) if unit == "run" else None
    return svg.element(
        "svg",
        *_draw_grid_lines(axis, "s"),
        *([] if typical is None else [_draw_typical_band(typical, axis)]),
        *_draw_releases(times, width),
        *_draw_limits(times, axis, width),
        *(_draw_run(one, axis, x=(index + 0.5) * width, width=width) for index, one in enumerate(times)),
        *_draw_changes(times, changes, width),
        *_draw_events(times, events, width),
        *_draw_date_labels(times, width),
        width="100%",
        height=HEIGHT,
        role="group",  # not "img", because it contains links
        aria_label=_describe_chart(times, label, changes, unit),
        class_="plot",
    )


def draw_failure_chart(periods: Sequence[tuple[TimedRun, float]]) -> Markup:
    """Draw the share of failed runs in each period as an SVG chart, oldest first."""
    highest = 100 * max(share for _, share in periods)
    axis = ValueAxis(low=0.0, high=min(100.0, 1.1 * highest) or 100.0, top=_TOP, bottom=_BOTTOM)
    width = 100 / len(periods)
    bars = []
    for index, (period, share) in enumerate(periods):
        parts = [svg.rect(index * width, width, y=_TOP, height=_BOTTOM - _TOP + 18, class_="reach")]
        x, half, height = (index + 0.5) * width, min(width * 0.36, 0.8), max(_BOTTOM - axis.at(100 * share), 4)
        parts.append(svg.rect(x - half, 2 * half, y=_BOTTOM - height, height=height, class_=f"mark {period.verdict} block"))
        if period.verdict != "pass":
            parts.append(_draw_verdict_symbol(period.verdict, x=x, y=_UNTIMED))
        bars.append(svg.group(svg.element("title", period.words), *parts))
    return svg.element(
        "svg",
        *_draw_grid_lines(axis, "%"),
        *bars,
        *_draw_date_labels([period for period, _ in periods], width),
        width="100%",
        height=HEIGHT,
        role="group",
        aria_label=_describe_chart([period for period, _ in periods], "failure rate", (), "period"),
        class_="plot",
    )


def _build_axis(times: Sequence[TimedRun]) -> ValueAxis:
    """Build the vertical axis in seconds, from zero to above the largest time or limit."""
    tops = [end / _SECOND for one in times for end in (one.lo, one.hi, one.limit) if end is not None]
    return ValueAxis(low=0.0, high=fit_value_axis((0.0, *tops), top=_TOP, bottom=_BOTTOM).high, top=_TOP, bottom=_BOTTOM)


def _draw_grid_lines(axis: ValueAxis, unit: str) -> list[Markup]:
    """Draw the horizontal grid lines of the chart with their labels."""
    step = nice_step(axis.high, max_parts=4)
    return [
        part
        for value in nice_ticks(0, axis.high, max_parts=4)
        for part in (
            svg.horizontal_line(0, 100, y=axis.at(value), class_="grid"),
            svg.text(f"{tick_label(value, step)} {unit}", x=0, y=axis.at(value) + 4, dx=-6, anchor="end", class_="tick"),
        )
    ]


def _draw_typical_band(typical: tuple[int, int], axis: ValueAxis) -> Markup:
    """Draw the shaded band that marks the typical range of passing times."""
    top, bottom = axis.at(typical[1] / _SECOND), axis.at(typical[0] / _SECOND)
    return svg.rect(
        0, 100, y=top, height=max(bottom - top, 1), class_="band", title=f"passing runs: {format_interval(*typical)}"
    )


def _draw_run(run: TimedRun, axis: ValueAxis, *, x: float, width: float) -> Markup:
    """Draw one run's time interval in the trend chart, with a tooltip, a link and, where needed, a verdict symbol."""
    parts = [svg.element("title", run.words)]
    # Make the full height a pointer target, because a mark may be only a few pixels wide.
    parts.append(svg.rect(x - width / 2, width, y=_TOP, height=_BOTTOM - _TOP + 18, class_="reach"))
    if run.lo is None:
        parts.append(_draw_verdict_symbol(run.verdict, x=x, y=_UNTIMED))
    else:
        top = _TOP if run.hi is None else axis.at(run.hi / _SECOND)
        bottom = axis.at(run.lo / _SECOND)
        half = min(width * 0.36, 0.8)
        css_class = f"mark {run.verdict} block{'' if run.counts else ' aside'}{' endless' if run.hi is None else ''}"
        parts.append(svg.rect(x - half, 2 * half, y=top, height=max(bottom - top, 4), class_=css_class))
        if run.verdict != "pass":
            parts.append(_draw_verdict_symbol(run.verdict, x=x, y=_UNTIMED))
        if run.hi is None:
            parts.append(svg.text("↑", x=x, y=_TOP + 10, anchor="middle", class_=f"mark-label {run.verdict}"))
    if run.href:
        return svg.element("a", *parts, href=run.href, aria_label=run.words)
    return svg.group(*parts)


def _draw_verdict_symbol(verdict: VerdictName, *, x: float, y: float) -> Markup:
    """Draw the symbol of a verdict. A nested SVG element gives it a position in percent and a size in pixels."""
    half = _SYMBOL_SIZE / 2
    use = svg.element("use", href=f"#sign-{verdict}", x=-half, y=0, width=_SYMBOL_SIZE, height=_SYMBOL_SIZE)
    return svg.element("svg", use, x=svg.percent(x), y=y, class_=f"sign {verdict}", overflow="visible")


def _draw_limits(times: Sequence[TimedRun], axis: ValueAxis, width: float) -> list[Markup]:
    """Draw the objective's limit as labelled horizontal segments, because the limit may have changed between runs."""
    parts: list[Markup] = []
    start = 0
    for index in range(1, len(times) + 1):
        if index == len(times) or times[index].limit != times[start].limit:
            current = times[start].limit
            if current is not None:
                y = axis.at(current / _SECOND)
                parts.append(svg.horizontal_line(start * width, index * width, y=y, class_="due"))
                label = f"limit {format_duration(current)}"
                parts.append(svg.text(label, x=start * width, y=y - 4, dx=3, class_="tick due-label"))
            start = index
    return parts


def _draw_releases(times: Sequence[TimedRun], width: float) -> list[Markup]:
    """Draw the name of each release and a line where it starts.

    The first release has no line, because it may have started earlier.
    """
    parts: list[Markup] = []
    last_label_x = -100.0
    for index, run in enumerate(times):
        if run.release and (index == 0 or run.release != times[index - 1].release):
            x = index * width
            if index:
                parts.append(svg.vertical_line(x, top=4, bottom=_BOTTOM, class_="release"))
            if x - last_label_x > 2 * _MIN_LABEL_GAP:
                parts.append(svg.text(_truncate_name(run.release), x=x, y=12, dx=4 if index else 0, class_="tick release-name"))
                last_label_x = x
    return parts


def _draw_changes(times: Sequence[TimedRun], changes: Sequence[tuple[str, str]], width: float) -> list[Markup]:
    """Draw a labelled vertical line before the first run after each lasting change."""
    positions = {one.run: index for index, one in enumerate(times)}
    parts: list[Markup] = []
    for row, (run, label) in enumerate(
        sorted((one for one in changes if one[0] in positions), key=lambda one: positions[one[0]])
    ):
        x = positions[run] * width
        parts.append(svg.vertical_line(x, top=20, bottom=_BOTTOM, class_="change"))
        y = 26 + 13 * (row % 2)
        if x > _LAST_LABEL_X:  # the label describes the runs on the right, so it ends there if it has no room
            parts.append(svg.text(label, x=100, y=y, anchor="end", class_="change-label"))
        else:
            parts.append(svg.text(label, x=x, y=y, dx=5, class_="change-label"))
    return parts


def _draw_events(times: Sequence[TimedRun], events: Sequence[EventMark], width: float) -> list[Markup]:
    """Draw each event's number below the last run before it. Nearby events merge into one number with a plus sign."""
    groups: dict[float, list[EventMark]] = {}
    for event in sorted(events, key=lambda event: event.at):
        index = sum(run.at <= event.at for run in times)
        x = min(max(index - 0.5, 0.5) * width, 100 - width / 2) if times else 0.0
        near = next((position for position in groups if abs(position - x) < _MIN_LABEL_GAP), x)
        groups.setdefault(near, []).append(event)
    return [
        svg.group(
            svg.element("title", "; ".join(event.words for event in marks)),
            svg.element("circle", cx=svg.percent(x), cy=_BESIDE, r=9, class_="happened"),
            svg.text(_format_event_label(marks), x=x, y=_BESIDE + 4, anchor="middle", class_="happened-label"),
        )
        for x, marks in groups.items()
    ]


def _format_event_label(events: Sequence[EventMark]) -> str:
    """Return the number of the first event, followed by a plus sign if there are more."""
    return f"{events[0].number}" + ("+" if len(events) > 1 else "")


def _draw_date_labels(times: Sequence[TimedRun], width: float) -> list[Markup]:
    """Draw about six evenly spaced date labels along the bottom of the chart."""
    if not times:
        return []
    step = max(1, len(times) // 6)
    with_year = times[-1].at - times[0].at > _HALF_A_YEAR
    return [
        svg.text(
            format_day(one.at)[0 if with_year else 5 :],
            x=(index + 0.5) * width,
            y=_DAYS,
            anchor="middle",
            class_="tick" if index % (2 * step) == 0 else "tick minor",
        )
        for index, one in enumerate(times)
        if index % step == 0
    ]


def _truncate_name(name: str) -> str:
    """Truncate a name to 16 characters, ending in an ellipsis if it was longer."""
    return name if len(name) <= 16 else name[:15] + "…"


def _describe_chart(times: Sequence[TimedRun], label: str, changes: Sequence[tuple[str, str]], unit: str) -> str:
    """Return the chart's text alternative: the range of runs, the changes and the newest time."""
    if not times:
        return f"{label}: no time was measured"
    newest = times[-1]
    limit_note = f", limit {format_duration(newest.limit)}" if newest.limit is not None else ""
    when = {one.run: format_day(one.at) for one in times}
    changed = "".join(f"; changed on {when[run]}: {description}" for run, description in changes if run in when)
    return (
        f"{label}: {len(times)} {unit}s from {format_day(times[0].at)} to {format_day(newest.at)}{changed}; the newest, "
        f"{newest.words}{limit_note}"
    )
