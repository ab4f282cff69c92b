"""A trial is one run of one commit, cut down to what a search or a comparison needs of it. Pure."""

from __future__ import annotations

from typing import Final, Literal

from msgspec import Struct, structs

from meshkit_chaos.judge.repeats import objective_verdicts
from meshkit_chaos.judge.verdict import Measurement, Verdict, VerdictName

TrialPurpose = Literal["reproduce", "search", "confirm", "second step", "compare"]
_NARROW: Final = 1 / 3
"""An interval that is wider than this share of the limit has gaps in its samples, and may hide a failure."""


class StrikeAim(Struct, frozen=True, kw_only=True):
    """What makes a run strike as another one did: its seed, and the moment in ns after the baseline."""

    seed: int
    moment: int = 0


class ObjectiveResult(Struct, frozen=True, kw_only=True):
    """Whether an objective was missed, and its time in ns. ``hi`` None: more than ``lo``; both None: not timed."""

    failed: bool
    lo: int | None = None
    hi: int | None = None
    limit: int | None = None

    @property
    def verdict(self) -> VerdictName:
        if self.failed:
            return "fail"
        return "inconclusive" if self.hi and self.limit and self.hi > self.limit else "pass"


class CommitTrial(Struct, frozen=True, kw_only=True):
    """``results`` has only the objectives that the run decided; ``problem`` says why others are missing."""

    id: str
    commit: str
    aim: StrikeAim
    purpose: TrialPurpose
    results: dict[str, ObjectiveResult]
    machine: str = ""
    seconds: float = 0.0
    problem: str = ""


def results_of(verdict: Verdict) -> dict[str, ObjectiveResult]:
    """A run without a verdict is evidence neither for a commit nor against it, unless its time was just too close to call."""
    judged = [finding for finding in verdict.findings if not finding.informational]
    sound = all(finding.verdict == "pass" for finding in judged if finding.about != "objective")
    times = {finding.id: finding.measured for finding in judged if finding.about == "objective"}
    return {
        name: _result(times[name], failed=said == "fail")
        for name, said in objective_verdicts(verdict).items()
        if said in ("pass", "fail") or (sound and said == "inconclusive" and _at_the_limit(times[name]))
    }


def _at_the_limit(time: Measurement | None) -> bool:
    return time is not None and time.hi is not None and time.lo <= time.limit < time.hi <= time.lo + time.limit * _NARROW


def _result(time: Measurement | None, *, failed: bool) -> ObjectiveResult:
    return ObjectiveResult(failed=failed, lo=time.lo, hi=time.hi, limit=time.limit) if time else ObjectiveResult(failed=failed)


def problem_of(verdict: Verdict) -> str:
    """Why a run left something undecided. What went wrong around the objectives explains more than they do."""
    undecided = [one for one in verdict.findings if one.verdict not in ("pass", "fail") and not one.informational]
    return min(undecided, key=lambda one: one.about == "objective").sentence if undecided else ""


def held_to(trial: CommitTrial, limit: int) -> CommitTrial:
    """The trial as if every time had had this limit, in ns."""
    results = {
        name: one if one.lo is None else structs.replace(one, failed=one.hi is None or one.lo > limit, limit=limit)
        for name, one in trial.results.items()
    }
    return structs.replace(trial, results=results)
