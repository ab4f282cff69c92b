"""The one comparison of two sets of results, whether they are releases, builds or single runs.

Every difference is shown with its size, worst first. A difference that chance could explain is marked as not proven. Failure
rates use Fisher's exact test, and times use the rank test of ``change_points``.
"""

from collections.abc import Iterator, Sequence
from math import inf, log
from typing import Final, Literal

from msgspec import Struct, structs

from meshkit_chaos.base.formatting import format_count, format_measured_time
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.trends.change_points import slowdown_p_value
from meshkit_chaos.history.trends.statistics import TimeInterval, fisher_p_value, interval_median
from meshkit_chaos.history.views.injection_windows import distinct_windows
from meshkit_chaos.verdict.model import VerdictName, worst_verdict

SIGNIFICANCE_LEVEL: Final = 0.05
"""The highest probability that a comparison of equal systems calls any difference proven."""

INVALIDATED_NOTE: Final = "ignored: a run was marked invalid"

Direction = Literal["worse", "unknown", "better", "same"]
_WORST_FIRST: Final[tuple[Direction, ...]] = ("worse", "unknown", "better", "same")


class ComparisonSide(Struct, frozen=True, kw_only=True):
    """A scenario or an objective on one side: its worst verdict, and its slowest time from ``lo`` to ``hi``.

    ``summary`` gives the share of failures or the median time. ``note`` is a caveat.
    """

    verdict: VerdictName
    lo: int | None = None
    hi: int | None = None
    summary: str = ""
    note: str = ""


class Difference(Struct, frozen=True, kw_only=True):
    """The difference in one objective's times, or in a scenario's verdicts if ``objective`` is empty. A missing side is None.

    ``size`` orders differences of one kind. ``p`` is the test's p-value, and 1 if there was no test.
    """

    scenario: str
    objective: str
    before: ComparisonSide | None
    after: ComparisonSide | None
    difference: str = ""
    direction: Direction = "same"
    size: float = 0
    p: float = 1
    proven: bool = False


def compare_results(before: Sequence[PastScenario], after: Sequence[PastScenario]) -> tuple[Difference, ...]:
    """Compare every scenario and objective. A higher failure rate comes before a slower time."""
    old, new = _by_scenario(before), _by_scenario(after)
    found = [row for name in sorted({*old, *new}) for row in _compare_scenario(name, old.get(name, []), new.get(name, []))]
    level = SIGNIFICANCE_LEVEL / (2 * max(1, len(found)))  # each row is tested in both directions
    rows = (_with_proof(row, level) for row in found)
    return tuple(sorted(rows, key=lambda row: (_WORST_FIRST.index(row.direction), bool(row.objective), -row.size)))


def _with_proof(row: Difference, level: float) -> Difference:
    if row.size == 0 or row.direction not in ("worse", "better"):
        return row
    proven = row.p <= level
    return structs.replace(row, proven=proven, difference=f"{row.difference} ({'proven' if proven else 'not proven'})")


def _by_scenario(results: Sequence[PastScenario]) -> dict[str, list[PastScenario]]:
    grouped: dict[str, list[PastScenario]] = {}
    for result in results:
        grouped.setdefault(result.scenario, []).append(result)
    return grouped


def _compare_scenario(name: str, old: Sequence[PastScenario], new: Sequence[PastScenario]) -> Iterator[Difference]:
    # One result on each side would make every rate 0 % or 100 %, so its runs are counted instead.
    unit = "result" if max(len(old), len(new)) > 1 else "run"
    objectives = dict.fromkeys(objective.name for result in (*new, *old) for run in result.runs for objective in run.objectives)
    caveat = _explain_other_conditions(old, new)
    for row in (
        _compare_verdicts(name, old, new, unit),
        *(_compare_times(name, objective, old, new) for objective in objectives),
    ):
        if row.before is None or row.after is None:
            yield structs.replace(row, direction="unknown", difference=f"no result {'after' if row.before else 'before'}")
        elif caveat and row.difference:
            yield structs.replace(row, difference=f"{row.difference}; {caveat}", p=1)
        else:
            yield row


def _explain_other_conditions(old: Sequence[PastScenario], new: Sequence[PastScenario]) -> str:
    """The same build may behave differently at other injection offsets or in another environment."""
    if {*distinct_windows(old)} != {*distinct_windows(new)}:
        return "the injection windows differ"
    classes = [{result.environment_class for result in side} - {""} for side in (old, new)]
    return "the environments differ" if all(classes) and classes[0].isdisjoint(classes[1]) else ""


