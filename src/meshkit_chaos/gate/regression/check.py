"""The policy's ``regression`` check: a scenario that met its limits must be no worse than in earlier releases (rule 9)."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from msgspec import structs

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.gate.decision.cases import Case, Outcome, Rerun, Slot
from meshkit_chaos.gate.decision.evidence import place_of
from meshkit_chaos.gate.decision.limits import is_borderline, is_measured
from meshkit_chaos.gate.decision.voids import format_void_command
from meshkit_chaos.gate.decision.waivers import Waivers
from meshkit_chaos.gate.model import PASSING_CODES, Comparison
from meshkit_chaos.gate.overrides.model import Override
from meshkit_chaos.gate.overrides.validation import longest_compared_time
from meshkit_chaos.gate.policy.model import Regression
from meshkit_chaos.gate.regression.comparison import group_releases
from meshkit_chaos.gate.regression.grouped import ComparedBuild, ComparedObjective, compare_objective
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.views.injection_windows import filter_by_window
from meshkit_chaos.slo import Duration


def check_regression(case: Case, waivers: Waivers, passed: Outcome) -> Outcome:
    """Return the outcome of a case that passed, after the comparison with earlier releases if the requirement has one.

    An invalidation needs no approval, so the build must pass both without the invalidated passes and with them.
    """
    rules, every = case.build.policy.regression, [one.result for one in case.with_invalidated if one.result.runs]
    if not case.requirement.regression or rules is None or not case.own or not every:
        return passed
    unmeasured = (one for one in every if not is_borderline(one))
    if undecided := [one for one in unmeasured if waivers.unaccepted(one, "inconclusive", "invalid", "not-run")]:
        sentence = f"its result of {format_utc_minute(undecided[0].at)} neither passed nor failed, and a comparison uses all"
        return _ask_to_void(Outcome(code="inconclusive", rule=9, sentence=sentence, about=passed.about), undecided)
    outcome = _compare(case, waivers, passed, rules, every, case.baseline)
    if outcome.code not in PASSING_CODES or all(result.counts for result in (*every, *case.baseline)):
        return outcome
    own, earlier = [one.result for one in case.own if one.result.runs], [result for result in case.baseline if result.counts]
    return _compare(case, waivers, passed, rules, own, earlier) if own else outcome


def _compare(
    case: Case,
    waivers: Waivers,
    passed: Outcome,
    rules: Regression,
    own: Sequence[PastScenario],
    earlier: Sequence[PastScenario],
) -> Outcome:
    key = rules.baseline.releases_by
    own_release = case.build.subject.pairs.get(key) or next((one.subject[key] for one in own if key in one.subject), None)
    if any(one.name == own_release for one in group_releases(earlier, rules.baseline)):  # it must not displace an earlier one
        rules = structs.replace(rules, baseline=structs.replace(rules.baseline, releases=rules.baseline.releases + 1))
    places = {one.invocation: place_of(one, case.own[0].defined) for one in (*own, *earlier)}
    listed = (slot.place for slot in case.slots if slot.place.cluster or slot.place in case.build.required.places)
    ran_in = {place: frozenset(name for name, one in places.items() if place.contains(one)) for place in listed}
    build = ComparedBuild(own=own, places=ran_in, accepted=frozenset(waivers.accepting))
    found = {name: compare_objective(build, name, earlier, rules) for name in own[0].objectives}
    outcome = _apply_comparisons(passed, waivers, own, tuple(one for detail in found.values() for one in detail.comparisons))
    if outcome.code == "regression":
        return outcome
    if any(one.shortfalls for one in found.values()):
        return _check_window(case, earlier, rules) or _apply_shortfalls(outcome, case, rules, found)
    if pooled := dict.fromkeys(place for detail in found.values() for place in detail.pooled):
        note = f"compared only together with the others, because each has too few runs: {format_list(pooled)}"
        outcome = replace(outcome, notes=(*outcome.notes, note))
    return outcome


def _check_window(case: Case, earlier: Sequence[PastScenario], rules: Regression) -> Outcome | None:
    """Return an outcome if too few of the build's runs have the injection window of the earlier nightly runs."""
    nightly = (one for one in earlier if one.subject.get("trigger") == "nightly" and one.runs)
    window = next((one.runs[0].spread or 0 for one in nightly), 0)
    done = sum(len(one.runs) for one in filter_by_window((one.result for one in case.own), window))
    if not window or done >= case.requirement.runs or not group_releases(filter_by_window(earlier, window), rules.baseline):
        return None
    sentence = f"earlier releases ran with --spread {Duration(window)}, and only runs with that window can be compared"
    reruns = tuple(Rerun(slot, case.requirement.runs, window) for slot in case.slots)
    return Outcome(code="too-few-runs", rule=9, sentence=sentence, verdict="pass", about=case.own[0], reruns=reruns)


