"""Suggested commands that would open a closed gate: reruns, and overrides that accept exactly what was measured."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Final

from msgspec import structs

from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.decision_data_model import Item
from meshkit_chaos.gate.environment_file_diff import CLASS_KEY
from meshkit_chaos.gate.override_validation import find_runs_to_accept
from meshkit_chaos.gate.release_comparison import find_objective
from meshkit_chaos.gate.required_scenario_pass_rules import RequiredScenario
from meshkit_chaos.gate.scenario_definition_types import DefinedScenario
from meshkit_chaos.gate.scenario_selection import in_required_class
from meshkit_chaos.gate.uncleared_misses import UnclearedMiss
from meshkit_chaos.gate.usual_run_options import usual_options
from meshkit_chaos.history.data_model import PastRun, PastScenario, RunContext
from meshkit_chaos.history.rerun_command_line import allowing_commands, format_run_command, subject_options
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of
from meshkit_chaos.slo import Duration
from meshkit_chaos.text_formatting import format_duration, format_list

_ROUNDING_NS: Final = 10**7
"""Accepted times are rounded up to hundredths of a second."""
_DEFAULT_WINDOW_NS: Final = 10**10
"""The injection window to suggest if the failure occurred at a fixed offset and so has no window."""
_MANUAL_STEPS_PREFIX: Final = "in a checkout of the build, first "
_APPROVAL_OPTIONS: Final = "--reason … --ticket … --author … --approver …"


def override_commands(case: RequiredScenario, objectives: Sequence[str]) -> list[str]:
    """Return the ``gate override`` commands that accept all failures of these objectives.

    They accept the longest time, or the number of failed runs for an objective without a measured end.
    """
    times: dict[str, int] = {}
    counts: dict[str, int] = {}
    for name in objectives:
        bad = [one for _, one in find_runs_to_accept(case.to_accept, name) if one is not None]
        ends = [one.hi for one in bad if one.hi is not None]
        if ends and len(ends) == len(bad):
            times[name] = max((*ends, *_times_under_raised_limit(case, name), *_unconfirmed_times(case, name)))
        else:
            counts[name] = max(1, len(bad))
    commands = [_format_override_command(case, tuple(times), _within_option(max(times.values())))] if times else []
    return commands + (
        [_format_override_command(case, tuple(counts), f"--failing-runs {max(counts.values())}")] if counts else []
    )


def earlier_time_notes(case: RequiredScenario) -> Iterator[str]:
    """Yield a remark for each objective whose suggested override accepts a longer time than the build took."""
    for name in dict.fromkeys(name for one in case.every for name in one.objectives if name not in case.waivers):
        own = [one.hi for _, one in find_runs_to_accept(case.every, name) if one is not None]
        if own and all(own) and (longest := max(_unconfirmed_times(case, name), default=0)) > max(filter(None, own)):
            yield (
                f"the suggested time also covers an earlier build, where {name} took up to {format_duration(longest)} at some "
                "injection offsets; with a shorter time, this build needs further runs"
            )


def _unconfirmed_times(case: RequiredScenario, objective: str) -> list[int]:
    """Return an objective's times in the timing-dependent failures of other builds, which also close the gate."""
    return [one.hi for _, one in find_runs_to_accept(case.unconfirmed, objective) if one is not None and one.hi is not None]


def _times_under_raised_limit(case: RequiredScenario, objective: str) -> list[int]:
    """Return an objective's measured times if the build raised its limit, because an override must cover them too.

    See ``check_raised_limit``.
    """
    if case.relaxed is None or all(one.objective != objective for one in case.relaxed.easings):
        return []
    found = (find_objective(run, objective) for result in case.every for run in result.runs)
    return [one.hi for one in found if one is not None and one.hi is not None]


