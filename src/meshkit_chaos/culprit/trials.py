"""A trial is one run of one commit, cut down to what a search or a comparison needs of it. Pure."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct, structs

from meshkit_chaos.judge.repeats import objective_verdicts
from meshkit_chaos.judge.verdict import Verdict

TrialPurpose = Literal["reproduce", "search", "confirm", "second step", "compare"]


class StrikeAim(Struct, frozen=True, kw_only=True):
    """What makes a run strike as another one did: its seed, and the moment in ns after the baseline."""

    seed: int
    moment: int = 0


class ObjectiveResult(Struct, frozen=True, kw_only=True):
    """An objective that was met or missed, with its time in ns. ``hi`` None: more than ``lo``; both None: not timed."""

    failed: bool
    lo: int | None = None
    hi: int | None = None
    limit: int | None = None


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
    """A run that is invalid or inconclusive is evidence neither for a commit nor against it."""
    times = {finding.id: finding.measured for finding in verdict.findings if finding.about == "objective"}
    return {
        name: ObjectiveResult(failed=said == "fail")
        if (time := times[name]) is None
        else ObjectiveResult(failed=said == "fail", lo=time.lo, hi=time.hi, limit=time.limit)
        for name, said in objective_verdicts(verdict).items()
        if said in ("pass", "fail")
    }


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
