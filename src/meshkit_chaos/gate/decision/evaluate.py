"""A gate decision in three steps: classify the results, decide each case, and derive the advice.

The rules are in ``docs/reference/gate-rules.md``. No step changes the input of another.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import Final

from msgspec import structs

from meshkit_chaos.base.formatting import format_count, format_list
from meshkit_chaos.gate.decision.advice import advise
from meshkit_chaos.gate.decision.cases import Case, Outcome, gather_cases
from meshkit_chaos.gate.decision.limits import hold_to_limits
from meshkit_chaos.gate.decision.notes import find_scenarios_with_known_failures, note_case, note_decision
from meshkit_chaos.gate.decision.policy_checks import check_policy, check_selection, policy_item
from meshkit_chaos.gate.decision.recent_failures import RecentFailures
from meshkit_chaos.gate.decision.table import decide_case
from meshkit_chaos.gate.decision.waivers import Waivers, find_waivers, report_use
from meshkit_chaos.gate.evidence.sources import Sources
from meshkit_chaos.gate.model import (
    BLOCKED,
    FAILURE_CODES,
    OPEN,
    PASSING_CODES,
    UNPROVEN,
    Decision,
    Item,
    ItemCode,
    Sighting,
    sighting_of,
)
from meshkit_chaos.gate.overrides.model import Overrides, SignatureCheck
from meshkit_chaos.gate.overrides.renewals import count_renewals_across_renames
from meshkit_chaos.gate.overrides.validation import check_override
from meshkit_chaos.gate.policy.required import Place
from meshkit_chaos.gate.policy.selection import in_required_class
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.timeline import find_last_good, find_streak, oldest_streak
from meshkit_chaos.verdict.failure_causes import is_cause

_PHRASES: Final[dict[ItemCode, str]] = {
    "failed": "failed",
    "regression": "is worse than earlier releases",
    "inconclusive": "is inconclusive",
    "invalid": "is invalid",
    "not-run": "did not run",
    "missing": "has no result",
    "stale": "has no recent result",
    "other-subject": "has no valid result for this build",
    "other-class": "has no result from the required environment class",
    "no-objective": "lacks an objective",
    "too-few-runs": "has too few runs",
    "no-baseline": "has no baseline",
}


def evaluate_gate(sources: Sources, overrides: Overrides, *, checked: Iterable[SignatureCheck] = ()) -> Decision:
    """Decide whether a build may be released. ``checked`` holds the results of verifying the overrides' signatures."""
    subject, signatures = sources.subject, {one.override: one for one in checked}
    file = count_renewals_across_renames(overrides, sources.other_ids, lambda *names: _find_successors(sources, *names))
    rejected = {one.id: check_override(one, file, subject, now=sources.now, checked=signatures) for one in file.entries}
    valid = [one for one in file.entries if rejected[one.id] is None]
    selections = [(one, [(case, find_waivers(case, valid)) for case in cases]) for one, cases in gather_cases(sources)]
    cases = [case for _, pairs in selections for case, _ in pairs]
    waivers = [found for _, pairs in selections for _, found in pairs]
    may_be_stale = not any(found.accepting for one, pairs in selections if one.mode == "blocking" for _, found in pairs)
    items: list[Item] = []
    for requirement, pairs in selections:
        items += check_selection(requirement, [case for case, _ in pairs], sources)
        items += (_evaluate_case(case, found, file, may_be_stale=may_be_stale) for case, found in pairs)
    items += check_policy(cases, sources)
    used = {name for item in items for name in item.overrides}
    exit_code, branch = _exit_code(items), next(iter(subject.branches), "")
    is_default = branch in sources.policy.default_branches
    never_failed = (one for one in cases if one.requirement.mode == "blocking" and not _has_ever_failed(one))
    return Decision(
        open=exit_code == OPEN,
        exit_code=exit_code,
        sentence=_summarise(items, find_scenarios_with_known_failures(sources)),
        at=sources.now,
        subject={key: value for key, value in subject.pairs.items() if not (subject.inferred and key == "commit")},
        digests={**subject.members, **{f"file-{number}": digest for number, digest in enumerate(subject.digests, 1)}},
        match=sources.policy.match,
        policy=sources.policy.path,
        policy_digest=sources.policy.digest,
        items=tuple(items),
        overrides=tuple(
            report_use(one, rejected[one.id], waivers, is_used=one.id in used, checked=signatures) for one in file.entries
        ),
        overrides_source=_describe_source(file),
        untested=tuple(dict.fromkeys(one.scenario for one in never_failed)),
        notes=tuple(dict.fromkeys(note_decision(cases, items, sources))),
        limits=str(sources.limits) if sources.policy_ref and sources.git else "",
        branch="" if is_default else branch,
        default_branch=branch if is_default else "",
        unmerged=sources.is_unmerged,
        committed=subject.committed,
        accepted=tuple(entry for entry in file.entries if entry.id in used),
    )


