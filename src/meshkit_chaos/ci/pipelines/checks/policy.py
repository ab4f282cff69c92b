"""Compare the gate policy with the pipelines. Results can also come from elsewhere, so every finding is a warning."""

import shlex
from collections.abc import Collection, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.base.formatting import format_count, format_list
from meshkit_chaos.base.git import git_output
from meshkit_chaos.ci.pipelines.checks.jobs import (
    GATE_COMMANDS,
    as_warning,
    called_file,
    calls_of,
    file_name,
    mentions,
    node_position,
    problem_at,
    runs_command,
)
from meshkit_chaos.ci.pipelines.checks.nightly import Schedule, find_nightly_pipelines, read_schedules
from meshkit_chaos.ci.pipelines.checks.rules import RULES
from meshkit_chaos.ci.pipelines.platforms.model import (
    PipelineDefinition,
    node_at,
    scalar_text,
)
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.ci.pipelines.setup.repository import nightly_environments
from meshkit_chaos.gate.evidence.scenarios import is_meant_as_scenario_file
from meshkit_chaos.gate.policy.loader import load_policy
from meshkit_chaos.gate.policy.model import Nightly, Policy, Requirement
from meshkit_chaos.gate.policy.nightly import CLOCK_TOLERANCE
from meshkit_chaos.gate.policy.required import DefinedScenario
from meshkit_chaos.gate.policy.selection import select_scenarios, selects_by_filter
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.scenario.input_files import load_environment_if_valid, parse_scenarios, read_document
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.owners import have_common_name
from meshkit_chaos.scenario.project.settings import PROJECT_FILE, ProjectSettings
from meshkit_chaos.scenario.yaml.parser import parse_yaml

_SAMPLE_START: Final = datetime(2028, 1, 1, tzinfo=UTC)
"""Schedules are compared over one fixed leap year, so that the result does not depend on the season."""


def read_project_policy(project: ProjectSettings) -> Policy | None:
    """Return the project's policy, or None if it is missing or invalid. ``lint`` reports those cases."""
    file = project.policy_file
    return load_policy(read_document(file), path=str(file), project=project).value if file.is_file() else None


def warning_at_key(path: Path, keys: Sequence[str | int], rule: str, message: str, hint: str) -> Problem:
    """Build a warning at a key of a YAML file, or at the nearest parent of that key."""
    node, position = parse_yaml(read_document(path), path=str(path)).root, (1, 1)
    for key in keys:
        if node is None or (child := node.child(key)) is None:
            break
        node, position = child, (node.keys or {}).get(str(key), node_position(child))
    line, column = position
    return Problem(
        path=str(path),
        line=line,
        column=column,
        rule=f"{RULES[rule].id} {rule}",
        message=message,
        hint=hint,
        severity="warning",
    )


def find_policy_mismatches(
    definitions: Sequence[PipelineDefinition], project: ProjectSettings, policy: Policy
) -> Iterator[Problem]:
    """Find what the policy expects and the pipelines do not provide."""
    yield from _find_digest_mismatches(definitions, policy)
    pipelines = find_nightly_pipelines(definitions)
    if not pipelines.files:
        return
    clusters = pipelines.values("cluster") or {one.id for one in project.clusters if pipelines.follows_project}
    if policy.nightly is not None:
        starts = pipelines.schedules or ([Schedule(project.schedule)] if pipelines.follows_project else [])
        watches = [
            schedule
            for one in definitions
            if any(runs_command(job, "ci watch", "notify watch") for job in one.jobs)
            for schedule in read_schedules(one)
        ]
        for message, hint in _schedule_mismatches(policy.nightly, starts, watches):
            yield warning_at_key(project.policy_file, ("nightly", "cron"), "schedule-mismatch", message, hint)
        labels = pipelines.labels() | ({"cluster": clusters} if clusters else {})
        for key, value in policy.nightly.subject.items():
            if not any("$" in name for name in labels) and not any(one == value or "$" in one for one in labels.get(key, ())):
                message = f"no nightly job labels its results with {key}={value}, so every nightly run counts as missing"
                hint = f"remove `{key}` from `nightly.subject`"
                yield warning_at_key(project.policy_file, ("nightly", "subject", key), "policy-mismatch", message, hint)
    yield from _find_cluster_mismatches(policy, clusters)
    if pipelines.follows_project:
        yield from find_unrun_scenarios(project, policy)
        yield from _find_class_mismatches(project, policy)


def _starts_between(schedules: Sequence[Schedule], earliest: datetime, end: datetime) -> bool:
    return any((start := one.next_start(earliest)) is not None and start < end for one in schedules)