def time_override_command(case: RequiredScenario, objective: str) -> str:
    """Return the ``gate override`` command that accepts an objective's longest measured recovery time.

    It is for runs that met their own limit, and still block the release.
    """
    found = (find_objective(run, objective) for result in case.own for run in result.runs)
    times = [one.hi or 0 for one in found if one is not None]
    times += (one.took for one in (case.relaxed.easings if case.relaxed else ()) if one.objective == objective)
    return _format_override_command(case, (objective,), _within_option(max(times, default=0)))


def _within_option(ns: int) -> str:
    """Format a time as a ``--within`` option, rounded up to hundredths of a second."""
    return f"--within {-(-ns // _ROUNDING_NS) / 100:g}s"


def nights_override_command(case: RequiredScenario, objectives: Sequence[str], nights: int) -> str:
    """Return the ``gate override`` command that accepts a number of failed nightly runs for these objectives."""
    return _format_override_command(case, objectives, f"--failing-nights {nights}")


def invalidate_commands(runs: Iterable[PastRun], reason: str = "") -> list[str]:
    """Return the commands that mark these runs as invalid."""
    quoted = shlex.quote(reason) if reason else "…"
    return [f"meshkit-chaos history invalidate {run.run} --reason {quoted}" for run in runs if not run.invalidated]


def spread_rerun_command(case: RequiredScenario, repeats: int, window_ns: int, *, cluster: str) -> str:
    """Return the command that reruns a scenario ``repeats`` times, with fault injection times spread over ``window_ns``."""
    return rerun_command(
        case, "--repeat", str(repeats), "--spread", str(Duration(window_ns or _DEFAULT_WINDOW_NS)), cluster=cluster
    )


def offset_rerun_command(case: RequiredScenario, miss: UnclearedMiss) -> str:
    """Return the command that repeats a run where it ran and at its injection offset, often enough for a busy machine."""
    offset = miss.run.moment or 0
    extra = ["--offset", str(Duration(offset))] if miss.run.faults or miss.run.moment is not None else []
    extra += ["--spread", str(Duration(offset))] if 0 < case.option_window < offset else []
    extra += ["--repeat", str(miss.busy_passes)] if miss.busy_passes > case.planned_runs else []
    defined = next((one for one in case.variants if one.produced(miss.result)), case.defined)
    where = replace(case, own=(miss.result,), defined=defined, environment=case.environment_of(miss.result))
    return rerun_command(where, *extra, cluster=cluster_of(miss.result))


def rerun_command(case: RequiredScenario, *extra: str, cluster: str = "", runs: int = 0) -> str:
    """Return the command that reruns a scenario for the build, with the options of an earlier run.

    The options come from a run of this build if possible, and from ``cluster`` if one is given.
    """
    defined = _restore_plan_for(case, cluster)
    if defined is None or defined.in_build is None:
        return _format_run_command(case, extra, cluster, runs)
    # Another suggested command may restore the file, after which the build's own id is gone.
    replaced = case.scenario != defined.scenario.id and defined.in_build.get(case.scenario) == defined.file
    if (
        case.scenario in defined.in_build
        and not replaced
        and defined.commit not in case.subject.aliases
        and not (defined.stricter or defined.looser)
    ):
        own = structs.replace(defined, file=defined.in_build[case.scenario], own_environment="")
        return _format_run_command(replace(case, defined=own), extra, cluster, runs)
    return _restore_and_run(case, extra, cluster, runs)


def restore_and_run_command(case: RequiredScenario, cluster: str = "") -> str:
    """Return the shell command that restores the required version of a scenario's files from git, and then runs it."""
    return _restore_and_run(case, (), cluster, 0)


def _restore_and_run(case: RequiredScenario, extra: Sequence[str], cluster: str, runs: int) -> str:
    """Build that command with the id that the restored file has, which may differ from the id that the build ran."""
    required = replace(case, scenario=case.defined.scenario.id) if case.defined is not None else case
    return " && ".join(
        [*restore_commands(_restore_plan_for(case, cluster)), _format_run_command(required, extra, cluster, runs)]
    )


