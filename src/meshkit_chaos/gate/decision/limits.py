"""A result as it stands against what the policy and the protected branch require, instead of its own scenario's limits.

Each function returns a new result, and reads nothing but its arguments.
"""

from collections.abc import Collection, Iterator, Mapping

from msgspec import structs

from meshkit_chaos.base.formatting import format_duration
from meshkit_chaos.history.model import PastObjective, PastRun, PastScenario
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Objective
from meshkit_chaos.verdict.failure_causes import is_cause
from meshkit_chaos.verdict.model import VerdictName, worst_verdict


def completed_cleanly(run: PastRun) -> bool:
    """Return whether a run completed and left its environment clean."""
    return run.outcome == "completed" and run.environment == "clean"


def has_late_measurement(run: PastRun, objective: PastObjective | None) -> bool:
    """Return whether a completed run measured a time that exceeded the limit, or was too close to it to pass."""
    is_late = objective is not None and objective.verdict in ("fail", "inconclusive") and objective.hi is not None
    return is_late and completed_cleanly(run)


def is_borderline(result: PastScenario) -> bool:
    """Return whether a result is undecided only because its measured times are close to a limit, or were excused."""
    return any(run.verdict != "pass" for run in result.runs) and all(map(_has_all_times, result.runs))


def is_measured(run: PastRun) -> bool:
    """Return whether a run passed, failed or was borderline, so that a comparison of releases can use it."""
    return run.verdict == "fail" or _has_all_times(run)


def _has_all_times(run: PastRun) -> bool:
    """Return whether a run passed, or has a measured time for each objective that it did not pass."""
    late = [has_late_measurement(run, one) for one in run.objectives if not one.informational and one.verdict != "pass"]
    return run.verdict == "pass" or (bool(late) and all(late))


def was_cut_short(result: PastScenario, objective: str) -> bool:
    """Return whether an objective was passing, and is undecided only because another one ended the repeats."""
    if result.objectives.get(objective) != "inconclusive":
        return False
    verdicts = {one.verdict for run in result.runs for one in run.objectives if one.name == objective}
    if result.verdict == "fail":
        return "pass" in verdicts and "fail" not in verdicts
    return verdicts == {"pass"} and is_borderline(result)


def with_only_objectives(result: PastScenario, names: Collection[str]) -> PastScenario:
    """Return the result that a scenario would have had with only these objectives. A crash or another cause remains."""
    kept: dict[str, VerdictName] = {
        name: "pass" if was_cut_short(result, name) else verdict
        for name, verdict in result.objectives.items()
        if name in names or is_cause(name)
    }
    if not kept or kept == result.objectives:
        return result
    runs = tuple(_with_objectives(run, tuple(one for one in run.objectives if one.name in kept)) for run in result.runs)
    verdict = combine_verdicts(kept.values())
    others = ", ".join(name for name, one in result.objectives.items() if name not in kept and one != "pass")
    sentence = f"{', '.join(kept)}: the result is {verdict}; not required: {others}" if others else result.sentence
    return structs.replace(result, objectives=kept, runs=runs, verdict=verdict, sentence=sentence)


def pair_objectives(required: Scenario, actual: Scenario) -> Iterator[tuple[Objective, Objective]]:
    """Pair each required objective with its version in ``actual``: by id, or by what it measures if it was renamed."""
    required_ids, actual_ids = ({one.id for one in scenario.objectives} for scenario in (required, actual))
    for wanted in required.objectives:
        for used in actual.objectives:
            is_alike = (wanted.form, wanted.indicator, wanted.after) == (used.form, used.indicator, used.after)
            if wanted.id == used.id or (is_alike and wanted.id not in actual_ids and used.id not in required_ids):
                yield wanted, used