def _apply_comparisons(
    passed: Outcome, waivers: Waivers, own: Sequence[PastScenario], comparisons: tuple[Comparison, ...]
) -> Outcome:
    accepting = [(one, _find_accepting_override(waivers, one)) for one in comparisons if one.worse]
    if worse := [one for one, entry in accepting if entry is None]:
        first = min(worse, key=lambda one: one.p)
        sentence = f"{first.objective} is worse than in {first.release}: {first.sentence} (p = {first.p:.2g})"
        names = tuple(dict.fromkeys(one.objective for one in worse))
        outcome = replace(passed, code="regression", rule=9, sentence=sentence, comparisons=comparisons, acceptable=names)
        incomplete = [one for one in own if not all(map(is_measured, one.runs))]
        return _ask_to_void(replace(outcome, acceptable=()), incomplete) if incomplete else outcome
    used = tuple({entry.id: entry for _, entry in accepting if entry and entry not in passed.overrides}.values())
    if not used:
        return replace(passed, comparisons=comparisons)
    detail = "; ".join(f"{entry.objective} {entry.accept}, by {entry.approver}" for entry in used)
    sentence = f"slower than before, accepted by override: {detail}" + f"; also {passed.sentence}" * bool(passed.overrides)
    return replace(passed, code="waived", sentence=sentence, comparisons=comparisons, overrides=(*passed.overrides, *used))


def _find_accepting_override(waivers: Waivers, comparison: Comparison) -> Override | None:
    """An override that accepts every failed run also accepts their rate. Only an accepted time covers a slowdown."""
    entries = [one for one in waivers.valid if one.objective == comparison.objective]
    if comparison.kind == "time":
        longest = longest_compared_time(waivers.measured, comparison.objective)
        return next((one for one in entries if one.accept.within and longest and longest <= one.accept.within.ns), None)
    return next((one for one in entries if waivers.refused[one.id].code == "unused"), None)


def _ask_to_void(outcome: Outcome, results: Sequence[PastScenario]) -> Outcome:
    runs = (run.run for one in results for run in [run for run in one.runs if not is_measured(run)] or one.runs)
    remedy = "void the runs that neither passed nor failed, and merge the overrides file"
    return replace(outcome, remedy=remedy, commands=tuple(map(format_void_command, runs)))


def _apply_shortfalls(passed: Outcome, case: Case, rules: Regression, found: Mapping[str, ComparedObjective]) -> Outcome:
    """Block a scenario that has too few runs for a comparison, or only add a note, as ``until_baseline`` says."""
    names = [name for name, detail in found.items() if detail.shortfalls]
    shortfalls = found[names[0]].shortfalls
    why = f"there are too few runs to compare {format_list(names)} with earlier releases: {shortfalls[0].sentence}"
    if rules.until_baseline != "closed":
        return replace(passed, notes=(*passed.notes, f"{why}; only its own limits were checked"))
    outcome = replace(passed, code="no-baseline", rule=9, sentence=why)
    if not all(one.runs for one in shortfalls):
        remedy = (
            "merge `until_baseline: absolute-only` into the policy's `regression`, until an earlier release has enough runs"
        )
        return replace(outcome, remedy=f"{remedy} that are older than the baseline's `lag` ({rules.baseline.lag})")
    own = {one.result.invocation: one for one in case.with_invalidated}
    newest = ((own[one.results[0].invocation], one.runs) for one in shortfalls)
    return replace(
        outcome, reruns=tuple(Rerun(Slot(one.place, one.defined), runs, one.result.runs[0].spread or 0) for one, runs in newest)
    )
