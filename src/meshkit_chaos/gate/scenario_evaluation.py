"""Evaluation of one required scenario: whether the build's results satisfy it, and what would open the gate.

Every failure of the build counts, however old, and a later pass does not erase it. A newer pass replaces undecided results,
except for excused misses, and except when the build is compared with earlier releases, where every result counts. The newest
result must be a fresh pass, enough runs must have passed, and no announced result may be missing from the history.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Iterator
from dataclasses import replace
from fnmatch import fnmatchcase
from itertools import starmap
from typing import Final

from msgspec import structs

from meshkit_chaos.clock import format_utc_minute
from meshkit_chaos.errors import BUILD_FAILED
from meshkit_chaos.gate.decision_data_model import Item, ItemCode, Sighting
from meshkit_chaos.gate.evidence_collection import CLOCK_TOLERANCE, Evidence
from meshkit_chaos.gate.failure_streak_bounds import find_streak_bounds
from meshkit_chaos.gate.hidden_failure_detection import ran_other_binaries
from meshkit_chaos.gate.nightly_failure_limit_check import apply_nightly_overrides, check_failure_rate
from meshkit_chaos.gate.override_validation import find_runs_to_accept
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.gate.regression_check import check_regression
from meshkit_chaos.gate.release_comparison import find_objective
from meshkit_chaos.gate.remedy_commands import (
    earlier_time_notes,
    further_run_commands,
    invalidate_commands,
    offset_rerun_command,
    override_commands,
    rerun_command,
    restore_and_run_command,
    time_override_command,
    was_run_in,
    with_digest_steps,
    with_environment_step,
)
from meshkit_chaos.gate.required_scenario_pass_rules import (
    RequiredScenario,
    completed_cleanly,
    describe_pass,
    has_late_measurement,
    is_failure_accepted,
    is_objective_met,
    make_item,
    meets_requirement,
    passed_without_override,
)
from meshkit_chaos.gate.scenario_definition_types import DefinedScenario
from meshkit_chaos.gate.scenario_selection import explicit_scenarios, group_by_file, is_simulated_result
from meshkit_chaos.gate.scenario_strictness import RelaxedScenario, find_relaxations
from meshkit_chaos.gate.separate_environments import split_by_environment
from meshkit_chaos.history.data_model import PastRun, PastScenario
from meshkit_chaos.history.rerun_command_line import subject_options
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of, group_by_cluster, prefix_with_cluster
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName, worst_verdict
from meshkit_chaos.slo import Duration
from meshkit_chaos.text_formatting import format_count, format_list

_CLASS_WITH_SUFFIX: Final = re.compile(r"[*?\[]|-[0-9a-f]+$")
_FIX_REMEDY: Final = "fix it and test the new build"
_UNTIL_ENOUGH: Final = "; the command stops at a failed run, so repeat it until there are enough runs"
_RERUN_REMEDY: Final = "run it for this build, and import the results"
_INTERRUPTIONS: Final = {"aborted": " (it was aborted)", "crashed": " (its runner crashed or was killed)"}
_CLEAN_RUN_REMEDY: Final = "run it in a clean checkout of this build, and import the results"
_REDEPLOY_REMEDY: Final = "run it on a new deployment of this build, and import the results"


def evaluate_scenario(case: RequiredScenario, evidence: Evidence, policy: Policy) -> Item:
    """Run all of the release gate's checks on one required scenario, and return the outcome with its explanation."""
    item = (_check_failures(case) if case.attributed else None) or _check_missing_result(case) or _check_failures(case)
    unpassed = _find_clusters_without_pass(case) if case.own else {}
    item = item or _check_excused_misses(case) or _check_each_environment(case, evidence)
    if item is None and (item := _check_newest_result(case) or _check_age_and_run_count(case)):
        cluster = cluster_of(case.own[0])
        if cluster in unpassed:  # each cluster needs its own number of runs
            item = structs.replace(item, remedy=unpassed[cluster].remedy, commands=unpassed[cluster].commands)
    item = item or _check_strictness(case) or _check_untested_variant(case) or _check_each_file(case)
    item = item or check_failure_rate(case, policy)
    trail = case.trail
    if item is None and unpassed:
        first, *others = unpassed
        item = _with_remaining_runs(_missing_clusters_item(case, unpassed), case, {name: unpassed[name] for name in others})
        trail = tuple(group_by_cluster(trail).get(first, ()))
    elif item := item or next(_check_each_file_per_cluster(case), None):
        item = _with_remaining_runs(item, case, unpassed) if item.commands else item
    else:
        item = apply_nightly_overrides(check_regression(_check_passed(case), case, evidence, policy), case)
    item = with_digest_steps(with_environment_step(item, case), case)
    first_bad, last_good = find_streak_bounds(replace(case, trail=trail), item.code)
    newest = case.newest
    return _with_result_details(item, case, newest, first_bad=first_bad, last_good=last_good)


def _with_remaining_runs(item: Item, case: RequiredScenario, unpassed: dict[str, Item]) -> Item:
    """Extend a check's advice with the runs that the required clusters still need, so that one round opens the gate.

    ``unpassed`` holds the checks of the clusters that have no sufficient pass.
    """
    if not case.own or not case.requirement.clusters:
        return item
    # A cluster's failure needs an override, not another run.
    failed = {name for name, results in group_by_cluster(case.own).items() if _is_unaccepted_failure(case, results[0])}
    checks = (
        _check_strictness(case),
        *(check for name, check in unpassed.items() if name not in failed),
        *(() if failed else _check_each_file_per_cluster(case)),
    )
    commands = further_run_commands(item.commands, (line for check in checks if check for line in check.commands))
    remedy = item.remedy
    if commands:
        remedy += f"; this build also needs further runs: {'; and '.join(commands)}"
    if new := [name for name in unpassed if not was_run_in(case, name)]:
        remedy += f"; also run it {_in_new_clusters(new)}{_repeat_advice(case)}"
    return structs.replace(item, remedy=remedy, commands=(*item.commands, *commands))


