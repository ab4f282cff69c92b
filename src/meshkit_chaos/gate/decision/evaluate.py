"""A gate decision in three steps: classify the results, decide each case, and derive the advice.

The rules are in ``docs/reference/gate-rules.md``. They see only the plain values of ``evidence``.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from msgspec import structs

from meshkit_chaos.base.formatting import format_count, format_list
from meshkit_chaos.gate.decision.advice import advise
from meshkit_chaos.gate.decision.cases import Case, Outcome
from meshkit_chaos.gate.decision.evidence import Build
from meshkit_chaos.gate.decision.notes import find_ignored_failures, note_case, note_decision
from meshkit_chaos.gate.decision.policy_checks import check_policy, check_selection, policy_item
from meshkit_chaos.gate.decision.recent_failures import RecentFailures
from meshkit_chaos.gate.decision.table import decide_case
from meshkit_chaos.gate.decision.voids import note_voids
from meshkit_chaos.gate.decision.waivers import Waivers, find_waivers, report_use
from meshkit_chaos.gate.model import BLOCKED, FAILURE_CODES, OPEN, PASSING_CODES, UNPROVEN, Decision, Item, ItemCode
from meshkit_chaos.gate.overrides.model import Overrides, SignatureCheck
from meshkit_chaos.gate.overrides.renewals import count_renewals, with_renames
from meshkit_chaos.gate.overrides.validation import OverrideRejection, check_override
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


@dataclass(frozen=True)
class ReviewedOverrides:
    """The overrides file, with why each entry is not valid for the build, and the results of verifying the signatures."""

    file: Overrides
    rejected: Mapping[str, OverrideRejection | None]
    signatures: Mapping[str, SignatureCheck]


@dataclass(frozen=True)
class Ruling:
    """The outcome of one case, with the overrides and the recent failures that led to it."""

    case: Case
    waivers: Waivers
    recent: RecentFailures
    outcome: Outcome


def review_overrides(build: Build, overrides: Overrides, checked: Iterable[SignatureCheck]) -> ReviewedOverrides:
    """Determine which overrides are valid for the build (rule 8)."""
    signatures = {one.override: one for one in checked}
    file = with_renames(overrides, build.other_ids, lambda *names: _find_successors(build, *names))
    rejected = {one.id: check_override(one, file, build.subject, now=build.now, checked=signatures) for one in file.entries}
    return ReviewedOverrides(file, rejected, signatures)


def decide_cases(cases: Sequence[Case], overrides: ReviewedOverrides) -> Iterator[Ruling]:
    valid = [entry for entry in overrides.file.entries if overrides.rejected[entry.id] is None]
    waived = [(case, find_waivers(case, valid)) for case in cases]
    # Results do not expire while an override accepts one of this build's failures.
    may_be_stale = not any(waivers.accepting for case, waivers in waived if case.requirement.mode == "blocking")
    for case, waivers in waived:
        recent = RecentFailures(case, waivers)
        yield Ruling(case, waivers, recent, decide_case(case, waivers, recent, may_be_stale=may_be_stale))


def build_decision(build: Build, rulings: Sequence[Ruling], overrides: ReviewedOverrides) -> Decision:
    """Check the policy as a whole, and word the decision."""
    subject, file, rejected, signatures = build.subject, overrides.file, overrides.rejected, overrides.signatures
    cases, waivers = [ruling.case for ruling in rulings], [ruling.waivers for ruling in rulings]
    items: list[Item] = []
    for requirement in build.policy.requirements:
        selected = [ruling for ruling in rulings if ruling.case.requirement.id == requirement.id]
        items += check_selection(requirement, [ruling.case for ruling in selected], build)
        items += (_build_item(ruling, file) for ruling in selected)
    items += check_policy(cases, build)
    used = {name for item in items for name in item.overrides}
    exit_code, branch = _exit_code(items), next(iter(subject.branches), "")
    is_default = branch in build.policy.default_branches
    never_failed = (one for one in cases if one.requirement.mode == "blocking" and not _has_ever_failed(one))
    return Decision(
        open=exit_code == OPEN,
        exit_code=exit_code,
        sentence=_summarise(items, {case.scenario for case in cases if any(find_ignored_failures(case))}),
        at=build.now,
        subject={key: value for key, value in subject.pairs.items() if not (subject.inferred and key == "commit")},
        digests={**subject.members, **{f"file-{number}": digest for number, digest in enumerate(subject.digests, 1)}},
        match=build.policy.match,
        policy=build.policy.path,
        policy_digest=build.policy.digest,
        items=tuple(items),
        overrides=tuple(
            report_use(one, rejected[one.id], waivers, is_used=one.id in used, checked=signatures) for one in file.entries
        ),
        overrides_source=_describe_source(file),
        untested=tuple(dict.fromkeys(one.scenario for one in never_failed)),
        notes=tuple(dict.fromkeys((*note_decision(cases, items, build), *note_voids(file, build.voided)))),
        limits=str(build.limits) if build.policy_ref and build.git else "",
        branch="" if is_default else branch,
        default_branch=branch if is_default else "",
        unmerged=build.is_unmerged,
        committed=subject.committed,
        accepted=tuple(structs.replace(one, renewal=count_renewals(file, one)) for one in file.entries if one.id in used),
    )


def close_decision(decision: Decision, sentence: str, remedy: str) -> Decision:
    """Close the gate because the history or the log may be incomplete (rule 4)."""
    items = (*decision.items, policy_item("missing", 4, sentence, remedy))
    return structs.replace(decision, open=False, exit_code=_exit_code(items), sentence=_summarise(items), items=items)


def _build_item(ruling: Ruling, file: Overrides) -> Item:
    case, waivers, recent, outcome = ruling.case, ruling.waivers, ruling.recent, ruling.outcome
    is_passing = outcome.code in PASSING_CODES
    remedy, commands = ("", ()) if is_passing else advise(case, outcome, waivers, recent, file)
    newest = next((one.result for one in case.own), None)
    is_simulated = any(one.result.simulated for one in case.own)
    titles = (*(one.result.title for one in case.results), *(one.scenario.title for one in case.variants))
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
        first_bad=outcome.first_bad,
        last_good=outcome.last_good,
        overrides=tuple(dict.fromkeys(one.id for one in (*waivers.accepting.values(), *outcome.overrides))),
        comparisons=outcome.comparisons,
        notes=tuple(dict.fromkeys((*outcome.notes, *note_case(case, outcome)))),
        simulated=is_simulated or (outcome.about is not None and outcome.about.result.simulated),
        evidence=outcome.about.result.invocation if outcome.about else "",
        lower_limits=outcome.about.lowered if outcome.about else {},
        eased=outcome.about.eased if outcome.about and not is_passing else (),
    )


def _has_ever_failed(case: Case) -> bool:
    return case.has_failed or any(run.verdict == "fail" for one in case.results for run in one.result.runs)


def _find_successors(build: Build, scenario: str, objective: str) -> set[str]:
    """Return a scenario's objectives if it no longer has this one, which may have been renamed to any of them."""
    current = {one.id for variant in build.required.variants(scenario) for one in variant.scenario.objectives}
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
        return f"{item.scenario} failed in recent runs"
    if item.code == "missing" and item.invocation:
        return f"{item.scenario} lacks one of its required results"
    if item.eased and item.code == "no-objective":
        return f"{item.scenario} is less strict than on the protected branch"
    return f"{item.scenario} {_PHRASES.get(item.code, item.code)}"