def _schedule_mismatches(
    nightly: Nightly, starts: Sequence[Schedule], watches: Sequence[Schedule]
) -> Iterator[tuple[str, str]]:
    """Yield a message and a hint if a run starts outside its grace period, or the watch job runs only within that period."""
    expected, grace = Schedule(nightly.cron, nightly.timezone), timedelta(seconds=float(nightly.grace.seconds))
    samples = (_SAMPLE_START + timedelta(hours=hour) for hour in range(0, 366 * 24, 23))  # every day, at varying hours
    due = sorted(set(filter(None, map(expected.next_start, samples))))
    tolerance = timedelta(seconds=float(CLOCK_TOLERANCE.seconds))
    missed = [one for one in due if not _starts_between(starts, one - tolerance, one + grace)]
    if starts and missed:
        when = "every night" if missed == due else f"on some days, such as a {missed[0]:%A in %B}"
        message = (
            f"the policy expects a run within {nightly.grace} after {expected}, but the pipeline's cron is "
            f"{format_list(list(dict.fromkeys(map(str, starts))))}, so the run can count as missing {when}"
        )
        yield (
            message,
            f'set `cron: "{starts[0].cron}"` and `timezone: {starts[0].timezone}` under `nightly` in the policy',
        )
    elif watches and grace < timedelta(days=1):
        early = [one for one in due if _starts_between(watches, one, one + grace)]
        if deadlines := [one + grace for one in early if not _starts_between(watches, one + grace, one + timedelta(days=1))]:
            latest = max(one.time() for one in deadlines)
            yield (
                f"the watch job runs at {watches[0]}, before the grace period ends, so it reports a missing run late",
                f"run `pipelines init` again with `--watch-cron '{latest.minute} {(latest.hour + 1) % 24} * * *'`",
            )


