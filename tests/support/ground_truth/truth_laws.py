"""Compare the verdicts of a finished run with the oracle, whether the run was virtual or real."""

import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any

from tests.support.ground_truth.truth_cases import Case
from tests.support.ground_truth.truth_oracle import (
    Expected,
    Injection,
    Span,
    Truth,
    expected,
    merged,
    missed_by,
    must_fail,
    needed_revert,
)

LEAST_DECIDED = 0.99


@dataclass(frozen=True, kw_only=True)
class Result:
    """The verdict of a run, as in ``verdict.json``, and what really happened."""

    case: Case
    verdict: Mapping[str, Any]
    truth: Truth | None

    @property
    def expectations(self) -> dict[str, Expected]:
        objectives = self.case.objectives
        return {one["id"]: expected(one, objectives, self.truth) if self.truth else Expected(None) for one in objectives}

    def finding(self, name: str) -> Mapping[str, Any]:
        return next((one for one in self.verdict["findings"] if one["id"] == name), {"verdict": "missing", "sentence": ""})


def truth_of(
    case: Case, *, outages: Iterable[Span], injections: Sequence[Injection], journal: Sequence[Mapping[str, Any]], slack: float
) -> Truth | None:
    """Return the ground truth of a run, or None if it was aborted.

    The journal supplies only the times of the phases, which the engine defines.
    """
    entered = [(line["t"] / 1e9, line["event"]["phase"]) for line in journal if line["event"]["kind"] == "phase.entered"]
    if journal[-1]["event"].get("outcome") != "completed":
        return None
    phases: dict[str, Sequence[Span]] = {}
    for (start, phase), (end, _) in pairwise([*entered, (journal[-1]["t"] / 1e9, "")]):
        phases[phase] = merged([*(() if phase == "baseline" else phases.get(phase, ())), (start, end)])
    held = merged((one.at, one.undo) for one in injections)
    if any(step.get("fault") == "rolling-restart" for step in case.steps):  # one fault, from the first member to the last
        held = ((injections[0].at, injections[-1].undo),)
        phases["inject"] = merged([*phases["inject"], *held])
    waits = merged(_from_completion(span, phases.get("inject", ()), injections) for span in phases.get("hold", ()))
    in_force = merged((max(start, since), min(end, until)) for start, end in waits for since, until in held)
    lasting = [(one.complete if one.complete < math.inf else one.at + slack, one.undo) for one in injections if not one.restart]
    acting = [*phases.get("inject", ()), *phases.get("revert", ())]  # a hold goes on while another fault is injected or undone
    in_force = merged([*in_force, *((max(start, since), min(end, until)) for start, end in acting for since, until in lasting)])
    phases["hold"] = [span for span in in_force if span[1] - span[0] > slack] or waits
    return Truth(
        outages=merged(outages),
        injections=tuple(injections),
        phases=phases,
        watched_until=max(start for start, phase in entered if phase == "verify"),
        ended=max((start for start, phase in entered if phase == "teardown"), default=journal[-1]["t"] / 1e9),
        interval=case.interval,
        period=case.period,
        slack=slack,
        injecting=case.stop_time,
        counter=case.counter,
        page_age=case.cache.declared,
    )


def _from_completion(hold: Span, injecting: Sequence[Span], injections: Sequence[Injection]) -> Span:
    """A hold begins when the injections before it are complete, even if a stalled runner notices that only later."""
    before = [one.complete for start, end in injecting if end == hold[0] for one in injections if start <= one.at <= end]
    return min(hold[0], max(before, default=hold[0])), hold[1]