def _in_new_clusters(names: list[str]) -> str:
    """Describe how to run a scenario in clusters whose ``--env`` option the history does not know."""
    return f"in {', '.join(names)}, with that cluster's --env and --subject cluster={names[0] if len(names) == 1 else 'NAME'}"


def _is_unaccepted_failure(case: RequiredScenario, result: PastScenario) -> bool:
    """Return whether a result is a recent failure that no override accepts yet."""
    return result.verdict == "fail" and _is_fresh(case, result) and not meets_requirement(case, result)


def _with_result_details(
    item: Item, case: RequiredScenario, newest: PastScenario | None, *, first_bad: Sighting | None, last_good: Sighting | None
) -> Item:
    """Complete a gate check result with details of the scenario's newest result and of when it started to fail.

    Remarks on invalid or simulated runs are added too.
    """
    simulated = any(one.simulated for one in case.own)
    ignored = [f"{'besides this result, ' * bool(case.own)}{case.misplaced}"] if case.misplaced not in item.sentence else []
    return structs.replace(
        item,
        title=newest.title if newest else next((one.title for one in case.trail), ""),
        invocation=newest.invocation if newest else "",
        at=newest.at if newest else None,
        environment_class=newest.environment_class if newest else "",
        first_bad=first_bad,
        last_good=last_good,
        notes=(*item.notes, *_invalidation_notes(case), *_replacement_notes(case), *ignored),
        simulated=simulated or item.simulated,
        sentence=f"{item.sentence}; simulated" if simulated else item.sentence,
    )


def _invalidation_notes(case: RequiredScenario) -> tuple[str, ...]:
    """Return a remark for the gate report on the build's results that are ignored because runs were marked as invalid.

    It includes the reasons that were given. The tuple is empty if there are no such results.
    """
    harmless = [result for result in case.set_aside if result not in case.every]
    reasons = {run.invalidated: None for result in harmless for run in result.runs if run.invalidated}
    if not reasons:
        return ()
    does = "does" if len(harmless) == 1 else "do"
    why = "; ".join(reasons)
    return (f"{format_count(len(harmless), 'result')} of this build {does} not count, because runs were marked invalid: {why}",)


def _replacement_notes(case: RequiredScenario) -> Iterator[str]:
    """Yield a remark on the build's inconclusive results that a newer one replaced, because a retry may have hidden a bug."""
    current = case.current_results
    if replaced := [one for one in case.own if one.verdict == "inconclusive" and one not in current]:
        newest = f"{format_utc_minute(replaced[0].at)} ({replaced[0].invocation})"
        yield f"a newer result replaced {format_count(len(replaced), 'inconclusive result')}, the last from {newest}"
    if dirty := next((one for one in replaced if one.environment == "dirty"), None):  # its cleanup may have lost data
        reasons = (one.sentence for run in dirty.runs for one in run.objectives if one.verdict == "inconclusive")
        why = next(filter(None, reasons), "the environment was left dirty")
        yield f"in the replaced result from {format_utc_minute(dirty.at)}, {why}"


def _check_missing_result(case: RequiredScenario) -> Item | None:
    """Return a blocking gate check if the build has no result of the scenario in the required environment class.

    It also blocks if an invocation scheduled the scenario but left no result. Otherwise, this returns None.
    """
    if case.vanished:
        gone = max(one.at for one in case.vanished)
        sentence = f"it was scheduled at {format_utc_minute(gone)}, but the history has no result for it"
        return make_item(case, "missing", sentence, remedy="import the results of that invocation")
    if case.own:
        return None
    if doubtful := _check_pass_of_other_build(case):
        return doubtful
    simulated = tuple(one for one in case.other_class if is_simulated_result(one))
    if simulated and not case.requirement.simulated:
        return _simulated_only_item(case, simulated)
    if case.other_class:
        seen = case.other_class[0].environment_class or "an unknown environment class"
        wanted = case.requirement.environment_class
        named = seen.startswith(f"{wanted}-")
        return _wrong_class_item(case, f"it ran on {seen}; {wanted} is required", lacks_suffix=named)
    if case.trail:
        last = case.trail[0]
        tested_build = ", ".join(f"{key}={value}" for key, value in last.subject.items()) or "another build"
        tested_build += " in a simulated environment" if last.simulated and not case.requirement.simulated else ""
        if case.by_digest:
            sentence = (
                f"the newest result is for other binaries or another build ({tested_build}), from {format_utc_minute(last.at)}"
            )
            if deployed := dict.fromkeys(digest[:12] for run in last.runs for digest in run.binaries.values()):
                sentence += f"; it deployed {format_list(deployed)}"
            item = _first_run_item(case, "other-subject", sentence, _RERUN_REMEDY)
            hint = "for a launcher script, pass the --digest of the program that it starts with `exec`"
            if any(len(run.executables) > 1 for run in last.runs):
                hint = f"if one member uses several binaries, join them, as in --digest src+conf; {hint}"
            if deployed and case.subject.tested_by(last, "commit") and not any(run.executables for run in last.runs):
                others = sorted({f"--digest {digest}" for run in last.runs for digest in run.binaries.values()})
                hint += f"; if this scenario tests only a program that you do not build, add {' '.join(others)}"
            return structs.replace(item, notes=("pass a --digest for every member" if case.subject.members else hint,))
        return _first_run_item(
            case, "other-subject", f"the newest result is for {tested_build}, from {format_utc_minute(last.at)}", _RERUN_REMEDY
        )
    where = f"it is defined in {case.defined.file}, but " if case.defined is not None else ""
    scope = "of this build" if case.former_trail else "for it"
    return _first_run_item(case, "missing", f"{where}the history has no result {scope}", _RERUN_REMEDY)


def _repeat_advice(case: RequiredScenario) -> str:
    """Return a suffix with the option that makes enough runs, for advice without commands."""
    return f", and with --repeat {case.requirement.runs}" if case.requirement.runs > 1 else ""


