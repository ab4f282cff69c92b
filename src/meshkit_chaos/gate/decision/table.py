"""Step 2 of a decision: the table that decides one case. The first line that applies is the outcome.

| Situation                                        | Rule | Exit code |
|--------------------------------------------------|------|-----------|
| A failure that no override accepts               | 5    | 1         |
| A slot without a fresh pass, or an excused miss  | 3, 4 | 2         |
| Recent failures of earlier builds                | 6, 9 | 1         |
| A regression, or too few runs to detect one      | 9    | 1, 2      |
| Otherwise                                        |      | 0         |
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.errors import BUILD_FAILED
from meshkit_chaos.base.formatting import format_count, format_list
from meshkit_chaos.gate.decision.announcements import check_announcements
from meshkit_chaos.gate.decision.cases import Case, Outcome, Rerun, Slot
from meshkit_chaos.gate.decision.classification import Classified
from meshkit_chaos.gate.decision.limits import completed_cleanly, is_borderline
from meshkit_chaos.gate.decision.recent_failures import REQUIRED_PASSES, RecentFailures
from meshkit_chaos.gate.decision.voids import format_void_command
from meshkit_chaos.gate.decision.waivers import Waivers
from meshkit_chaos.gate.model import ItemCode
from meshkit_chaos.gate.policy.nightly import CLOCK_TOLERANCE
from meshkit_chaos.gate.regression.check import check_regression
from meshkit_chaos.gate.regression.comparison import find_objective
from meshkit_chaos.history.model import PastRun, PastScenario
from meshkit_chaos.history.views.clusters import prefix_with_cluster
from meshkit_chaos.scenario.lint.queries import only_checks_open_ports
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.probe import CONNECT_ONLY_HINT
from meshkit_chaos.verdict.model import worst_verdict

_NOT_PASSED: Final = ("fail", "inconclusive", "invalid", "not-run")
_INTERRUPTIONS: Final = {"aborted": " (it was aborted)", "crashed": " (its runner crashed or was killed)"}
_UNCOUNTED_CODES: Final[dict[str, ItemCode]] = {
    "weaker": "no-objective",
    "unproven": "other-subject",
    "dismissed": "other-subject",
    "other-build": "other-subject",
    "other-class": "other-class",
}
"""The code for a slot whose only results do not count. The first entry that one of them has explains the most."""


def decide_case(case: Case, waivers: Waivers, recent: RecentFailures, *, may_be_stale: bool) -> Outcome:
    """Decide one case. Results do not go stale while an override accepts one of the build's failures (rule 8)."""
    lacking = [found for slot in case.slots if (found := _check_slot(case, slot, waivers, may_be_stale=may_be_stale))]
    return (
        _check_failures(case, waivers, lacking)
        or _join(case, lacking, recent.series)
        or recent.check()
        or check_regression(case, waivers, _describe_pass(case, waivers, recent))
    )


def _check_failures(case: Case, waivers: Waivers, lacking: Sequence[Outcome]) -> Outcome | None:
    failures = [one for one in case.results if one.is_failure]
    blocking = [
        one for one in failures if waivers.unaccepted(one.result, "fail") or "fail" not in one.result.objectives.values()
    ]
    if not blocking:
        return None
    first = blocking[0]
    why = f"{first.why}: " if first.why and not first.eased else ""
    why = f"under the id {first.result.scenario}, {why}" if first.result.scenario != case.scenario else why
    sentence = prefix_with_cluster(
        first.result, why + _describe_failure(first.result, waivers.unaccepted(first.result, "fail"))
    )
    if elsewhere := sorted({str(one.place) for one in blocking if one.place != first.place} - {""}):
        sentence += f"; it also failed in {format_list(elsewhere)}"
    # An override must know every time that it has to accept, so the missing runs come first.
    unmeasured = (one for one in lacking if one.code != "stale" and not one.acceptable and not _is_about_failure(one))
    reruns = [rerun for one in unmeasured for rerun in one.reruns]
    complete = [one.result.at for one in case.own if one.result.verdict in ("pass", "fail") and _is_complete(one.result)]
    interrupted = (one for one in blocking if not _is_complete(one.result) and one.result.at >= max(complete, default=0))
    reruns += [Rerun(Slot(one.place, one.defined)) for one in interrupted][: not reruns]
    names = dict.fromkeys(name for one in blocking for name in waivers.unaccepted(one.result, "fail"))
    return Outcome(
        code="failed", rule=5, sentence=sentence, verdict="fail", about=first, reruns=tuple(reruns), acceptable=tuple(names)
    )


