"""Which overrides accept a case's failures, and why the others are not used (rule 8)."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from meshkit_chaos.gate.decision.cases import Case
from meshkit_chaos.gate.decision.classification import Classified
from meshkit_chaos.gate.decision.limits import completed_cleanly, is_accepted, is_borderline, was_cut_short
from meshkit_chaos.gate.decision.uncleared_misses import UnclearedMiss, find_uncleared_misses
from meshkit_chaos.gate.model import OverrideUse
from meshkit_chaos.gate.overrides.model import Override, SignatureCheck
from meshkit_chaos.gate.overrides.validation import (
    OverrideRejection,
    check_results_accepted,
    describe_approver_proof,
    longest_compared_time,
)
from meshkit_chaos.history.model import PastRun, PastScenario

_OF_THE_BUILD: Final = ("counts", "weaker", "set-aside")
_UNUSED: Final = OverrideRejection("unused", "no result of the build depends on it")
_NOT_REQUIRED: Final = OverrideRejection(
    "not-required", "the build does not need an override for that scenario id and objective"
)


@dataclass(frozen=True, kw_only=True)
class Waivers:
    """The overrides of one case.

    ``accepting`` has, by objective, the one that accepts everything in ``measured``. ``valid`` are all that apply to the build.
    """

    measured: tuple[PastScenario, ...] = ()
    """All results of the build. A rerun or an invalidation needs no approval, so neither hides a time from an override."""
    results: tuple[PastScenario, ...] = ()
    """The failed, passed and borderline results, which lack nothing else once their objectives are accepted."""
    accepting: dict[str, Override] = field(default_factory=dict)
    valid: tuple[Override, ...] = ()
    refused: dict[str, OverrideRejection] = field(default_factory=dict)
    misses: tuple[UnclearedMiss, ...] = ()
    """The excused misses that no pass has cleared (rule 4)."""

    @property
    def limits(self) -> dict[str, int | None]:
        """The accepted time in ns by objective, or None where any failure is accepted."""
        return {name: one.accept.within.ns if one.accept.within else None for name, one in self.accepting.items()}

    def unaccepted(self, result: PastScenario, *verdicts: str) -> list[str]:
        """Return the objectives that have one of these verdicts in a result, and that no override accepts."""
        accepted = self.accepting if result in self.results else {}
        found = (name for name, verdict in result.objectives.items() if verdict in verdicts and name not in accepted)
        return [name for name in found if not was_cut_short(result, name)]

    def accepts_run(self, run: PastRun) -> bool:
        """Return whether a run completed, and each of its objectives passed or is accepted."""
        counted = [one for one in run.objectives if not one.informational]
        accepted = (
            is_accepted(one, self.limits) and (one.verdict == "fail" or one.hi is not None)
            for one in counted
            if one.verdict != "pass"
        )
        return completed_cleanly(run) and bool(counted) and run.verdict != "invalid" and all(accepted)


def find_waivers(case: Case, entries: Iterable[Override]) -> Waivers:
    """Try the overrides that are valid for the build on a case."""
    measured = tuple(one.result for one in case.results if one.is_failure or one.standing in _OF_THE_BUILD)
    results = tuple(
        one.result
        for one in case.results
        if one.is_failure or (one.standing == "counts" and (one.result.verdict == "pass" or is_borderline(one.result)))
    )
    valid = tuple(one for one in entries if one.scenario in case.ids)
    accepting: dict[str, Override] = {}
    refused = {}
    for entry in valid:
        why = check_results_accepted(entry, measured, repeated=_find_repeated_runs(case.own, measured))
        if why is None and all(one.objectives.get(entry.objective, "pass") == "pass" for one in results):
            why = _UNUSED
        if why and why.code == "unused" and case.requirement.regression:
            why = _check_slowdown(entry, measured) or why
        if why is None:
            accepting.setdefault(entry.objective, entry)
        refused[entry.id] = why or _UNUSED
    misses = tuple(_find_misses(case))
    return Waivers(measured=measured, results=results, accepting=accepting, valid=valid, refused=refused, misses=misses)


def _check_slowdown(entry: Override, results: Iterable[PastScenario]) -> OverrideRejection | None:
    """Reject an override for a slowdown if a passing run took longer than the override accepts."""
    longest = longest_compared_time(results, entry.objective)
    if entry.accept.within is None or longest is None or longest <= entry.accept.within.ns:
        return None
    return OverrideRejection("beyond", f"it accepts {entry.accept}, but a run that passed may have taken longer")


def _find_misses(case: Case) -> Iterable[UnclearedMiss]:
    """Only a pass in the same place and file clears a miss. Invalidating a run does not, because that needs no approval."""
    groups: dict[object, list[Classified]] = {}
    for one in case.results:
        if one.standing in _OF_THE_BUILD:
            groups.setdefault((one.place, one.defined and one.defined.file), []).append(one)
    for group in groups.values():
        weaker = {one.result.invocation for one in group if one.standing != "counts" or not one.result.counts}
        yield from find_uncleared_misses([one.result for one in group], weaker)


def _find_repeated_runs(own: Sequence[Classified], results: Iterable[PastScenario]) -> set[str]:
    """Return the ids of the interrupted runs after which the build ran the scenario again to completion."""
    decided = (one.result for one in own if one.result.verdict in ("pass", "fail"))
    latest = max((one.at for one in decided if one.runs and all(map(completed_cleanly, one.runs))), default=0)
    return {run.run for result in results for run in result.runs if result.at < latest}


def report_use(
    entry: Override,
    general: OverrideRejection | None,
    waivers: Iterable[Waivers],
    *,
    is_used: bool,
    checked: Mapping[str, SignatureCheck],
) -> OverrideUse:
    """Return the decision's entry for one override. ``general`` is why it is not valid for the build."""
    for_results = next((one.refused[entry.id] for one in waivers if entry.id in one.refused), _NOT_REQUIRED)
    why = None if is_used else general or for_results
    approvers = f"{entry.approver} and {entry.second_approver}" if entry.second_approver else entry.approver
    return OverrideUse(
        id=entry.id,
        scenario=entry.scenario,
        objective=entry.objective,
        refusal=why.code if why else "",
        sentence=why.sentence if why else f"accepts {entry.accept} ({entry.ticket}: {entry.reason})",
        identity="" if why else f"approved by {approvers}; {describe_approver_proof(entry, checked)}",
        digest=entry.digest,
    )