def further_run_commands(suggested: Iterable[str], candidates: Iterable[str]) -> list[str]:
    """Return the ``run`` commands among ``candidates`` for each cluster and scenario file that ``suggested`` does not cover."""
    covered = {None, *map(_run_target, suggested)}
    further = []
    for command in candidates:
        if (target := _run_target(command)) not in covered:
            covered.add(target)
            further.append(command)
    return further


def _run_target(command: str) -> frozenset[str] | None:
    """Return the scenario file and the cluster label that a suggested command names, or None if it runs no scenario."""
    pairs = list(pairwise(shlex.split(command)))
    if ("meshkit-chaos", "run") not in pairs:
        return None
    return frozenset(value for option, value in pairs if option == "--file" or value.startswith("cluster="))


def with_environment_step(item: Item, *cases: RequiredScenario) -> Item:
    """Prefix a gate check's remedy with the manual edits that the build's checkout needs before the suggested rerun.

    They are needed if the build's own environment file or scripts lack something that the scenario needs.
    """
    planned = (_restore_plan_for(case, cluster) for case in cases for cluster in ("", *case.requirement.clusters))
    restored = (one for one in planned if one and any(line.startswith(tuple(restore_commands(one))) for line in item.commands))
    steps = dict.fromkeys(step for one in restored for step in _manual_steps(one))
    steps |= dict.fromkeys(step for case in cases for step in _class_steps(case, item.commands))
    if not steps or item.remedy.startswith(_MANUAL_STEPS_PREFIX):
        return item
    remedy = f"{_MANUAL_STEPS_PREFIX}{', and '.join(steps)}, without committing; then {item.remedy}"
    return structs.replace(item, remedy=remedy)


def _class_steps(case: RequiredScenario, commands: Iterable[str]) -> Iterator[str]:
    """Describe the edit of each environment file in these commands whose class the policy accepts only by a later name."""
    words = {word for line in commands for word in shlex.split(line)}
    for one in case.listed:
        if one.path in words and one.classes and not case.requirement.accepts_class(one.classes[0]):
            yield f"set `class: {one.classes[-1]}` in {one.path}"


def with_digest_steps(item: Item, case: RequiredScenario) -> Item:
    """Prefix the advice to run a scenario with what makes that run count for a build that is identified by its digests."""
    needs_run = any(_run_target(line) is not None for line in item.commands)
    needs_run = needs_run or item.code in ("other-subject", "other-class", "missing")
    if not case.by_digest or not needs_run or case.vanished:
        return item
    deploy = "put the binaries that you release where the environment file expects them, without rebuilding them; then "
    if item.eased and case.defined is not None and not case.subject.aliases:  # the build's own files are unknown
        deploy = f"in a checkout of commit {case.defined.commit[:12]}, {deploy}"
    remedy = item.remedy.replace("first ", f"first {deploy}", 1) if item.verdict == "fail" else deploy + item.remedy
    return structs.replace(item, remedy=_other_programs_advice(case) + remedy)


def _other_programs_advice(case: RequiredScenario) -> str:
    """Return the start of the remedy if the newest run of the binaries had other programs, whose digests were not given."""
    build = case.subject
    for result in case.sharing:
        is_replaced = any(one.at > result.at and cluster_of(one) == cluster_of(result) for one in case.own)
        others = {name: digest for run in result.runs for name, digest in build.other_programs(run.binaries).items()}
        if not is_replaced and all(others.values()) and build.ran_beside_others(result, replacing=True):
            options = " ".join(f"--digest {name}={digest}" for name, digest in others.items())
            advice = (
                f"a run of this build also deployed other programs, as {format_list(others)}: check the gate again with "
                f"{options}, but use --digest FILE for any of them that you release"
            )
            if given := [name for name in others if name in build.members]:
                advice += f" (drop your --digest for {format_list(given)}, or pass both programs as files if both are in use)"
            return f"{advice}; otherwise "
    return ""