def with_lower_limits(result: PastScenario, limits: Mapping[str, int]) -> PastScenario:
    """Return a result whose measured times are judged against lower limits, in ns by objective."""

    def lower(one: PastObjective) -> PastObjective:
        limit = limits.get(one.name)
        if limit is None or one.verdict != "pass" or one.lo is None or (one.hi is not None and one.hi <= limit):
            return one
        sentence = f"{one.sentence}, but the required limit is {format_duration(limit)}"
        return structs.replace(one, verdict="fail" if one.lo > limit else "inconclusive", limit=limit, sentence=sentence)

    runs = tuple(_with_objectives(run, tuple(map(lower, run.objectives))) for run in result.runs)
    changed = (new for run, old in zip(runs, result.runs, strict=True) for new in run.objectives if new not in old.objectives)
    # The tolerance of `repeats` decides afterwards whether these runs fail the scenario.
    undecided: dict[str, VerdictName] = {
        one.name: "inconclusive" for one in changed if result.objectives.get(one.name) == "pass"
    }
    verdict = "inconclusive" if undecided and result.verdict == "pass" else result.verdict
    return structs.replace(result, runs=runs, objectives=result.objectives | undecided, verdict=verdict)


def with_tolerance(result: PastScenario, fail_at: int) -> PastScenario:
    """Return a result as a failure if ``fail_at`` of its runs failed, whatever its own ``repeats`` tolerated."""
    failed = [run for run in result.runs if run.verdict == "fail"]
    if len(failed) < fail_at:
        return result
    objectives = (one for run in failed for one in run.objectives if not one.informational)
    missed = {one.name: one.verdict for one in objectives if one.verdict == "fail"}
    sentence = result.sentence if result.verdict == "fail" else f"{len(failed)} of {len(result.runs)} runs failed"
    return structs.replace(result, verdict="fail", flaky=False, sentence=sentence, objectives=result.objectives | missed)


def hold_to_limits(result: PastScenario, limits: Mapping[str, int]) -> PastScenario:
    """Return a result of any build as a failure if one of its runs is over these lower limits."""
    lowered = with_lower_limits(result, limits)
    return result if lowered == result else with_tolerance(lowered, 1)


def find_lowered_limits(stored: PastScenario, judged: PastScenario) -> dict[str, int]:
    """Return the limits, in ns by objective, that a result missed only when it was judged again."""
    own = {(one.name, one.limit) for run in stored.runs for one in run.objectives}
    return {
        one.name: one.limit for run in judged.runs for one in run.objectives if one.limit and (one.name, one.limit) not in own
    }


def without_misleading_times(result: PastScenario) -> PastScenario:
    """Drop the times of objectives that would have failed however fast they were, so that no limit or override excuses them."""

    def correct(one: PastObjective, run: PastRun) -> PastObjective:
        cause = run.details.cause if run.details and run.details.checks == "fail" else ""
        if one.verdict != "fail" or one.hi is None or not (cause or (one.limit is not None and one.hi <= one.limit)):
            return one
        return structs.replace(one, hi=None, sentence=one.sentence if cause in one.sentence else f"{one.sentence}; and {cause}")

    runs = (structs.replace(run, objectives=tuple(correct(one, run) for one in run.objectives)) for run in result.runs)
    return structs.replace(result, runs=tuple(runs))


def is_within(result: PastScenario, limits: Mapping[str, int | None]) -> bool:
    """Return whether every miss of a failed result is within these limits. A limit of None accepts any failure."""
    missed = [one for run in result.runs for one in run.objectives if one.verdict == "fail" and not one.informational]
    return bool(missed) and all(is_accepted(one, limits) for one in missed)


def is_accepted(objective: PastObjective, limits: Mapping[str, int | None]) -> bool:
    """Return whether one objective's time is within its entry in ``limits``."""
    limit = limits.get(objective.name, -1)
    return limit is None or (objective.hi is not None and objective.hi <= limit)


def _with_objectives(run: PastRun, objectives: tuple[PastObjective, ...]) -> PastRun:
    verdicts = [one.verdict for one in objectives if not one.informational]
    if objectives == run.objectives or not verdicts:
        return run
    return structs.replace(run, objectives=objectives, verdict=combine_verdicts(verdicts))


def combine_verdicts(verdicts: Collection[VerdictName]) -> VerdictName:
    return "fail" if "fail" in verdicts else worst_verdict(verdicts)
