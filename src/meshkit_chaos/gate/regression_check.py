"""The check that a scenario which met its limits is no worse than in earlier releases."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from msgspec import structs

from meshkit_chaos.clock import format_utc_minute
from meshkit_chaos.gate.decision_data_model import Comparison, Item
from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.grouped_baseline_comparison import ComparedObjective, compare_objective
from meshkit_chaos.gate.override_data_model import Override
from meshkit_chaos.gate.override_validation import find_runs_to_accept
from meshkit_chaos.gate.policy_data_model import Policy, Regression
from meshkit_chaos.gate.release_comparison import group_releases
from meshkit_chaos.gate.remedy_commands import invalidate_commands, override_commands, rerun_command, time_override_command
from meshkit_chaos.gate.required_scenario_pass_rules import RequiredScenario, make_item, meets_requirement
from meshkit_chaos.gate.scenario_selection import in_required_class
from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.injection_window_grouping import filter_by_window
from meshkit_chaos.slo import Duration
from meshkit_chaos.text_formatting import format_list


def check_regression(passed: Item, case: RequiredScenario, evidence: Evidence, policy: Policy) -> Item:
    """Update a passing gate check with the comparison against earlier releases, if the requirement asks for one."""
    rules = policy.regression
    if not case.requirement.regression or rules is None:
        return passed
    # A result without runs, such as that of a failed deployment, has nothing to compare or to mark as invalid.
    case = replace(case, own=tuple(one for one in case.own if one.runs))
    if undecided := [one for one in case.own if one not in case.current_results or not meets_requirement(case, one)]:
        when = format_utc_minute(undecided[0].at)
        sentence = f"its result of {when} neither passed nor failed, and a comparison must use every result"
        remedy = "mark that result as invalid"
        return make_item(case, "inconclusive", sentence, remedy=remedy, commands=_invalidate_undecided(undecided))
    earlier = [one for one in evidence.baseline.get(case.scenario, ()) if in_required_class(case.requirement, one)]
    key = rules.baseline.releases_by
    own_release = case.subject.pairs.get(key) or next((one.subject[key] for one in case.own if key in one.subject), None)
    if any(one.name == own_release for one in group_releases(earlier, rules.baseline)):  # it must not displace an earlier one
        rules = structs.replace(rules, baseline=structs.replace(rules.baseline, releases=rules.baseline.releases + 1))
    in_full = replace(case, own=case.without_weaker_runs(case.own) or case.own)
    found = {name: compare_objective(in_full, name, earlier, rules) for name in case.counted_objectives(case.own[0])}
    item = _apply_comparisons(passed, case, tuple(one for detail in found.values() for one in detail.comparisons))
    if item.code == "regression":
        return item
    if any(one.shortfalls for one in found.values()):
        return _check_window(in_full, earlier, rules) or _apply_shortfalls(item, case, rules, found)
    if pooled := dict.fromkeys(place for detail in found.values() for place in detail.pooled):
        others = "clusters" if case.requirement.clusters else "environments"
        note = f"compared only together with other {others}, because each has too few runs: {format_list(pooled)}"
        item = structs.replace(item, notes=(*item.notes, note))
    return item


def _check_window(case: RequiredScenario, earlier: Sequence[PastScenario], rules: Regression) -> Item | None:
    """Return a blocking gate check if too few of the build's runs have the injection window of the earlier releases."""
    window = case.option_window
    done = sum(len(one.runs) for one in filter_by_window(case.own, window))
    if not window or done >= case.requirement.runs or not group_releases(filter_by_window(earlier, window), rules.baseline):
        return None
    sentence = f"earlier releases ran with --spread {Duration(window)}, and only runs with that window can be compared"
    remedy = "run it for this build, and import the results"
    return make_item(case, "too-few-runs", sentence, remedy=remedy, commands=[rerun_command(case)], verdict="pass")