def _each_cluster(case: RequiredScenario) -> str:
    """Return a suffix that names the required clusters, for advice without commands."""
    names = ", ".join(case.requirement.clusters)
    return f", once for each cluster ({names}), with --subject cluster=NAME" if names else ""


def _check_pass_of_other_build(case: RequiredScenario) -> Item | None:
    """Return a blocking gate check if a pass was recorded for the build, but may have tested another build.

    That is so if it ran with another commit's settings, or is stored under a git name that can move.
    """
    if case.misplaced and case.requirement.environment_class and not _has_required_class(case):
        return _wrong_class_item(case, case.misplaced, lacks_suffix=False)
    if case.misplaced:
        remedy = _CLEAN_RUN_REMEDY
        if any(one.context.outdated for one in case.trail[:1]):
            remedy = _REDEPLOY_REMEDY
        elif any(one.context.edited_files for one in case.trail[:1]):
            remedy = f"commit those files and test the new commit, or {remedy}"
        return _first_run_item(case, "other-subject", case.misplaced, remedy)
    if case.unpinned is None:
        return None
    name = case.unpinned.subject["commit"]
    sentence = f"its pass is stored as commit={name}, and that name may have pointed to another commit then"
    if case.requirement.clusters or case.listed:
        return _first_run_item(case, "other-subject", sentence, _RERUN_REMEDY)
    return _rerun_item(case, "other-subject", sentence)


def _has_required_class(case: RequiredScenario) -> bool:
    """Return whether a listed environment, or the one that the scenario file names, has the class that the policy requires."""
    if any(one.classes for one in case.listed):
        return True
    default = case.defined.environment_class if case.defined is not None else ""
    return bool(default) and fnmatchcase(f"{default}-0", case.requirement.environment_class)


def _wrong_class_item(case: RequiredScenario, sentence: str, *, lacks_suffix: bool) -> Item:
    """Build the blocking gate check for a scenario that ran in another environment class than the policy requires.

    ``lacks_suffix``: the policy's class name only lacks the ``-*`` suffix.
    """
    wanted = case.requirement.environment_class
    if lacks_suffix:
        return make_item(case, "other-class", sentence, remedy=f"write `environment_class: {wanted}-*` in the policy")
    if _has_required_class(case):
        return _first_run_item(case, "other-class", sentence, _RERUN_REMEDY)
    build = shlex.join(subject_options(case.subject.pairs))
    remedy = (
        f"run it with the --env of an environment whose `class` matches {wanted}, and with {build}{_repeat_advice(case)}; "
        f"then import the results{_each_cluster(case)}. "
        "It needs this build's settings, so copy the build's own environment file, and change only its `class` and what that "
        "class stands for, such as the number of members"
    )
    if not _CLASS_WITH_SUFFIX.search(wanted):
        remedy = f"write `environment_class: {wanted}-*` in the policy, because every class ends in a hash; then {remedy}"
    return make_item(case, "other-class", sentence, remedy=remedy)


def _first_run_item(case: RequiredScenario, code: ItemCode, sentence: str, remedy: str) -> Item:
    """Build a blocking gate check whose suggested remedy is to run the scenario for this build for the first time.

    The build may be older than the scenario, so the command fetches the scenario file first.
    """
    if case.branch_remedy:
        return make_item(case, code, sentence, remedy=case.branch_remedy)
    commands = [restore_and_run_command(case, name) for name in case.requirement.clusters if was_run_in(case, name)]
    parts = split_by_environment(case)
    commands += map(restore_and_run_command, parts)
    if new := [name for name in case.requirement.clusters if not was_run_in(case, name)]:
        remedy = f"run it for this build {_in_new_clusters(new)}{_repeat_advice(case)}"
        remedy += ", and import the results"
        remedy += " (if the build lacks that file, give a copy of it the settings of the build's own)" * bool(case.misplaced)
        remedy += "; and in the other clusters" if commands else ""
    item = make_item(
        case, code, sentence, remedy=remedy, commands=commands if commands or new else [restore_and_run_command(case)]
    )
    item = with_environment_step(item, *parts)
    if case.defined is None or case.trail or case.defined.was:
        return item
    return structs.replace(
        item, notes=(f"if {case.defined.file} is not meant for releases, list only the other files in the policy's `files`",)
    )


def _rerun_item(
    case: RequiredScenario, code: ItemCode, sentence: str, *, remedy: str = _RERUN_REMEDY, verdict: VerdictName | None = None
) -> Item:
    """Build a blocking gate check whose suggested remedy includes the command that runs the scenario again."""
    return make_item(case, code, sentence, remedy=remedy, commands=[rerun_command(case)], verdict=verdict)


def _simulated_only_item(case: RequiredScenario, simulated: tuple[PastScenario, ...]) -> Item:
    """Build the blocking gate check for a scenario that ran only in a simulated environment.

    A remark gives the simulated outcome, so that users who try out a policy can see what it would do.
    """
    accepting = replace(case, requirement=structs.replace(case.requirement, simulated=True), own=simulated)
    problem = (
        _check_failures(accepting)
        or _check_newest_result(accepting)
        or _check_age_and_run_count(accepting)
        or _check_strictness(accepting)
    )
    note = f"the simulated result: {problem.code}, {problem.sentence}" if problem is not None else "the simulated run passed"
    item = make_item(
        case,
        "other-class",
        "it ran only in a simulated environment, which is no evidence about a real build",
        remedy="run it in a real environment; or, to try the gate out, set `simulated: accepted` in the policy",
    )
    if any(one.classes for one in case.listed) or (case.defined is not None and case.defined.is_real):
        item = _first_run_item(case, item.code, item.sentence, _RERUN_REMEDY)
    return structs.replace(item, notes=(note,), simulated=True)