def _compare_verdicts(name: str, old: Sequence[PastScenario], new: Sequence[PastScenario], unit: str) -> Difference:
    (old_failed, old_total), (new_failed, new_total) = _count_failures(old, unit), _count_failures(new, unit)
    before, after = _verdict_side(old, unit), _verdict_side(new, unit)
    row = Difference(scenario=name, objective="", before=before, after=after)
    if before is None or after is None:
        return row
    became = f"{before.verdict} → {after.verdict}" if before.verdict != after.verdict else ""
    if not old_total or not new_total:
        return structs.replace(row, direction="unknown", difference=became or "no run passed or failed")
    change = new_failed / new_total - old_failed / old_total
    if not change:
        return structs.replace(row, direction="unknown", difference=became) if became else row
    counts = [(old_failed, old_total), (new_failed, new_total)]
    fewer, more = counts if change > 0 else counts[::-1]
    rates = f"{100 * old_failed / old_total:.0f} % → {100 * new_failed / new_total:.0f} % failed"
    return structs.replace(
        row,
        direction="worse" if change > 0 else "better",
        size=abs(change),
        difference=became if old_total == new_total == 1 and became else rates,
        p=fisher_p_value(old_failures=fewer[0], old_runs=fewer[1], new_failures=more[0], new_runs=more[1]),
    )


def _count_failures(results: Sequence[PastScenario], unit: str) -> tuple[int, int]:
    """Return how many valid results or runs failed, and how many passed or failed."""
    valid = [result for result in results if result.counts]
    verdicts = [result.verdict for result in valid] if unit == "result" else [run.verdict for r in valid for run in r.runs]
    return verdicts.count("fail"), verdicts.count("fail") + verdicts.count("pass")


def _verdict_side(results: Sequence[PastScenario], unit: str) -> ComparisonSide | None:
    if not results:
        return None
    valid, (failed, total) = [result for result in results if result.counts], _count_failures(results, unit)
    return ComparisonSide(
        verdict=_worst([result.verdict for result in valid or results]),
        summary=f"{failed} of {format_count(total, unit)} failed" if total > 1 else "",
        note=INVALIDATED_NOTE if not valid else "simulated" if any(result.simulated for result in valid) else "",
    )


def _worst(verdicts: Sequence[VerdictName]) -> VerdictName:
    """Within a run, an invalid finding outranks a failure. Between results, it must not hide one."""
    return "fail" if "fail" in verdicts else worst_verdict(verdicts)


def _compare_times(name: str, objective: str, old: Sequence[PastScenario], new: Sequence[PastScenario]) -> Difference:
    old_times, new_times = _times_of(old, objective), _times_of(new, objective)
    before, after = _time_side(old, objective, old_times), _time_side(new, objective, new_times)
    row = Difference(scenario=name, objective=objective, before=before, after=after)
    became = f"{before.verdict} → {after.verdict}" if before and after and before.verdict != after.verdict else ""
    if old_times and new_times:
        first, second = _median(old_times), _median(new_times)
        slower, faster = slowdown_p_value(old_times, new_times), slowdown_p_value(new_times, old_times)
        is_apart = second.lo > (inf if first.hi is None else first.hi) or first.lo > (inf if second.hi is None else second.hi)
        if first != second and (is_apart or min(slower, faster) <= SIGNIFICANCE_LEVEL):
            ratio = log(_middle(second) / _middle(first))
            return structs.replace(
                row,
                direction="worse" if ratio > 0 else "better",
                size=abs(ratio),
                difference=f"{format_measured_time(first.lo, first.hi)} → {format_measured_time(second.lo, second.hi)}",
                p=slower if ratio > 0 else faster,
            )
    if not (became and before and after):
        return row
    direction: Direction = "worse" if after.verdict == "fail" else "better" if after.verdict == "pass" else "unknown"
    return structs.replace(row, direction=direction, difference=became)


def _times_of(results: Sequence[PastScenario], name: str) -> list[TimeInterval]:
    found = (objective for result in results for run in result.runs if not run.invalidated for objective in run.objectives)
    return [
        TimeInterval(objective.lo, objective.hi) for objective in found if objective.name == name and objective.lo is not None
    ]


def _median(times: Sequence[TimeInterval]) -> TimeInterval:
    upper = interval_median(times, upper=True)
    return TimeInterval(int(interval_median(times, upper=False)), None if upper == inf else int(upper))


def _middle(time: TimeInterval) -> float:
    return max(1.0, time.lo if time.hi is None else (time.lo + time.hi) / 2)


def _time_side(results: Sequence[PastScenario], name: str, times: Sequence[TimeInterval]) -> ComparisonSide | None:
    valid = [result for result in results if result.counts]
    by_result = [
        (result, [objective.verdict for run in result.runs for objective in run.objectives if objective.name == name])
        for result in valid or results
    ]
    verdicts = [result.objectives.get(name) or worst_verdict(own) for result, own in by_result if own]
    if not verdicts:
        return None
    slowest = max(times, key=lambda time: (time.hi is None, time.hi or time.lo), default=None)
    median = _median(times) if len(times) > 1 else None
    is_flaky = _worst(verdicts) == "pass" and any("fail" in own for _, own in by_result)
    return ComparisonSide(
        verdict=_worst(verdicts),
        lo=slowest.lo if slowest else None,
        hi=slowest.hi if slowest else None,
        summary=f"median {format_measured_time(median.lo, median.hi)} in {len(times)} runs" if median else "",
        note=INVALIDATED_NOTE if not valid else "flaky: a run failed" if is_flaky else "",
    )