def close_decision(decision: Decision, sentence: str, remedy: str) -> Decision:
    """Close the gate because the history or the log may be incomplete (rule 1)."""
    items = (*decision.items, policy_item("missing", 1, sentence, remedy))
    return structs.replace(decision, open=False, exit_code=_exit_code(items), sentence=_summarise(items), items=items)


def _evaluate_case(case: Case, waivers: Waivers, file: Overrides, *, may_be_stale: bool) -> Item:
    recent = RecentFailures(case, waivers)
    outcome = decide_case(case, waivers, recent, may_be_stale=may_be_stale)
    is_passing = outcome.code in PASSING_CODES
    remedy, commands = ("", ()) if is_passing else advise(case, outcome, waivers, recent, file)
    first_bad, last_good = (None, None) if outcome.code == "passed" else _find_bounds(case, outcome)
    newest = next((one.result for one in case.own), None)
    is_simulated = any(one.result.simulated for one in case.own)
    titles = (*(one.result.title for one in case.results), *(one.scenario.title for one in case.classifier.variants))
    return Item(
        requirement=case.requirement.id,
        scenario=case.scenario,
        mode=case.requirement.mode,
        code=outcome.code,
        rule=outcome.rule,
        sentence=outcome.sentence + "; simulated" * is_simulated,
        remedy=remedy,
        commands=commands,
        title=next(iter(titles), ""),
        verdict=outcome.verdict,
        invocation=newest.invocation if newest else "",
        at=newest.at if newest else None,
        environment_class=newest.environment_class if newest else "",
        first_bad=first_bad,
        last_good=last_good,
        overrides=tuple(dict.fromkeys(one.id for one in (*waivers.accepting.values(), *outcome.overrides))),
        comparisons=outcome.comparisons,
        notes=tuple(dict.fromkeys((*outcome.notes, *note_case(case, outcome)))),
        simulated=is_simulated or (outcome.about is not None and outcome.about.result.simulated),
        evidence=outcome.about.result.invocation if outcome.about else "",
        lower_limits=outcome.about.lowered if outcome.about else {},
        eased=outcome.about.eased if outcome.about and not is_passing else (),
    )


def _find_bounds(case: Case, outcome: Outcome) -> tuple[Sighting | None, Sighting | None]:
    """Return the first bad and the last good result among this build and the earlier ones."""
    about, sources = outcome.about, case.sources
    if about is None:
        place = next((rerun.slot.place for rerun in outcome.reruns), Place())
        return None, sighting_of(find_last_good([one for one in _load_line(case, place, None) if sources.is_earlier(one)]))
    if about.result.verdict == "pass" or about.result.context.is_experiment:
        return None, None
    is_own_failure = outcome.verdict == "fail" and about.result.verdict == "fail"
    failures = (one for one in case.results if is_own_failure and one.is_failure and not one.result.context.is_experiment)
    in_clusters = {one.place.cluster: one for one in reversed(list(failures))} | {about.place.cluster: about}
    streaks = []
    for bad in in_clusters.values():
        # An earlier pass is good only if it meets the limits that this result misses.
        line = [hold_to_limits(one, bad.lowered) for one in _load_line(case, bad.place, bad.result)]
        streaks.append(find_streak(bad.result, line, sources.is_ancestor))
    streak = oldest_streak(streaks)
    return sighting_of(streak.first_bad), sighting_of(streak.last_good)