def _check_failures(case: RequiredScenario) -> Item | None:
    """Return a failed gate check if the build has failed the scenario, however long ago, and no override accepts that."""
    attributed = ((one.result, f"{one.why}: ") for one in case.attributed)
    for result, why in (*((one, "") for one in case.own), *attributed):
        bad = [
            name
            for name in case.counted_objectives(result)
            if result.objectives.get(name) == "fail" and name not in case.waivers
        ]
        scenario_failed = result.verdict == "fail" and not case.requirement.objectives and not is_failure_accepted(case, result)
        if bad or scenario_failed:
            sentence = prefix_with_cluster(result, f"{why}{_describe_failure(result, bad)}")
            if not cluster_of(result) and result.context.environment and len(set(map(case.environment_of, case.own))) > 1:
                sentence = f"{result.context.environment}: {sentence}"
            others = {cluster_of(one) for one in case.every if one.verdict == "fail"} - {"", cluster_of(result)}
            sentence += "" if result.context.edited_files else _describe_edited_tests(result)
            sentence += f"; it also failed in {format_list(sorted(others))}" if others else ""
            if bad and (
                undecided := _find_unmeasured_result(case, bad) or _find_interrupted_result(case) or _find_stale_result(case)
            ):
                needs = "a recent result" if undecided is _find_stale_result(case) else "a complete run"
                remedy = f"{_FIX_REMEDY}; or, because an override needs {needs}, first {_RERUN_REMEDY}"
                if undecided is _find_interrupted_result(case) and any(run.environment != "clean" for run in result.runs):
                    remedy += " (no override can release a build that never recovers after the rollback)"
                elif undecided is _find_interrupted_result(case) and any(run.outcome == "aborted" for run in result.runs):
                    remedy += " (no override can release a build that aborts every run, as a member that cannot start does)"
                command = rerun_command(replace(case, own=(undecided,)))
                return make_item(case, "failed", sentence, remedy=remedy, commands=[command], verdict="fail")
            if bad and not case.own and (missing := _check_missing_result(case)) is not None and missing.commands:
                remedy = f"{_FIX_REMEDY}; or, because an override needs a result for this build, first {_RERUN_REMEDY}"
                if result.context.edited or result.context.checkout:
                    remedy = _REDEPLOY_REMEDY if result.context.outdated else _CLEAN_RUN_REMEDY
                    if any(run.executables for run in result.runs):
                        remedy += "; if that run deploys the same binaries, the failure then needs an override"
                    else:
                        remedy += "; then override the failure, because no `binaries` can show that it tested another build"
                elif result.context.edited_settings:
                    remedy = f"{_CLEAN_RUN_REMEDY}; then override the failure, unless `binaries` contains those files"
                item = make_item(case, "failed", sentence, remedy=remedy, commands=list(missing.commands), verdict="fail")
                return with_environment_step(item, *split_by_environment(case))
            return _override_item(case, result, sentence, objectives=bad)
    return None


def _describe_edited_tests(result: PastScenario | None) -> str:
    """Return a suffix that names the test's uncommitted files, so that the reader does not look for the cause in git."""
    return f"; the run had {result.context.describe_edits()}" if result is not None and result.context.edited_tests else ""


def _override_item(case: RequiredScenario, result: PastScenario, sentence: str, *, objectives: list[str]) -> Item:
    """Build the gate check for a result that failed these objectives, with the way to an override if there is one."""
    if not objectives or not (commands := _override_commands_for_failures(case)):
        return make_item(case, "failed", sentence, remedy=_FIX_REMEDY, verdict="fail")
    notes = tuple(_other_commit_notes(case, result, objectives))
    done = sum(len(one.runs) for one in case.without_weaker_runs(case.current_results) if _is_fresh(case, one))
    if 0 < done < (needed := case.required_runs):  # a later run may take longer than an override written now accepts
        remedy = f"{_FIX_REMEDY}; or, because an override needs {needed} runs, first {_RERUN_REMEDY}{_UNTIL_ENOUGH}"
        commands = [rerun_command(case, runs=needed - done)]
    else:
        remedy = f"{_FIX_REMEDY}, or accept the result with an override, merge the override"
        if result.context.edited_files or result.context.outdated:
            has_digests = any(run.executables for run in result.runs)
            why = "that run deployed this build's binaries" if has_digests else "that run recorded no `binaries`"
            if ran_other_binaries(result, case.own, anywhere=True):
                why = "this build has no clean run with that run's environment file"
            cause = "the outdated files" if result.context.outdated else "the uncommitted changes"
            remedy = (
                f"{why}, so the gate cannot determine whether {cause} caused the failure; if they did, accept the result with "
                "an override, merge the override"
            )
        remedy += case.merge_into and f" into {case.merge_into}"
        remedy += (
            f", and release {'this commit rather than the merge commit' if case.subject.given_commit else 'these binaries'}"
        )
        notes += tuple(earlier_time_notes(case))
    return structs.replace(make_item(case, "failed", sentence, remedy=remedy, commands=commands, verdict="fail"), notes=notes)


def _other_commit_notes(case: RequiredScenario, result: PastScenario, objectives: list[str]) -> Iterator[str]:
    """Yield remarks that explain why a failure counts although another commit, or another version of the scenario, had it."""
    if case.subject.given_commit and case.subject.tested_by(result, "commit"):
        return
    labels = ", ".join(f"{key}={result.subject[key]}" for key in ("commit", "branch") if key in result.subject)
    if case.by_digest and labels:
        yield f"these binaries failed in a run with {labels}"
    required = {one.id for variant in case.variants for one in variant.scenario.objectives}
    if required and (extra := [name for name in objectives if name not in required]):
        yield (
            f"the required scenario has no objective {format_list(extra)}, but a failure of the same binaries counts even if "
            "its branch is never merged; if the objective was a mistake, accept the failure with an override"
        )


