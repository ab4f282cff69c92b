"""The policy's ``known_failures``: a result as it would be if those objectives could not fail (rule 9)."""

from collections.abc import Collection, Iterable

from msgspec import structs

from meshkit_chaos.gate.decision.limits import was_cut_short
from meshkit_chaos.gate.policy.model import KnownFailure
from meshkit_chaos.history.model import PastObjective, PastRun, PastScenario
from meshkit_chaos.verdict.model import VerdictName, worst_verdict


def without_known_failures(result: PastScenario, entries: Iterable[KnownFailure]) -> PastScenario:
    """Return the result that the scenario would have had if it had met the objectives that are known to fail.

    An objective also carries the verdict of the run's other checks, such as that no member died, and it keeps that part. If
    the index does not have those checks, the result stays as it is.
    """
    known = result.objectives.keys() & {entry.objective for entry in entries if is_within_bounds(result, entry)}
    if not known or not result.runs or any(run.details is None for run in result.runs):
        return result
    runs = tuple(_meet_objectives(run, known) for run in result.runs)
    objectives: dict[str, VerdictName] = {}
    for name, verdict in result.objectives.items():
        if name in known and verdict != "pass":
            seen = [one.verdict for run in runs for one in run.objectives if one.name == name]
            objectives[name] = "fail" if "fail" in seen else "pass" if "pass" in seen else worst_verdict(seen)
        else:
            objectives[name] = "pass" if was_cut_short(result, name) else verdict
    verdict = "fail" if "fail" in objectives.values() else worst_verdict(objectives.values())
    sentence = result.sentence
    if verdict != result.verdict:
        undecided = ", ".join(name for name in objectives if objectives[name] != "pass")
        sentence = f"{undecided}: the result is {verdict}" if undecided else "it passed, apart from known failures"
    flaky = verdict == "pass" and any(run.verdict == "fail" for run in runs)
    return structs.replace(result, verdict=verdict, sentence=sentence, flaky=flaky, objectives=objectives, runs=runs)


def is_within_bounds(result: PastScenario, entry: KnownFailure) -> bool:
    """Return whether each run that missed the objective has a time and a number of anomalies that the entry accepts."""
    for run in result.runs:
        for missed in (one for one in run.objectives if one.name == entry.objective and one.verdict != "pass"):
            anomalies = run.details.anomalies.get(missed.name, 0) if run.details else 0
            if entry.within is not None and (missed.hi is None or missed.hi > entry.within.ns):
                return False
            if entry.anomalies is not None and not 0 < anomalies <= entry.anomalies:
                return False
    return True


def _meet_objectives(run: PastRun, names: Collection[str]) -> PastRun:
    """Give these objectives the verdict of the run's other checks, and no time that a limit or a baseline could reject."""
    details = run.details
    assert details is not None

    def meet(objective: PastObjective) -> PastObjective:
        sentence = details.cause or objective.sentence
        return PastObjective(name=objective.name, verdict=details.checks, sentence=sentence, indicator=objective.indicator)

    objectives = tuple(meet(one) if one.name in names else one for one in run.objectives)
    verdicts = [one.verdict for one in objectives if not one.informational]
    verdict = worst_verdict(verdicts) if verdicts else run.verdict
    excused = tuple(name for name in details.excused if name not in names)
    return structs.replace(run, objectives=objectives, verdict=verdict, details=structs.replace(details, excused=excused))