def _is_about_failure(outcome: Outcome) -> bool:
    return outcome.rule == 4 and outcome.about is not None and outcome.about.result.verdict == "fail"


def _check_slot(case: Case, slot: Slot, waivers: Waivers, *, may_be_stale: bool) -> Outcome | None:
    """Return why a slot has no sufficient pass."""
    own, needed = case.within(slot), max(case.requirement.runs, slot.defined.planned_runs if slot.defined else 1)
    if _only_checks_open_ports(case, slot, own):
        sentence = "it only checks whether a port is open, which a service that fails every request also passes"
        where = f"in {slot.defined.file}, " if slot.defined else ""
        remedy = f"{where}{CONNECT_ONLY_HINT}; then merge that change, and test the new build"
        found: Outcome | None = Outcome(code="no-objective", rule=3, sentence=sentence, remedy=remedy)
    elif not own:
        found = _explain_missing(case, slot)
    else:
        found = _check_clock(case, slot) or _check_misses(case, slot, waivers) or check_announcements(case, slot)
        found = found or _check_newest(own[0], waivers)
        found = found or _check_age_and_count(case, slot, waivers, needed, may_be_stale=may_be_stale)
    if found is None:
        return None
    reruns = found.reruns or (() if found.remedy else (Rerun(slot, needed),))
    return replace(found, sentence=f"{slot}: {found.sentence}" if str(slot) else found.sentence, reruns=reruns)


def _only_checks_open_ports(case: Case, slot: Slot, own: Sequence[Classified]) -> bool:
    """Judge the scenario that ran last, or else the one that would run."""
    scenario = slot.defined.scenario if slot.defined else None
    records = {one.stored.invocation: one.record for one in case.candidates}
    if own and own[0].result.runs and (record := records[own[0].result.invocation]):
        scenario = record.scenarios.get(own[0].result.scenario, scenario)
    return scenario is not None and only_checks_open_ports(scenario, case.requirement.objectives)


def _explain_missing(case: Case, slot: Slot) -> Outcome:
    uncounted = [one for one in case.results if slot.contains(one)]
    uncounted = [one for one in uncounted[:1] if one.remedy] or uncounted  # then another run would not count either
    for standing, code in _UNCOUNTED_CODES.items():
        if found := next((one for one in uncounted if one.standing == standing), None):
            rule = 1 if standing == "other-build" else 3
            return Outcome(code=code, rule=rule, sentence=found.why, about=found, remedy=found.remedy)
    own = {one.result.invocation for one in case.results if one.standing != "carried"}
    if str(slot) or not (last := next((one for one in case.trail if one.invocation not in own), None)):
        where = f"it is defined in {slot.defined.file}, but " if slot.defined and slot.defined.commit and not str(slot) else ""
        what = "valid result" if any(one.standing == "set-aside" for one in uncounted) else "result"
        return Outcome(code="missing", rule=3, sentence=f"{where}the history has no {what} for this build")
    labels = ", ".join(f"{key}={value}" for key, value in last.subject.items()) or "another build"
    return Outcome(
        code="other-subject", rule=3, sentence=f"the newest result is for {labels}, from {format_utc_minute(last.at)}"
    )