def _find_unmeasured_result(case: RequiredScenario, objectives: list[str]) -> PastScenario | None:
    """Return a result that neither passed nor failed, and has no measured time that a gate override could accept.

    Only the given objectives are considered. Returns None if there is no such result.
    """
    undecided = (one for one in case.every if one.verdict not in ("pass", "fail"))
    runs = (
        (one, run)
        for one in undecided
        for name in objectives
        for run, seen in find_runs_to_accept((one,), name)
        if not has_late_measurement(run, seen)
    )
    return next((one for one, _ in runs), None)


def _find_interrupted_result(case: RequiredScenario) -> PastScenario | None:
    """Find a result with a failed run that was interrupted, after which the scenario has not run to completion again.

    The suggested rerun command copies its options. If it is not one of the build's own results, the newest of those is
    returned.
    """
    waiting = (one for one in case.every if any(run.verdict == "fail" and not case.can_accept(run) for run in one.runs))
    found = next(waiting, None)
    return found if found is None or found in case.own else case.newest


def _find_stale_result(case: RequiredScenario) -> PastScenario | None:
    """Return the build's newest result of the scenario if it is older than the gate requirement allows.

    The run that replaces it may take longer than an override written now would accept.
    """
    newest = case.newest
    return newest if newest is not None and case.now - newest.at > case.requirement.fresh.ns else None


def _override_commands_for_failures(case: RequiredScenario) -> list[str]:
    """Return ``gate override`` commands for every objective that the build failed, so that all can be approved at once."""
    failed = (name for one in case.every for name in case.counted_objectives(one) if one.objectives.get(name) == "fail")
    return override_commands(case, [name for name in dict.fromkeys(failed) if name not in case.waivers])


def _describe_failure(result: PastScenario, objectives: Iterable[str]) -> str:
    """Describe the failed objectives of a result, quoting the slowest failed run."""
    names = list(objectives)
    for name in names:
        found = (find_objective(run, name) for run in result.runs)
        if failed := [one for one in found if one is not None and one.verdict == "fail" and one.sentence]:
            slowest = max(failed, key=lambda one: (one.hi is None, one.hi or one.lo or 0))
            others = [other for other in names if other != name]
            return f"{name}: {slowest.sentence}" + (f"; {', '.join(others)} also failed" if others else "")
    return result.sentence or "it failed"


def _check_excused_misses(case: RequiredScenario) -> Item | None:
    """Return a blocking gate check if a miss was excused, and neither later passes nor an override have cleared it."""
    misses = [one for one in case.uncleared_misses if one.objective not in case.waivers]
    if not misses:
        return None
    first = misses[0]
    seen = find_objective(first.run, first.objective)
    offset = f" at the injection offset {Duration(first.run.moment)}" if first.run.moment else ""
    sentence = f"{first.objective} has an excused miss{offset}" + (f": {seen.sentence}" if seen and seen.sentence else "")
    remedy = f"get one pass at the same offset on a quiet machine, or {first.busy_passes} on a busy one, and import the results"
    commands = list(dict.fromkeys(offset_rerun_command(case, one) for one in misses))
    item = make_item(
        case,
        "inconclusive",
        prefix_with_cluster(first.result, sentence),
        remedy=remedy,
        commands=commands,
        verdict="inconclusive",
    )
    return _with_borderline_override(item, case, first.result)


def _check_newest_result(case: RequiredScenario) -> Item | None:
    """Return a blocking gate check if the build's newest result of the scenario is not a pass, or else None.

    The result may lack a required objective, be inconclusive or invalid, or have no runs.
    """
    result = case.newest
    if result is None or meets_requirement(case, result):
        return None
    if result.runs and result.at > case.now + CLOCK_TOLERANCE.ns:
        return _future_result_item(case, result)
    if not result.runs:
        code: ItemCode = "not-run" if result.verdict == "not-run" else "missing"
        sentence = result.sentence or "it left no result"
        if BUILD_FAILED in sentence:
            return make_item(case, code, sentence, remedy="fix the build, and test the commit that fixes it", verdict="not-run")
        remedy = f"{_older_build_advice(case)}fix the cause, {_RERUN_REMEDY}" if code == "not-run" else _RERUN_REMEDY
        return _rerun_item(case, code, sentence, remedy=remedy, verdict=result.verdict)
    lacking = [name for name in case.requirement.objectives if name not in result.objectives]
    if lacking:
        sentence = f"it has no objective {format_list(lacking)} that counts towards its verdict"
        if case.defined is not None and {one.id for one in case.defined.scenario.objectives}.issuperset(lacking):
            command = restore_and_run_command(case)
            remedy = "test this build again with the current version of the scenario"
            return make_item(case, "no-objective", sentence, remedy=remedy, commands=[command])
        remedy = "add that objective to the scenario on the build's branch, keeping the others, and test the new build"
        return make_item(case, "no-objective", sentence, remedy=f"{remedy}; or correct the policy")
    if result.environment != "clean" and result.verdict == "pass":
        sentence = f"the environment was left {result.environment}"
        return _rerun_item(case, "inconclusive", sentence, verdict="inconclusive")
    verdict = worst_verdict([result.objectives[name] for name in case.counted_objectives(result)] or [result.verdict])
    verdict = verdict if verdict != "pass" else result.verdict
    verdict = "inconclusive" if verdict in ("pass", "fail") else verdict
    codes: dict[VerdictName, ItemCode] = {"invalid": "invalid", "not-run": "not-run"}
    found = (find_objective(run, name) for run in result.runs for name in case.counted_objectives(result))
    why = next((f": {one.sentence}" for one in found if one is not None and one.verdict == verdict and one.sentence), "")
    unrequired = result.objectives.keys() - case.counted_objectives(result)
    summary = verdict if any(result.objectives[name] != "pass" for name in unrequired) else result.sentence or verdict
    why = "" if why in summary else why
    why = _INTERRUPTIONS.get(result.runs[-1].outcome, "") + why if verdict == "inconclusive" and len(result.runs) == 1 else why
    sentence, remedy = f"{summary}{why}", f"{_older_build_advice(case)}{_RERUN_REMEDY}"
    item = _rerun_item(case, codes.get(verdict, "inconclusive"), sentence, remedy=remedy, verdict=verdict)
    return _with_borderline_override(item, case, result)