def _apply_comparisons(item: Item, case: RequiredScenario, comparisons: tuple[Comparison, ...]) -> Item:
    """Turn a passing gate check into a regression if a comparison found one, or mark it as waived by an override."""
    accepting = [(one, _find_accepting_override(case, one)) for one in comparisons if one.worse]
    used = {entry.id: entry for _, entry in accepting if entry is not None and entry.id not in item.overrides}
    item = structs.replace(item, comparisons=comparisons, overrides=(*item.overrides, *used))
    if worse := [one for one, entry in accepting if entry is None]:
        first = min(worse, key=lambda one: one.p)
        sentence = f"{first.objective} is worse than in {first.release}: {first.sentence} (p = {first.p:.2g})"
        advice, commands = _regression_remedy(case, worse)
        remedy = f"fix it and test the new build, or {advice}: {'; and '.join(commands)}"
        return structs.replace(item, code="regression", sentence=sentence, remedy=remedy, commands=tuple(commands))
    if not used:
        return item
    detail = "; ".join(f"{entry.objective} {entry.accept}, by {entry.approver}" for entry in used.values())
    also = f"; also {item.sentence}" if item.code == "waived" else ""
    return structs.replace(item, code="waived", sentence=f"slower than before, accepted by override: {detail}{also}")


def _find_accepting_override(case: RequiredScenario, comparison: Comparison) -> Override | None:
    """Return the override that accepts a regression, if any.

    An override that accepts every failed run also accepts their rate. Only an accepted time covers a slowdown.
    """
    waiver = case.waivers.get(comparison.objective)
    if comparison.kind != "time" or (waiver is not None and waiver.accept.within is not None):
        return waiver
    return case.standby.get(comparison.objective)


def _regression_remedy(case: RequiredScenario, worse: Sequence[Comparison]) -> tuple[str, list[str]]:
    """Return the advice and the commands with which to release the build despite these regressions."""
    names = dict.fromkeys(one.objective for one in worse)
    failing = [name for name in names if name not in case.waivers and find_runs_to_accept(case.every, name)]
    if any(one.kind != "time" and one.objective not in failing for one in worse):
        incomplete = [one for one in case.own if any(run.verdict not in ("pass", "fail") for run in one.runs)]
        return "mark the runs that neither passed nor failed as invalid", _invalidate_undecided(incomplete)
    slower = (time_override_command(case, name) for name in names if name not in failing)
    return f"accept the {'result' if failing else 'time'} with an override", [*override_commands(case, failing), *slower]


def _invalidate_undecided(results: Sequence[PastScenario]) -> list[str]:
    """Return one command for each result that marks its least conclusive run, and so the whole result, as invalid."""
    return invalidate_commands(min(one.runs, key=lambda run: run.verdict in ("pass", "fail")) for one in results)


def _apply_shortfalls(item: Item, case: RequiredScenario, rules: Regression, found: Mapping[str, ComparedObjective]) -> Item:
    """Block a scenario that has too few runs for a comparison, or only add a remark, as ``until_baseline`` says."""
    names = [name for name, detail in found.items() if detail.shortfalls]
    shortfalls = found[names[0]].shortfalls
    why = f"there are too few runs to compare {format_list(names)} with earlier releases: {shortfalls[0].sentence}"
    if rules.until_baseline != "closed":
        return structs.replace(item, notes=(*item.notes, f"{why}; only its own limits were checked"))
    remedy = "merge `until_baseline: absolute-only` into the policy's `regression`; or "
    commands: tuple[str, ...] = ()
    if all(one.runs for one in shortfalls):
        commands = tuple(rerun_command(replace(case, own=one.results), runs=one.runs) for one in shortfalls)
        remedy += f"run this build more times, and import the results: {'; and '.join(commands)}"
    else:
        remedy += (
            f"test an earlier release with the baseline's labels, and wait for the baseline's `lag` ({rules.baseline.lag})"
        )
    return structs.replace(item, code="no-baseline", sentence=why, remedy=remedy, commands=commands)