def _check_clock(case: Case, slot: Slot) -> Outcome | None:
    """A result from the future would stay the newest one, however often the scenario runs."""
    newest = next(filter(slot.contains, case.with_invalidated))
    if (result := newest.result).at <= case.build.now + CLOCK_TOLERANCE.ns:
        return None
    return Outcome(
        code="stale",
        rule=3,
        sentence=f"its result is dated {format_utc_minute(result.at)}, which is in the future",
        about=newest,
        remedy="correct the clock here or on the machine that ran it; then run it again, void this result, and merge that",
        commands=(format_void_command(result.invocation),),
    )


def _check_misses(case: Case, slot: Slot, waivers: Waivers) -> Outcome | None:
    """An excused miss blocks wherever it happened, so it is reported with the slot that has it, or else with the first."""
    found = {one.result.invocation: one for one in case.results}
    for miss in waivers.misses:
        about = found[miss.result.invocation]
        holder = next((one for one in case.slots if one.contains(about)), case.slots[0])
        if holder != slot or (miss.objective in waivers.accepting and miss.result in waivers.results):
            continue
        seen, offset = find_objective(miss.run, miss.objective), miss.run.moment or 0
        sentence = f"{miss.objective} has an excused miss" + f" at the injection offset {Duration(offset)}" * bool(offset)
        sentence += f": {seen.sentence}" if seen and seen.sentence else ""
        sentence += f"; it needs one pass at the same offset on a quiet machine, or {miss.busy_passes} on a busy one"
        has_fault = bool(miss.run.faults) or miss.run.moment is not None
        rerun = Rerun(Slot(about.place, about.defined), miss.busy_passes, miss.run.spread or 0, offset if has_fault else None)
        acceptable = (miss.objective,) if miss.result in waivers.results else ()
        return Outcome(
            code="inconclusive",
            rule=4,
            sentence=sentence,
            verdict="inconclusive",
            about=about,
            reruns=(rerun,),
            acceptable=acceptable,
        )
    return None


def _check_newest(newest: Classified, waivers: Waivers) -> Outcome | None:
    """The newest result must be a pass, or be accepted."""
    result = newest.result
    if not result.runs:
        sentence = result.sentence or "it left no result"
        remedy = "fix the build, and test the commit that fixes it" if BUILD_FAILED in sentence else ""
        code: ItemCode = "not-run" if result.verdict == "not-run" else "missing"
        return Outcome(code=code, rule=4, sentence=sentence, verdict=result.verdict, about=newest, remedy=remedy)
    undecided = waivers.unaccepted(result, *_NOT_PASSED)
    is_explained = result.verdict == "pass" or any(verdict != "pass" for verdict in result.objectives.values())
    if result.objectives and not undecided and is_explained:
        if result.environment == "clean":
            return None
        sentence = f"the environment was left {result.environment}"
        return Outcome(code="inconclusive", rule=4, sentence=sentence, verdict="inconclusive", about=newest)
    verdict = worst_verdict([result.objectives[name] for name in undecided] or [result.verdict])
    verdict = "inconclusive" if verdict in ("pass", "fail") else verdict
    reasons = (_explain_verdict(run, name) for run in result.runs for name in undecided)
    why = next((f": {one}" for one in reasons if one and one not in result.sentence), "")
    sentence = (result.sentence or verdict) + _INTERRUPTIONS.get(result.runs[-1].outcome, "") + why
    acceptable = tuple(undecided) if is_borderline(result) else ()
    code = "invalid" if verdict == "invalid" else "not-run" if verdict == "not-run" else "inconclusive"
    return Outcome(code=code, rule=4, sentence=sentence, verdict=verdict, about=newest, acceptable=acceptable)


def _explain_verdict(run: PastRun, name: str) -> str:
    """Return why an objective did not pass in a run. Another check of the run may have lowered its verdict."""
    if (objective := find_objective(run, name)) is None or objective.verdict == "pass":
        return ""
    return run.details.cause if run.details and run.details.checks == objective.verdict else objective.sentence