@dataclass
class Tally:
    """Counts of checked runs. ``wrong`` lists wrong verdicts, and ``undecided`` lists clear cases without a verdict."""

    counts: Counter[str] = field(default_factory=Counter)
    wrong: list[str] = field(default_factory=list)
    undecided: list[str] = field(default_factory=list)

    @property
    def decided(self) -> float:
        """The share of clear runs without tool failures that got a verdict."""
        return 1 - len(self.undecided) / max(1, self.counts["clear"])

    def add(self, result: Result) -> None:
        """Check that no verdict of an objective or of the run is wrong, and that a clear case is decided."""
        case, verdict, expectations = result.case, result.verdict["verdict"], result.expectations
        truths = [one.passes for one in expectations.values()]
        self.counts.update(["runs", f"verdict {verdict}", *["in scope"] * (None not in truths)])
        for name, expectation in expectations.items():
            found = result.finding(name)
            if (found["verdict"], expectation.passes) in {("pass", False), ("fail", True)}:
                self.wrong.append(f"seed {case.seed}: false {found['verdict']} of {name}: {found['sentence']}")
        for objective in case.objectives if case.troubles and result.truth else ():
            if must_fail(objective, case.objectives, result.truth, case.trouble_time):
                self.counts["missed by more than the trouble"] += 1
                if (found := result.finding(objective["id"]))["verdict"] != "fail":
                    self.wrong.append(f"seed {case.seed}: {objective['id']} had to fail: {found['sentence']}")
        for objective in case.objectives if result.truth and not case.troubles and not case.counter else ():
            if result.finding(objective["id"])["verdict"] == "pass" and needed_revert(objective, case.objectives, result.truth):
                self.wrong.append(f"seed {case.seed}: {objective['id']} passed although its outage lasted until the revert")
        failed = [name for name in (*expectations, "verify-ok") if result.finding(name)["verdict"] == "fail"]
        if verdict == "fail" and not failed:
            self.wrong.append(f"seed {case.seed}: the run failed although no objective did")
        if "verify-ok" in failed and result.truth and all(end < result.truth.watched_until for _, end in result.truth.outages):
            self.wrong.append(f"seed {case.seed}: the verification failed although the system had recovered")
        if not case.troubles and all(one.clear for one in expectations.values()):
            self.counts["clear"] += 1
            if verdict not in {"pass", "fail"}:
                reasons = [one["sentence"] for one in result.verdict["findings"] if one["verdict"] == verdict]
                self.undecided.append(f"seed {case.seed}: {verdict}: {reasons[0]}")

    def add_improved(self, passed: Result, improved: Result) -> None:
        """Check that an improved system does not fail, if both runs can be sampled and their faults came at the same times."""
        if passed.truth is None or improved.truth is None or passed.truth.injections != improved.truth.injections:
            return
        if any(one.passes is None for result in (passed, improved) for one in result.expectations.values()):
            return
        self.counts["improved"] += 1
        if improved.verdict["verdict"] == "fail":
            self.wrong.append(f"seed {passed.case.seed}: a system that is never worse fails")

    def add_cancelled(self, cancelled: Result, planned: Result) -> None:
        """A cancelled run never passes. It fails only if the run as planned, to its end, truly fails, and does
        fail if the miss was certain by then.
        """
        if cancelled.verdict["outcome"] != "aborted":
            return
        self.counts["cancelled"] += 1
        if cancelled.verdict["verdict"] == "pass":
            self.wrong.append(f"seed {planned.case.seed}: a cancelled run passes")
        for name, expectation in planned.expectations.items():
            if expectation.passes and (found := cancelled.finding(name))["verdict"] == "fail":
                self.wrong.append(f"seed {planned.case.seed}: false fail of {name} in a cancelled run: {found['sentence']}")
        case, truth = planned.case, planned.truth
        if truth is None or case.troubles or ("hold" not in case.steps[0] and len(truth.injections) == 1):
            return
        ended = truth.injections[0].at + cancelled.case.troubles[0].delay
        for objective in (one for one in case.objectives if missed_by(one, case.objectives, truth, ended)):
            self.counts["missed before the end"] += 1
            if (found := cancelled.finding(objective["id"]))["verdict"] != "fail":
                self.wrong.append(f"seed {case.seed}: cancelling hid the miss of {objective['id']}: {found['sentence']}")

    def __str__(self) -> str:
        counts = ", ".join(f"{name}: {count}" for name, count in sorted(self.counts.items()))
        return "\n".join([*self.wrong, *self.undecided, f"{counts}, wrong: {len(self.wrong)}, decided: {self.decided:.2%}"])
