"""Terminal text for results in the history: a list of invocations, one in detail, a trend, and a comparison."""

from collections.abc import Container, Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import Final

from meshkit_chaos.base.clock import format_iso
from meshkit_chaos.base.escaping import escape_unprintable, one_line
from meshkit_chaos.base.formatting import format_count, format_duration, format_interval, format_lower_bound, format_table
from meshkit_chaos.history.model import PastInvocation, PastObjective, PastRun, PastScenario
from meshkit_chaos.history.trends.comparison import ComparisonSide, Difference
from meshkit_chaos.history.views.injection_windows import describe_offsets
from meshkit_chaos.report.labels import VERDICT_SYMBOLS, format_subject

_BAR_WIDTH: Final = 32
_SPARK_CHARS: Final = "▁▂▃▄▅▆▇█"


def format_utc_minute(wall_ns: int) -> str:
    """Format a wall-clock time in ns as "YYYY-MM-DD HH:MM" in UTC."""
    return format_iso(wall_ns)[:16].replace("T", " ")


def format_time_range(lo: int | None, hi: int | None) -> str:
    """Format a measured time between two bounds in ns: a range, "> lo" if it is open, or a dash if there is none."""
    if lo is None:
        return "–"
    return f"> {format_lower_bound(lo)}" if hi is None else format_interval(lo, hi)


def align_columns(rows: Sequence[Sequence[str]]) -> list[str]:
    """Format rows of untrusted cells as the lines of a table."""
    return format_table([tuple(map(_sanitise, row)) for row in rows])


def _sanitise(text: str) -> str:
    """Return text as one line without control characters, because names in imported results are untrusted."""
    return escape_unprintable(text).replace("\n", " ").replace("\t", " ")


def invocation_lines(
    invocations: Iterable[PastInvocation],
    *,
    simulated: Container[str] = (),
    experiments: Mapping[str, str] = MappingProxyType({}),
) -> list[str]:
    """Format stored executions of ``meshkit-chaos run`` (invocations) as a table, in the given order.

    ``simulated`` holds the ids of those to label as simulated. ``experiments`` describes, by id, the files that were not the
    labelled commit's.
    """
    rows = [
        (
            format_utc_minute(one.at),
            f"{VERDICT_SYMBOLS[one.verdict]} {one.verdict}",
            one.invocation,
            format_subject(one.subject) + (f", with {experiments[one.invocation]}" if one.invocation in experiments else ""),
            f"{one_line(one.sentence)}{'; simulated' if one.invocation in simulated else ''}",
        )
        for one in invocations
    ]
    return align_columns([("when (UTC)", "verdict", "invocation", "build", "summary"), *rows])


def invocation_detail_lines(invocation: PastInvocation, scenarios: Sequence[PastScenario]) -> list[str]:
    """Format one stored invocation with all of its scenarios, runs and objectives."""
    experiments = dict.fromkeys(one.context.describe_experiment() for one in scenarios)
    lines = [
        f"{VERDICT_SYMBOLS[invocation.verdict]} {invocation.verdict}: {one_line(invocation.sentence)}",
        (
            f"invocation   {invocation.invocation}, {format_utc_minute(invocation.at)} UTC, meshkit-chaos "
            f"{one_line(invocation.tool)}"
        ),
        f"build        {format_subject(invocation.subject)}{''.join(f', with {one}' for one in experiments if one)}",
        f"environment  {invocation.environment}{', simulated' if any(one.simulated for one in scenarios) else ''}",
    ]
    for scenario in scenarios:
        lines += ["", f"{VERDICT_SYMBOLS[scenario.verdict]} {scenario.scenario}: {one_line(scenario.title)}"]
        lines += [f"  {scenario.verdict}: {one_line(scenario.sentence)}{' (flaky)' if scenario.flaky else ''}"]
        lines += [line for run in scenario.runs for line in run_lines(run)]
    return [_sanitise(line) for line in lines]


def run_lines(run: PastRun) -> list[str]:
    """Format a stored run as a summary line, followed by one line for each objective."""
    status = f"{run.verdict}, {run.outcome}, environment {run.environment}, seed {run.seed}"
    status += ", simulated" if run.simulated else ""
    clock = "virtual time" if run.simulated else "UTC"
    lines = [
        (
            f"  run {run.number}  {run.run}  {status}, {format_utc_minute(run.started)} {clock}, took "
            f"{format_duration(run.ended - run.started)}"
        )
    ]
    if run.invalidated:
        lines.append(f"    marked invalid: {one_line(run.invalidated)}")
    for objective in run.objectives:
        suffix = " (informational)" if objective.informational else ""
        lines.append(f"    {VERDICT_SYMBOLS[objective.verdict]} {objective.verdict:<12} {one_line(objective.sentence)}{suffix}")
    return [_sanitise(line) for line in lines]