def _manual_steps(defined: DefinedScenario) -> Iterator[str]:
    """Describe the manual edits that a checkout of the build needs before it can run a required scenario."""
    commit = f"commit {defined.commit[:12]}"
    if defined.broken_environment:
        yield f"repair {defined.broken_environment}, which is invalid or missing there, keeping the build's own settings"
    if defined.copy_of:
        yield f"copy {defined.copy_of} to {defined.own_environment}, adjusting any relative paths in it"
    if defined.lacks:
        yield f"copy only {', '.join(defined.lacks)} from {defined.environment} of {commit} into {defined.own_environment}"
    if defined.lacks and defined.base_files:
        yield f"take whatever that file inherits of these keys from {format_list(defined.base_files)} of the same commit"
    if CLASS_KEY in defined.lacks and defined.environment_class:  # the file may have no such key, and use its name
        yield f"check that it now has `class: {defined.environment_class}`"
    if defined.changed_scripts:
        yield (
            f"take over any changes that the scenario needs from {', '.join(defined.changed_scripts)} of {commit}, but none "
            "that configure the system"
        )


def was_run_in(case: RequiredScenario, cluster: str) -> bool:
    """Return whether the project file or an earlier run shows which options a suggested command needs for this cluster."""
    return bool(case.cluster_file(cluster)) or any(cluster_of(one) == cluster for one in case.command_templates)


def _restore_plan_for(case: RequiredScenario, cluster: str) -> DefinedScenario | None:
    """Return a required scenario's definition, with the files that a rerun in ``cluster`` must first restore from git."""
    if (defined := case.defined) is None:
        return None
    return case.with_env_option.get((defined.file, defined.scenario.id), {}).get(
        _rerun_context(case, cluster).environment, defined
    )


def _rerun_context(case: RequiredScenario, cluster: str) -> RunContext:
    """Return the run options that a suggested command reuses from an earlier result."""
    template = _pick_template(case, cluster)
    context, same_build = RunContext(), (*case.own, *case.siblings)
    if template is not None:
        context = usual_options(template, (*same_build, *case.trail), same_build=template in same_build)
        context = context.with_paths(case.environment_paths)
    required = case.environment or case.cluster_file(cluster or (cluster_of(template) if template else ""))
    context = context.with_environment(required) if required else context
    if (defined := case.defined) is None:
        return context
    if required or any(one.path == context.environment for one in case.listed):
        keep = case.environment or cluster or defined.file in case.project_files or not defined.environment
        return (context if keep else context.without_environment()).with_file(defined.file)
    of_other_file = context.environment in {other.environment for other in case.variants} - {defined.environment}
    # The pass that does not count used no --env, so another scenario's --env may name the very file that was rejected.
    rejected = case.misplaced and template not in case.own and any(not one.context.environment for one in case.trail[:1])
    # Another file may name any old version, unless a policy or the build's own runs show that it is wanted.
    ran = (*case.own, *(one.result for one in case.attributed if not one.of_other_commit))
    is_wanted = cluster or case.requirement.environment_class or any(one.verdict in ("pass", "fail") for one in ran)
    if defined.upgrades_from_release and defined.is_real and not (is_wanted or (template and cluster_of(template))):
        context = context.without_environment()
    if of_other_file or (rejected and not cluster) or (defined.own_environment and context.environment == defined.environment):
        context = context.without_environment()
    return context.with_file(defined.file)