def _check_age_and_count(case: Case, slot: Slot, waivers: Waivers, needed: int, *, may_be_stale: bool) -> Outcome | None:
    own, now, limit = case.within(slot), case.build.now, case.requirement.fresh
    newest = own[0].result
    fresh = [one.result for one in own if not may_be_stale or now - one.result.at <= limit.ns]
    if not fresh:
        sentence = f"its newest result is from {format_utc_minute(newest.at)}; at most {limit} ago is allowed"
        return Outcome(code="stale", rule=3, sentence=sentence, verdict=newest.verdict, about=own[0])
    counting = (one for one in fresh if one.counts and not waivers.unaccepted(one, *_NOT_PASSED))
    if (passed := sum(waivers.accepts_run(run) for one in counting for run in one.runs)) >= needed:
        return None
    sentence = f"{format_count(passed, 'run')} passed{' or were accepted' * bool(waivers.accepting)}; {needed} are required"
    reruns = (Rerun(slot, needed - passed),)
    return Outcome(code="too-few-runs", rule=3, sentence=sentence, verdict="pass", about=own[0], reruns=reruns)


def _is_complete(result: PastScenario) -> bool:
    return bool(result.runs) and all(map(completed_cleanly, result.runs))


def _join(case: Case, lacking: Sequence[Outcome], series: Sequence[Rerun]) -> Outcome | None:
    """Report the first slot without a pass, with all the runs that the case needs, so that one round opens the gate."""
    if not lacking:
        return None
    reruns = [one for outcome in lacking for one in outcome.reruns]
    reruns = [one for one in reruns if str(one.slot) or one.offset is not None] or reruns  # a run there is a run anywhere
    apart = [one for one in reruns if one.offset is not None or not any(one.slot.place.contains(s.slot.place) for s in series)]
    more = f"; {format_count(len(lacking) - 1, 'more place')} without a pass" if len(lacking) > 1 else ""
    more += f"; after an earlier build's failure, rule 6 also needs {REQUIRED_PASSES} passes in a row" * bool(series)
    listed = {slot.place.cluster for slot in case.slots} - {""}
    unlisted = sorted({one.place.cluster for one in case.own} - {"", *listed}) if listed else []
    more += f"; not required: {format_list(unlisted)}" if unlisted else ""
    return replace(lacking[0], sentence=lacking[0].sentence + more, reruns=(*apart, *series) if reruns else ())


def _describe_failure(result: PastScenario, objectives: Sequence[str]) -> str:
    """Describe the failed objectives of a result, quoting the slowest failed run."""
    for name in objectives:
        found = (find_objective(run, name) for run in result.runs)
        if failed := [one for one in found if one is not None and one.verdict == "fail" and one.sentence]:
            slowest = max(failed, key=lambda one: (one.hi is None, one.hi or one.lo or 0))
            others = [other for other in objectives if other != name]
            return f"{name}: {slowest.sentence}" + (f"; {', '.join(others)} also failed" if others else "")
    return result.sentence or "it failed"


def _describe_pass(case: Case, waivers: Waivers, recent: RecentFailures) -> Outcome:
    about = next(iter(case.own), None)
    used = (*waivers.accepting.values(), *recent.overrides)
    if used:
        accepted = "; ".join(dict.fromkeys(f"{one.objective} {one.accept}, by {one.approver}" for one in used))
        bad = [one for one in case.results if one.result in waivers.results and one.result.verdict != "pass"]
        about = next((one for one in (*(one for one in bad if one.is_failure), *bad)), about)
        verdict = about.result.verdict if about else "fail"
        return Outcome(
            code="waived", sentence=f"accepted by override: {accepted}", verdict=verdict, about=about, overrides=used
        )
    if about is None:  # its failure was in an objective or a class that is not required
        return Outcome(code="passed", sentence="it is no longer required", verdict="pass")
    clusters = len({slot.place.cluster for slot in case.slots})
    sentence = f"it passed in each of {clusters} clusters" if clusters > 1 else about.result.sentence or "it passed"
    notes = ("flaky: some of its runs failed, but few enough for its `repeats` setting",) * about.result.flaky
    return Outcome(code="passed", sentence=sentence, verdict="pass", about=about, notes=notes)