def unrequired_clusters(clusters: Sequence[str], required: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield a message and a hint if the gate does not wait for some of the clusters."""
    if others := [name for name in clusters if name not in required]:
        yield f"the gate opens without a result from {format_list(others)}", "add them to a requirement's `clusters:`"


def _find_cluster_mismatches(policy: Policy, clusters: set[str]) -> Iterator[Problem]:
    """Find clusters that only the policy has, or only the pipelines."""
    lists: dict[tuple[str | int, ...], tuple[str, ...]] = {
        ("requirements", number): one.clusters for number, one in enumerate(policy.requirements)
    }
    for message, hint in unrequired_clusters(sorted(clusters), set[str]().union(*lists.values())):
        yield warning_at_key(Path(policy.path), ("requirements",), "policy-mismatch", message, hint)
    lists["nightly",] = policy.nightly.clusters if policy.nightly else ()
    for keys, names in lists.items():
        if missing := [name for name in names if name not in clusters]:
            message = f"the policy expects results from {format_list(missing)}, but no nightly job runs there"
            hint = f"list the same clusters in the policy and in {PROJECT_FILE}, and run `pipelines init` again"
            yield warning_at_key(Path(policy.path), (*keys, "clusters"), "policy-mismatch", message, hint)


def _find_digest_mismatches(definitions: Sequence[PipelineDefinition], policy: Policy) -> Iterator[Problem]:
    """Find gate jobs that pass no digest although the policy matches by digest, and the reverse."""
    with_input = {
        (one.platform, file_name(one.path))
        for one in definitions
        if any(runs_command(job, "ci gate") and mentions(one, job, "CHAOS_DIGEST") for job in one.jobs)
    }
    for definition, job in ((one, job) for one in definitions for job in one.jobs):
        calls = [call for _, call in calls_of(job, *GATE_COMMANDS)]
        if any(Path(name).name != Path(policy.path).name for call in calls for name in call.option_values("--policy")):
            continue
        if (definition.platform, file_name(called_file(job))) in with_input:
            key = "with" if job.node.child("uses") is not None else "parameters"
            given, addition = bool(scalar_text(node_at(job.node, key, "digest")).strip()), f"`{key}: {{digest: tested}}`"
        elif calls and not mentions(definition, job, "CHAOS_DIGEST") and not PLATFORMS[definition.platform].single_pipeline:
            given, addition = any("--digest" in call.words for call in calls), "`--digest FILE`"
        else:
            continue
        if given != (policy.match == "digest"):
            message = f"the policy has `match: {policy.match}`, but {job.id} passes {'a' if given else 'no'} digest to the gate"
            hint = "remove the digest, or set `match: digest`" if given else f"add {addition}, or set `match: commit`"
            yield as_warning(problem_at(definition, job.position, "policy-mismatch", message, f"{hint} in the policy"))


def find_unrun_scenarios(project: ProjectSettings, policy: Policy) -> Iterator[Problem]:
    """Find required scenarios that ``ci run`` leaves out, or that no file defines."""
    search = ("-lzw", "-e", "objectives", "-e", "scenarios", "--", "*.yaml", "*.yml", "*.json")
    found = git_output(project.folder, "grep", "--untracked", *search).split("\0")
    needs_files = any(selects_by_filter(one) for one in policy.requirements if one.mode == "blocking")
    prefix = git_output(project.folder, "rev-parse", "--show-prefix")
    patterns = [one.removeprefix("./") for one in policy.files or ("*",)]
    counted = [name for name in (*project.scenarios, *found) if any(fnmatchcase(prefix + name, one) for one in patterns)]
    scenarios: list[Scenario] = []
    defined: set[str] = set()
    labels: list[PastScenario] = []
    for name in dict.fromkeys((*project.scenarios, *counted)):
        path = project.folder / name
        file = parse_scenarios(path.read_bytes(), path=str(path)).value if path.is_file() else None
        is_invalid = file is None and path.is_file() and is_meant_as_scenario_file(name, path.read_bytes())
        if is_invalid and needs_files and name not in project.scenarios:  # `lint` reports the listed files
            message = f"{name} has errors, so the gate cannot determine the required scenarios"
            hint = f"run `meshkit-chaos lint {shlex.quote(name)}`, or list only your scenario files in the policy's `files`"
            yield warning_at_key(project.policy_file, ("files",), "unknown-scenario", message, hint)
        if file is None or (policy.files and name not in counted):
            continue
        defined |= {*(one.id for one in file.scenarios), *file.was.values()}
        listed = name in project.scenarios
        own = [DefinedScenario(scenario=one, file=name, commit="").labels for one in file.scenarios]
        labels += own
        scenarios += file.scenarios
        left_out = {
            one.scenario: one for one in own if not listed or (project.tags and not have_common_name(project.tags, one.tags))
        }
        for number, requirement in enumerate(policy.requirements):
            missing = [one for one in select_scenarios(requirement, left_out.values()) if one in left_out]
            if missing and requirement.mode == "blocking":
                message = f"{requirement.id} requires {format_list(missing)} from {name}, which no nightly job runs"
                hint = (
                    f"extend or remove `tags` in {PROJECT_FILE}" if listed else f"add {name} to `scenarios` in {PROJECT_FILE}"
                )
                yield warning_at_key(project.policy_file, ("requirements", number), "scenario-not-run", message, hint)
    for number, requirement in enumerate(policy.requirements if defined else ()):
        for message, hint in _selection_problems(requirement, defined, labels) if requirement.mode == "blocking" else ():
            yield warning_at_key(project.policy_file, ("requirements", number), "unknown-scenario", message, hint)
    if policy.files and not counted and not prefix:  # below the root, the patterns may name files outside the project
        hint = f"use paths from the repository's root, such as {format_list(project.scenarios)}"
        yield warning_at_key(project.policy_file, ("files",), "unknown-scenario", "`files` matches no scenario file", hint)
    for keys, message, hint in _unknown_names(policy, scenarios, labels) if scenarios else ():
        yield warning_at_key(project.policy_file, keys, "unknown-scenario", message, hint)


def _unknown_names(
    policy: Policy, scenarios: Sequence[Scenario], labels: Sequence[PastScenario]
) -> Iterator[tuple[tuple[str | int, ...], str, str]]:
    """Yield the policy's keys, a message and a hint for each required module or objective that the scenarios lack."""
    for module in policy.exercised_within:
        if not any(have_common_name([module], one.modules) for one in labels):
            yield ("exercised_within", module), f"no scenario tests the module {module}", "add it to a scenario's `modules`"
    for number, requirement in enumerate(policy.requirements):
        selected = select_scenarios(requirement, labels) if requirement.mode == "blocking" else ()
        for scenario in (one for one in scenarios if one.id in selected):
            available = [one.id for one in scenario.objectives if not one.informational]
            if unknown := [name for name in requirement.objectives if name not in available]:
                message = f"{scenario.id} has no objective {format_list(unknown)} that counts towards its verdict"
                yield ("requirements", number, "objectives"), message, f"available: {format_list(available)}"


def _find_class_mismatches(project: ProjectSettings, policy: Policy) -> Iterator[Problem]:
    """Find blocking requirements whose environment class no nightly job has."""
    paths = [project.folder / name for name in nightly_environments(project)]
    loaded = [load_environment_if_valid(path) for path in paths if path.is_file()]
    classes = [one.class_name for one in loaded if one is not None]
    for number, requirement in enumerate(policy.requirements if 0 < len(classes) == len(paths) else ()):
        if requirement.mode == "blocking" and not any(map(requirement.accepts_class, classes)):
            message = f"{requirement.id} requires the class {requirement.environment_class}, in which no nightly job runs"
            hint = f"write `environment_class: {classes[0]}-*`, or add such an environment to {PROJECT_FILE}"
            yield warning_at_key(project.policy_file, ("requirements", number), "policy-mismatch", message, hint)


def _selection_problems(requirement: Requirement, ids: set[str], labels: Sequence[PastScenario]) -> Iterator[tuple[str, str]]:
    """Yield a message and a hint if a requirement names unknown scenarios or selects too few. ``ids`` includes former ids."""
    unknown = [pattern for pattern in requirement.scenarios if not any(fnmatchcase(name, pattern) for name in ids)]
    for pattern in unknown:
        yield f"no scenario matches {pattern!r}", f"available: {format_list(sorted(ids))}"
    count = len(select_scenarios(requirement, labels))
    if not unknown and count < requirement.at_least:
        keys = [f"`{key}`" for key in ("scenarios", "tags", "modules", "severity") if getattr(requirement, key)]
        yield (
            f"{requirement.id} selects {format_count(count, 'scenario')}, but the gate needs at least {requirement.at_least}",
            f"correct the requirement's {format_list(keys)}, or add a scenario that matches",
        )