def _format_run_command(case: RequiredScenario, extra: Sequence[str], cluster: str, runs: int) -> str:
    """Build the ``meshkit-chaos run`` command for a required scenario, with its repeats and subject labels."""
    context, defined = _rerun_context(case, cluster), case.defined
    if not extra and (runs := runs or case.requirement.runs) > case.planned_runs:  # fewer would be less strict
        extra = ("--repeat", str(runs))
    if case.option_window and "--spread" not in extra:
        extra = (*extra, "--spread", str(Duration(case.option_window)))
    if defined is not None and not context.environment and not defined.environment:
        extra = ("--env", "…", *extra)
    elif defined is not None and not context.environment and defined.own_environment not in ("", defined.environment):
        extra = ("--env", defined.own_environment, *extra)
    # A checkout may still hold another commit's binary. A build that is identified by its digest must not be rebuilt.
    planned_run = _restore_plan_for(case, cluster)
    if planned_run is not None and planned_run.runs_commands:  # the run whose options are copied may have had none
        context = allowing_commands(context)
    builds = planned_run is not None and planned_run.builds
    is_planned = planned_run is not defined or (defined is not None and context.environment in ("", defined.environment))
    if case.by_digest or (is_planned and planned_run is not None and planned_run.lacks_binaries):
        context = structs.replace(context, built_from="")
    elif (context.built_from or builds) and defined is not None and not context.environment:  # build what the run will deploy
        context = structs.replace(context, built_from=defined.own_environment or defined.environment or "…")
    elif builds and planned_run is not None and (case.listed or planned_run.environment == context.environment):
        context = structs.replace(context, built_from=context.built_from or context.environment)
    pairs, template = dict(case.subject.pairs), _pick_template(case, cluster)
    branch = case.branch or next(iter(case.subject.branches), "" if "tag" in pairs else case.subject.feature_branch)
    cluster = cluster or (cluster_of(template) if template is not None else "")
    pairs |= {key: value for key, value in (("branch", branch), ("cluster", cluster)) if value}
    return format_run_command(case.scenario, context, [*extra, *subject_options(pairs)])


def _pick_template(case: RequiredScenario, cluster: str) -> PastScenario | None:
    """Pick the earlier result whose command-line options a suggested rerun command copies.

    That is the first candidate in the cluster, unless only another environment is known to produce a pass or fail verdict.
    """
    templates = [one for one in case.command_templates if cluster in ("", cluster_of(one))]
    if (
        not templates
        or templates[0] not in case.own
        or any(one.path == templates[0].context.environment for one in case.listed if one.path)
    ):
        return next(iter(templates), None)
    alike = (one for one in templates if one.scenario == templates[0].scenario and cluster_of(one) == cluster_of(templates[0]))
    decided = [one for one in alike if one.verdict in ("pass", "fail") and in_required_class(case.requirement, one)]
    if decided and all(one.context.environment != templates[0].context.environment for one in decided):
        return decided[0]
    return templates[0]


def restore_commands(defined: DefinedScenario | None) -> list[str]:
    """Return the commands that fetch a scenario's files, or an empty list if none is needed."""
    if defined is None or not defined.restore:
        return []
    restore = shlex.join(["git", "restore", "--source", defined.commit[:12], "--", defined.file, *defined.needs])
    return [restore, *(shlex.join(["install", "-D", source, target]) for source, target in defined.copies)]


def _format_override_command(case: RequiredScenario, objectives: Sequence[str], accept_option: str) -> str:
    """Build a ``gate override`` command for the build. ``accept_option`` is, for example, ``--within 9s``."""
    subject = case.subject
    digest = ",".join(subject.all_digests) or "…"  # later builds may share some
    pairs = {"commit": subject.commit} if subject.given_commit else {}
    pairs |= {"digest": digest} if case.by_digest or not pairs else {}  # a rebuild of the commit is another build
    pairs |= {"branch": case.branch} if case.branch else {}
    second = "" if case.renewed.isdisjoint(objectives) else " --second-approver …"
    names, build = shlex.join((case.scenario, *objectives)), shlex.join(subject_options(pairs))
    return f"meshkit-chaos gate override {names} {accept_option} {build} {_APPROVAL_OPTIONS}{second}"


def clean_checkout_notes(items: Iterable[Item], subject: Subject) -> Iterator[str]:
    """Yield a remark on where to start the suggested runs. Some may restore files that others need unchanged."""
    runs = [line for item in items for line in item.commands if _run_target(line) is not None]
    if len({line.startswith("git restore") for line in runs}) > 1:
        yield "start each suggested command in a clean checkout of the build, because `git restore` changes its files"
    elif runs and subject.aliases and not subject.all_digests:
        yield f"start the suggested runs in a checkout of commit {subject.commit[:12]}"
