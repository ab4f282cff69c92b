"""Single runs of a commit (trials), reduced to the data that a bisect search or a comparison needs."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final, Literal

from msgspec import Struct, structs

from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.verdict.failure_causes import checked_causes, find_failure_causes
from meshkit_chaos.verdict.model import Measurement, Verdict, VerdictName
from meshkit_chaos.verdict.repeats.scenario import objective_verdicts, verdict_of

TrialPurpose = Literal["reproduce", "search", "confirm", "second step", "compare"]
MAX_FAILED_STARTS: Final = 5
"""The number of runs after which a build that never started counts as broken."""
_MAX_INTERVAL_SHARE: Final = 1 / 3
"""An interval wider than this share of the limit has gaps in its samples, and may hide a failure."""


class InjectionPoint(Struct, frozen=True, kw_only=True):
    """The values that reproduce a run's fault injection: the random seed, and the delay before the first fault.

    ``moment`` is that delay, in nanoseconds after the baseline phase.
    """

    seed: int
    moment: int = 0


class ObjectiveResult(Struct, frozen=True, kw_only=True):
    """Whether an objective failed in one run, and its measured time in nanoseconds.

    ``hi`` is None if the time is only known to exceed ``lo``. Both are None if no time was measured.
    """

    failed: bool
    lo: int | None = None
    hi: int | None = None
    limit: int | None = None

    @property
    def verdict(self) -> VerdictName:
        """The objective's verdict, which is inconclusive if it did not fail but its upper bound exceeds the limit."""
        if self.failed:
            return "fail"
        return "inconclusive" if self.hi and self.limit and self.hi > self.limit else "pass"


class CommitTrial(Struct, frozen=True, kw_only=True):
    """The result of one scenario run against the build of one commit, in a bisect search or a comparison.

    ``aim`` holds the run's seed and injection time. ``results`` holds only the objectives that the run decided, and ``problem``
    explains why any others are missing. ``started`` is false if the build could not be deployed. ``cause`` describes a
    failure that belongs to no objective.
    """

    id: str
    commit: str
    aim: InjectionPoint
    purpose: TrialPurpose
    results: dict[str, ObjectiveResult]
    machine: str = ""
    seconds: float = 0.0
    problem: str = ""
    started: bool = True
    cause: str = ""


def extract_objective_results(verdict: Verdict) -> dict[str, ObjectiveResult]:
    """Return the results of the objectives and other causes that passed or failed in a run, by name.

    An inconclusive objective is not evidence for or against a commit. It is included only if the run was otherwise sound and
    its time was too close to the limit to decide.
    """
    findings = [finding for finding in verdict.findings if not finding.informational]
    assumptions_hold = all(finding.verdict == "pass" for finding in findings if finding.about != "objective")
    times = {finding.id: finding.measured for finding in findings if finding.about == "objective"}
    results = {
        name: _to_objective_result(times.get(name), failed=outcome == "fail")
        for name, outcome in objective_verdicts(verdict).items()
        if outcome in ("pass", "fail") or (assumptions_hold and outcome == "inconclusive" and _straddles_limit(times[name]))
    }
    absent = (name for name in checked_causes(verdict) if results and verdict_of(verdict, name) == "pass")
    return results | dict.fromkeys(absent, ObjectiveResult(failed=False))


def _straddles_limit(time: Measurement | None) -> bool:
    """Return whether a measured time is a narrow interval that contains the objective's limit, and so too close to call."""
    return (
        time is not None
        and time.hi is not None
        and time.lo <= time.limit < time.hi <= time.lo + time.limit * _MAX_INTERVAL_SHARE
    )


def _to_objective_result(time: Measurement | None, *, failed: bool) -> ObjectiveResult:
    """Reduce an objective's measured time and outcome in one run to the result that bisect and compare store."""
    return ObjectiveResult(failed=failed, lo=time.lo, hi=time.hi, limit=time.limit) if time else ObjectiveResult(failed=failed)


def explain_undecided(verdict: Verdict) -> str:
    """Return why an objective or check of a run neither passed nor failed, or an empty string if all were decided.

    Checks that are not about objectives take precedence, because they explain more.
    """
    undecided = [
        finding for finding in verdict.findings if finding.verdict not in ("pass", "fail") and not finding.informational
    ]
    return min(undecided, key=lambda finding: finding.about == "objective").sentence if undecided else ""


def explain_indirect_failure(verdict: Verdict) -> str:
    """Return the description of a failure that belongs to no objective, such as a crash, or an empty string."""
    return next((finding.sentence for finding in find_failure_causes(verdict).values()), "")


def describe_indirect_failures(trials: Sequence[CommitTrial], *, subject: str) -> Iterator[str]:
    """Yield a note with the most common cause, if any of these runs failed for a reason other than an objective."""
    if causes := [trial.cause for trial in trials if trial.cause]:
        runs = f"{len(causes)} of {format_count(len(trials), 'run')}"
        yield f"In {runs} of {subject}, something other than an objective failed, for example: {_most_common(causes)}"


def with_limit(trial: CommitTrial, limit: int) -> CommitTrial:
    """Return the result of a commit's run, evaluated again as if every timed objective had this limit in nanoseconds."""
    results = {
        name: result
        if result.lo is None
        else structs.replace(result, failed=result.hi is None or result.lo > limit, limit=limit)
        for name, result in trial.results.items()
    }
    return structs.replace(trial, results=results)


def never_starts(trials: Sequence[CommitTrial]) -> bool:
    """Return whether the runs of a build show that it cannot be deployed."""
    return len(trials) >= MAX_FAILED_STARTS and not any(trial.started for trial in trials)


def most_common_problem(trials: Sequence[CommitTrial]) -> str:
    """Return the most common reason why these runs have no verdict."""
    return _most_common([trial.problem for trial in trials]) if trials else ""


def _most_common(reasons: Sequence[str]) -> str:
    """Return the most common reason. Reasons that differ only in numbers and ids are equal."""
    kinds = [re.sub(r"\b\w*\d[\w.]*", "", reason) for reason in reasons]
    return reasons[kinds.index(Counter(kinds).most_common(1)[0][0])]