def _load_line(case: Case, place: Place, result: PastScenario | None) -> list[PastScenario]:
    """Load the other results of this build and the earlier ones in a place."""
    sources = case.sources
    trail = case.load_trail(place, before=result.at + 1 if result else None)
    trail += [one for one in case.load_trail(place) if result and one.at > result.at and sources.is_earlier(one)]
    in_line = (one for one in trail if sources.is_earlier(one) or sources.subject.tested_by(one))
    others = (one for one in in_line if result is None or one.invocation != result.invocation)
    return [one for one in others if in_required_class(case.requirement, one)]


def _has_ever_failed(case: Case) -> bool:
    return bool(case.failures_of_any_build) or any(run.verdict == "fail" for one in case.results for run in one.result.runs)


def _find_successors(sources: Sources, scenario: str, objective: str) -> set[str]:
    """Return a scenario's objectives if it no longer has this one, which may have been renamed to any of them."""
    current = {one.id for variant in sources.required.variants(scenario) for one in variant.scenario.objectives}
    return set() if objective in current or is_cause(objective) else current


def _describe_source(file: Overrides) -> str:
    """Describe where the overrides were read, so that readers can see whether it was the protected branch."""
    where = f" ({file.branch or file.instead})" if file.branch or file.instead else ""
    return f"{file.source}{f' at {file.commit}' if file.commit else ''}{where}" if file.entries else ""


def _exit_code(items: Sequence[Item]) -> int:
    blocking = [item for item in items if item.blocks]
    return OPEN if not blocking else BLOCKED if any(item.code in FAILURE_CODES for item in blocking) else UNPROVEN


def _summarise(items: Sequence[Item], with_known_failures: Collection[str] = ()) -> str:
    """Summarise the items in one sentence. A scenario that several requirements select is counted once, at its worst."""
    best_first = sorted(items, key=lambda item: (item.code not in PASSING_CODES, item.code == "waived"))
    required = list({item.scenario: item for item in best_first if item.mode == "blocking" and item.scenario}.values())
    count = sum(item.simulated and item.code != "other-class" for item in required)
    simulated = "" if not count else ", simulated" if count == len(required) else f", {count} of them simulated"
    total = format_count(len(required), "required scenario")
    accepted = [item for item in required if item.code in PASSING_CODES]
    waived = sum(item.code == "waived" for item in accepted)
    known = sum(item.code != "waived" and item.scenario in with_known_failures for item in accepted)
    passed = len(accepted) - waived - known
    others = f", {waived} accepted by override" * bool(waived) + f", {known} with a known failure" * bool(known)
    if not (blocking := [item for item in items if item.blocks]):
        return f"{total}{f': {passed}' if others else ''} passed{others}{simulated}"
    urgent = sorted(blocking, key=lambda item: (item.code not in FAILURE_CODES, not item.scenario))
    return f"{format_list(dict.fromkeys(map(_summarise_item, urgent)))}; {passed} of {total} passed{others}{simulated}"


def _summarise_item(item: Item) -> str:
    if not item.scenario:
        return item.sentence
    if item.simulated and item.code == "other-class":
        return f"{item.scenario} ran only in a simulated environment"
    if item.code == "failed" and item.verdict == "pass":
        return f"{item.scenario} failed in recent nightly runs"
    if item.code == "missing" and item.invocation:
        return f"{item.scenario} lacks one of its required results"
    if item.eased and item.code == "no-objective":
        return f"{item.scenario} is less strict than on the protected branch"
    return f"{item.scenario} {_PHRASES.get(item.code, item.code)}"