def _with_borderline_override(item: Item, case: RequiredScenario, result: PastScenario) -> Item:
    """Also offer an override if a result is undecided only because its times are close to a limit, as a rerun's may be."""
    names = [name for name in case.counted_objectives(result) if not is_objective_met(case, result, name)]
    runs = [find_runs_to_accept((result,), name) for name in names]
    is_measured = runs and all(ones and all(starmap(has_late_measurement, ones)) for ones in runs)
    if not is_measured or result not in case.to_accept:
        return item
    if elsewhere := _find_unmeasured_result(replace(case, own=case.to_accept), names):
        command = rerun_command(replace(case, own=(elsewhere,), environment=None))
        remedy = f"{item.remedy}; an override of the measured time first needs a complete run: {command}"
        return structs.replace(item, remedy=remedy, commands=(*item.commands, command))
    commands = override_commands(case, names)
    remedy = f"{item.remedy}; or accept the measured time with an override: {'; and '.join(commands)}"
    return structs.replace(item, remedy=remedy, commands=(*item.commands, *commands))


def _older_build_advice(case: RequiredScenario) -> str:
    """Return the start of the remedy for a build that got no verdict from a scenario that has changed since the build."""
    defined = case.defined
    if defined is None or defined.in_build is None or not case.subject.merged_into or case.keeps_fork_limits:
        return ""
    if not defined.stricter and case.scenario in defined.in_build:
        return ""
    return (
        "if the build is too old for the current scenario, for example because it lacks a metric, push a release branch at "
        "its commit, which keeps the build's own scenarios, and check the gate with --subject branch=NAME; otherwise "
    )