def mark_line(mark: Mapping[str, object]) -> str:
    """Format a record that a user declared a stored run invalid, or valid again, with its reason and author."""
    return _sanitise(f"    {'counts again' if mark['counts'] else 'invalid'}: {mark['reason']} ({mark['by']})")


def trend_lines(scenario: str, results: Sequence[PastScenario], objective: str | None) -> list[str]:
    """Format each objective's measured times over a scenario's runs, oldest first, with a bar against the limit.

    If ``objective`` is given, only that objective is shown.
    """
    runs = [(past, run) for past in reversed(results) for run in past.runs]
    names = dict.fromkeys(one.name for _, run in runs for one in run.objectives if objective in (None, one.name))
    lines = [f"{scenario}: {format_count(len(results), 'result')}, {format_count(len(runs), 'run')}, oldest first"]
    if moments := describe_offsets(results):
        lines.append(moments)
    for name in names:
        lines += ["", *_objective_trend_lines(name, runs)]
    without = [
        (format_utc_minute(past.at), past.verdict, one_line(past.sentence)) for past in reversed(results) if not past.runs
    ]
    if without:
        lines += ["", "without any run:", *align_columns(without)]
    return [_sanitise(line) for line in lines]


def _objective_trend_lines(name: str, runs: Sequence[tuple[PastScenario, PastRun]]) -> list[str]:
    """Format one objective's trend: a heading with a sparkline and the limit, and a table row for each run."""
    measurements = [(past, run, objective) for past, run in runs for objective in run.objectives if objective.name == name]
    ends = [end for _, _, one in measurements for end in (one.lo, one.hi, one.limit) if end is not None]
    scale = max(ends, default=0) or 1
    rows = [
        (
            format_utc_minute(past.at),
            f"{VERDICT_SYMBOLS[one.verdict]} {one.verdict}",
            format_time_range(one.lo, one.hi),
            interval_bar(one, scale),
            format_subject(past.subject)
            + ("  simulated" if run.simulated else "")
            + (f"  with {past.context.describe_experiment()}" if past.context.is_experiment else "")
            + (f"  marked invalid: {one_line(run.invalidated)}" if run.invalidated else ""),
        )
        for past, run, one in measurements
    ]
    limits = ", ".join(
        format_duration(limit) for limit in dict.fromkeys(one.limit for *_, one in measurements) if limit is not None
    )
    head = f"{name}  {sparkline([_midpoint(one) for *_, one in measurements], scale)}" + (f"  limit {limits}" if limits else "")
    return [head, *align_columns(rows)]


def _midpoint(objective: PastObjective) -> int | None:
    """Return the middle of an objective's measured interval in ns, its lower bound if it is open, or None."""
    return None if objective.lo is None else (objective.lo + (objective.lo if objective.hi is None else objective.hi)) // 2


def sparkline(values: Iterable[int | None], scale: int) -> str:
    """Return one bar character for each value, scaled from 0 to ``scale``, or a space for a missing value."""
    return "".join(
        " " if value is None else _SPARK_CHARS[min(len(_SPARK_CHARS) - 1, value * len(_SPARK_CHARS) // scale)]
        for value in values
    )


def interval_bar(objective: PastObjective, scale: int) -> str:
    """Draw an objective's measured time as a text bar from 0 to ``scale`` ns.

    ``█`` marks the interval, ``▸`` an interval without an end, and ``│`` the limit.
    """
    cells = ["·"] * _BAR_WIDTH
    if objective.lo is not None:
        last = _BAR_WIDTH - 1 if objective.hi is None else _bar_position(objective.hi, scale)
        for cell in range(_bar_position(objective.lo, scale), last + 1):
            cells[cell] = "█" if objective.hi is not None else "▸"
    if objective.limit is not None and cells[_bar_position(objective.limit, scale)] == "·":
        cells[_bar_position(objective.limit, scale)] = "│"
    return "".join(cells)


def _bar_position(value: int, scale: int) -> int:
    """Return the index of the character at which a value lies in a text bar from 0 to ``scale``."""
    return min(_BAR_WIDTH - 1, value * _BAR_WIDTH // scale)


def comparison_lines(differences: Sequence[Difference], *, names: tuple[str, str]) -> list[str]:
    """Format a comparison as a table for a terminal."""
    head = ("scenario", "objective", *map(one_line, names), "difference")
    rows = [
        (row.scenario, row.objective or "(verdict)", _format_side(row.before), _format_side(row.after), row.difference)
        for row in differences
    ]
    return align_columns([head, *rows])


def _format_side(side: ComparisonSide | None) -> str:
    if side is None:
        return "missing"
    took = f" {format_time_range(side.lo, side.hi)}" if side.lo is not None else ""
    remarks = "; ".join(filter(None, (side.summary, side.note)))
    return f"{VERDICT_SYMBOLS[side.verdict]} {side.verdict}{took}" + f" ({remarks})" * bool(remarks)