def _check_age_and_run_count(case: RequiredScenario) -> Item | None:
    """Return a blocking gate check if the scenario's newest pass is too old, or too few recent runs passed."""
    result = case.newest
    assert result is not None
    limit = case.requirement.fresh
    if not _is_fresh(case, result):
        if result.at > case.now:
            return _future_result_item(case, result)
        age = Duration((case.now - result.at) // 10**9 * 10**9)
        whole_pass = passed_without_override(case, result)
        what = f"it passed {age} ago" if whole_pass else f"an override accepts its result, but that result is {age} old"
        sentence = f"{what}; at most {limit} is allowed"
        return _rerun_item(case, "stale", sentence, verdict="pass" if whole_pass else result.verdict)
    fresh = [one for one in case.current_results if _is_fresh(case, one) and meets_requirement(case, one)]
    weaker = frozenset() if _check_strictness(case) else case.weaker  # that check comes next, and explains more
    counting = [one for one in fresh if one.invocation not in weaker]
    passed = sum(_counts_as_passed(case, run) for one in counting for run in one.runs)
    if passed < case.required_runs:
        accepted = f" or {'was' if passed == 1 else 'were'} accepted" if case.waivers else ""
        sentence = f"{format_count(passed, 'run')} passed{accepted}; {case.required_runs} are required"
        sentence += "; earlier runs were less strict, and do not count" if len(counting) < len(fresh) else ""
        # Less strict runs stop counting once the required scenario has run.
        command = rerun_command(case, runs=case.required_runs - (0 if _check_strictness(case) else passed))
        remedy = "run it more times for this build" + (_UNTIL_ENOUGH if case.waivers else "")
        return make_item(case, "too-few-runs", sentence, remedy=remedy, commands=[command], verdict="pass")
    return None


def _check_untested_variant(case: RequiredScenario) -> Item | None:
    """Return a blocking gate check if another scenario file has a different scenario with the same id, which did not run.

    A glob, a tag or a module selects both scenarios.
    """
    if len(case.variants) < 2 or case.scenario in explicit_scenarios(case.requirement):
        return None
    if not all(one.context.settings for one in case.own if one.runs):  # an earlier version did not index the file
        return None
    passed = [result for result in case.own if meets_requirement(case, result)]
    ran = [(one, result.context) for one in case.variants for result in passed if one.produced(result)]

    def is_covered(wanted: DefinedScenario) -> bool:
        """Return whether a passing run was at least as strict as this version of the scenario."""
        named = {one.environment for one in case.variants}
        own = {wanted.environment} | ({wanted.built_environment} - named)  # the build may have the file under an older path
        others = (named | {one.built_environment for one in case.variants if one.built_environment}) - own
        others -= {one.path for one in case.listed if wanted.file in case.project_files}
        alike = (one for one, context in ran if (context.environment or one.environment) not in others)
        return any(not find_relaxations(wanted.scenario, one.scenario) for one in alike)

    real = [one for one in case.other_class if not is_simulated_result(one) or case.requirement.simulated]
    by_default = [one for one in real if one.context.default_environment or "--env" not in one.context.options]
    of_other_class = group_by_file(by_default, case.variants)
    lacking = next((one for one in case.variants if passed and not is_covered(one) and one.file not in of_other_class), None)
    if lacking is None:
        return None
    sentence = f"{lacking.file} has a different scenario or environment with this id, which did not run"
    variant = replace(case, defined=lacking)
    sharing = (
        result for one in case.variants if one.environment == lacking.environment for result in filter(one.produced, passed)
    )
    clusters = sorted(set(map(cluster_of, sharing)).intersection(case.requirement.clusters))
    commands = [restore_and_run_command(variant, cluster) for cluster in clusters or [""]]
    item = make_item(case, "missing", sentence, remedy=_RERUN_REMEDY, commands=commands)
    note = f"if {lacking.file} is not meant for releases, list only the other files in the policy's `files`"
    return with_environment_step(structs.replace(item, notes=(note,)), variant)


def _check_each_environment(case: RequiredScenario, evidence: Evidence) -> Item | None:
    """Return a blocking gate check, with all necessary runs, if environments that need their own pass have none."""
    parts = (part for part in split_by_environment(case) if part.own != case.own)  # else the other checks suffice
    checks = [(part, item) for part in parts if (item := _check_environment(part, evidence))]
    blocked, items = [part for part, _ in checks], [item for _, item in checks]
    if not items:
        return None
    remedy = "; and ".join(dict.fromkeys(item.remedy for item in items))
    sentence = "; ".join(item.sentence for item in items)
    commands = tuple(dict.fromkeys(line for item in items for line in item.commands))
    return with_environment_step(structs.replace(items[0], sentence=sentence, remedy=remedy, commands=commands), *blocked)


def _check_environment(case: RequiredScenario, evidence: Evidence) -> Item | None:
    """Return a blocking gate check if a scenario, restricted to one environment, has no recent and sufficiently strict pass."""
    if case.own:
        variants = {one.file: one for one in case.variants}
        files = [replace(case, own=own, defined=variants[file]) for file, own in group_by_file(case.own, case.variants).items()]
        item = None
        for part in files if files and case.scenario not in explicit_scenarios(case.requirement) else [case]:
            one = replace(part, relaxed=evidence.eased_results.get((part.own[0].invocation, part.own[0].scenario)))
            item = item or _check_newest_result(one) or _check_age_and_run_count(one) or _check_strictness(one)
        if case.listed:  # CI runs each of the project's files in each environment
            listed = tuple(one for one in case.variants if one.file in case.project_files)
            item = item or _check_untested_variant(replace(case, variants=listed))
    else:
        command = restore_and_run_command(case)
        item = make_item(case, "missing", "no result for this build", remedy=_RERUN_REMEDY, commands=[command])
        if case.by_digest:
            advice = "; if that environment has binaries of its own, check the gate again with their --digest too"
            item = structs.replace(item, sentence=item.sentence + advice)
    name = case.environment or (case.defined.environment if case.defined else "the scenario's own environment")
    return item and structs.replace(item, sentence=f"{name}: {item.sentence}")


def _check_each_file(case: RequiredScenario) -> Item | None:
    """Return a blocking gate check if one of several files that define the scenario's id has no recent pass.

    Its result is then stale, or neither passed nor failed. A pass from one file does not make up for another file.
    """
    if case.scenario in explicit_scenarios(case.requirement):
        return None
    variants = {one.file: one for one in case.variants}
    for file, results in group_by_file(case.own, case.variants).items():
        file_case = replace(case, own=results, defined=variants[file])
        if item := _check_newest_result(file_case) or _check_age_and_run_count(file_case):
            return structs.replace(item, sentence=f"{file}: {item.sentence}")
    return None


def _check_each_file_per_cluster(case: RequiredScenario) -> Iterator[Item]:
    """Yield a blocking gate check for each required cluster and each file with the scenario's id that did not pass there.

    Clusters that each have a file of their own are exempt from the other files.
    """
    if case.scenario in explicit_scenarios(case.requirement):
        return
    variants = {one.file: one for one in case.variants}
    for file, results in group_by_file(case.own, case.variants).items():
        for cluster in case.requirement.clusters:
            in_cluster = [one for one in case.own if cluster_of(one) == cluster]
            ran = [variants[name] for name in group_by_file(in_cluster, case.variants)]
            own = tuple(one for one in results if cluster_of(one) == cluster)
            of_file = replace(case, own=own, defined=variants[file])
            if own and (item := _check_newest_result(of_file) or _check_age_and_run_count(of_file)):
                yield structs.replace(item, sentence=f"cluster {cluster}: {file}: {item.sentence}")
            alike = [one for one in ran if file in case.project_files or one.environment == variants[file].environment]
            if alike and all(find_relaxations(variants[file].scenario, one.scenario) for one in alike):
                sentence = f"cluster {cluster}: {file} has a different scenario with this id, which did not run there"
                variant, remedy = replace(case, defined=variants[file]), "run it there, and import the results"
                item = make_item(case, "missing", sentence, remedy=remedy, commands=[restore_and_run_command(variant, cluster)])
                yield with_environment_step(item, variant)


def _find_clusters_without_pass(case: RequiredScenario) -> dict[str, Item]:
    """Return a blocking gate check, by cluster, for each required cluster in which the scenario has no sufficient pass.

    A pass in one cluster does not make up for another cluster whose job never finished or was inconclusive.
    """
    lacking: dict[str, Item] = {}
    own = group_by_cluster(case.own)
    for cluster in case.requirement.clusters:
        cluster_case = replace(case, own=tuple(own.get(cluster, ())))
        if not cluster_case.own:
            commands = [restore_and_run_command(case, cluster)] if was_run_in(case, cluster) else []
            sentence = "; ".join(filter(None, ("no result for this build", case.misplaced)))
            lacking[cluster] = structs.replace(make_item(case, "missing", sentence), commands=tuple(commands))
        elif item := _check_newest_result(cluster_case) or _check_age_and_run_count(cluster_case):
            lacking[cluster] = item
    return lacking


def _missing_clusters_item(case: RequiredScenario, by_cluster: dict[str, Item]) -> Item:
    """Combine the blocking gate checks of the clusters in which a scenario did not pass into a single check."""
    first, *others = by_cluster
    also = f"; no pass from {format_list(others)} either" if others else ""
    unnamed = sorted(set(map(cluster_of, case.own)) - {"", *case.requirement.clusters})
    misspelt = f"; not in the requirement: {format_list(unnamed)}" if unnamed else ""
    wanted = case.requirement.environment_class
    where = f"there, in an environment whose `class` matches {wanted}" if wanted else "there"
    options = "" if by_cluster[first].commands else f", with that cluster's --env and --subject cluster={first}"
    options += _repeat_advice(case) if options else ""
    remedy = f"run it for this build {where}{options}, and import the results{misspelt}"
    remedy = by_cluster[first].remedy or ": ".join((remedy, *by_cluster[first].commands))
    return structs.replace(by_cluster[first], sentence=f"cluster {first}: {by_cluster[first].sentence}{also}", remedy=remedy)


def _future_result_item(case: RequiredScenario, result: PastScenario) -> Item:
    """Build the blocking gate check for a result whose timestamp is in the future.

    Such a result stays the newest until its time arrives, however often the scenario runs, so it must be marked as invalid.
    """
    commands = invalidate_commands(result.runs, "the clock was ahead")
    remedy = "correct the clock of the machine that ran it, run it again there, and mark this result as invalid"
    sentence = (
        f"its result is dated {format_utc_minute(result.at)}, which is in the future: the runner's clock was ahead, or this "
        "machine's "
        "is behind"
    )
    return make_item(case, "stale", sentence, remedy=remedy, commands=commands)


def _check_strictness(case: RequiredScenario) -> Item | None:
    """Return a blocking gate check if the build passed a less strict scenario than the protected branch defines.

    An override can accept a time beyond the protected branch's limit, like any other time.
    """
    accepted = {*case.waivers, *case.standby}
    relaxations = case.relaxed.easings if case.relaxed is not None else ()
    if case.relaxed is None or all(one.objective in accepted for one in relaxations):
        return None
    how = "; ".join(one.sentence + ", and a run missed the required limit" * one.missed for one in relaxations)
    sentence = f"{describe_pass(case)}, but the scenario is less strict than {case.relaxed.than}: {how}"
    sentence += _describe_edited_tests(case.newest)
    late = [one.objective for one in relaxations if one.objective and one.objective not in accepted]
    commands = [time_override_command(case, name) for name in dict.fromkeys(late)]
    commands = commands if len(late) == len(relaxations) else []
    accept = f"; or accept the measured time with an override: {'; and '.join(commands)}" if commands else ""
    missed = any(one.missed for one in relaxations)
    rerun = []
    if case.defined is not None and not (missed and commands):
        rerun = list(dict.fromkeys(restore_and_run_command(case, one) for one in case.relaxed.clusters or ("",)))
    again = "test this build again with the scenario as it is defined there" + (f": {'; and '.join(rerun)}" if rerun else "")
    if missed:
        again = f"{_FIX_REMEDY}; or, because an override needs such a run, first {again}" if rerun else _FIX_REMEDY
    # A release branch keeps the limits of its fork point, whatever is merged later.
    cannot_merge = case.keeps_fork_limits or case.subject.merged_into
    merge = "" if cannot_merge else "; or, if the less strict version is intended, merge it there first"
    remedy = f"{again}{merge}{accept}"
    item = make_item(case, "no-objective", sentence, remedy=remedy, verdict="pass")
    return structs.replace(item, eased=tuple(one.sentence for one in relaxations), commands=(*rerun, *commands))


def _is_fresh(case: RequiredScenario, result: PastScenario) -> bool:
    """Return whether a result is recent enough for the requirement, and not dated in the future."""
    return -CLOCK_TOLERANCE.ns <= case.now - result.at <= case.requirement.fresh.ns


def _counts_as_passed(case: RequiredScenario, run: PastRun) -> bool:
    """Return whether a run completed, and each required objective passed or is accepted by an override."""
    if not completed_cleanly(run):
        return False
    names = case.requirement.objectives or tuple(one.name for one in run.objectives if not one.informational)
    seen = [find_objective(run, name) for name in names]
    accepted = {*case.waivers} if run.verdict != "invalid" else set()
    accepted &= {one.name for one in run.objectives if one.verdict == "fail" or has_late_measurement(run, one)}
    return bool(seen) and all(one is not None and (one.verdict == "pass" or one.name in accepted) for one in seen)


def _check_passed(case: RequiredScenario) -> Item:
    """Return the gate check for a scenario that met its limits, or whose results overrides accept."""
    result = case.newest
    assert result is not None
    # An older failure may have an objective's former id.
    counted = dict.fromkeys(name for one in case.every for name in case.counted_objectives(one))
    used = [name for name in counted if name in case.waivers]
    base = _passing_item(case, result, used)
    return base if case.relaxed is None else _waive_raised_limits(base, case, case.relaxed)


def _waive_raised_limits(item: Item, case: RequiredScenario, relaxed: RelaxedScenario) -> Item:
    """Mark a passing gate check as waived, because the build exceeded the protected branch's time limits.

    The build passed only under its own raised limits, and overrides accept the measured times.
    """
    overrides = [entry for name, entry in case.standby.items() if any(one.objective == name for one in relaxed.easings)]
    accepted_by = "; ".join(f"{entry.objective} {entry.accept}, by {entry.approver}" for entry in overrides)
    sentence = f"over its limit {relaxed.than}, but accepted by override: {accepted_by}" if overrides else item.sentence
    return structs.replace(
        item, code="waived", sentence=sentence, overrides=(*item.overrides, *(entry.id for entry in overrides))
    )


def _passing_item(case: RequiredScenario, result: PastScenario, waived: list[str]) -> Item:
    """Build the gate check for a scenario that passed, or whose failed objectives (``waived``) overrides accept."""
    flaky = ("flaky: some of its runs failed, but few enough for its `repeats` setting",) if result.flaky else ()
    if waived:
        accepted = "; ".join(f"{name} {case.waivers[name].accept}, by {case.waivers[name].approver}" for name in waived)
        item = make_item(case, "waived", f"accepted by override: {accepted}", verdict=result.verdict)
    elif (clusters := len(case.requirement.clusters)) > 1:
        item = make_item(case, "passed", f"it passed in each of {clusters} clusters", verdict="pass")
    elif result.verdict != "pass":
        sentence = f"{format_list(case.requirement.objectives)} passed; not required: {result.sentence or result.verdict}"
        item = make_item(case, "passed", sentence, verdict="pass")
    else:
        item = make_item(case, "passed", result.sentence or "it passed", verdict="pass")
    return structs.replace(item, overrides=tuple(case.waivers[name].id for name in waived), notes=flaky)
