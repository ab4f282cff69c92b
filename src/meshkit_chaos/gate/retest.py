"""What a run needs to know from the gate: the policy's known failures, and the tests that are required of a given commit.

In a retest, the system comes from the commit. The scenario file, its scripts, and the environment file's keys for measuring and
injecting faults come from the commit that sets the build's limits.
"""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from meshkit_chaos.base.errors import CannotRun, ChaosError, UsageError
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.base.logs import logger
from meshkit_chaos.environments.tested_files.checkout import Checkout, Retest, is_outside
from meshkit_chaos.environments.tested_files.declarations import hash_settings
from meshkit_chaos.gate.evidence.branches import Branches, find_default_ref, find_policy_branch
from meshkit_chaos.gate.evidence.scenarios import GitScenarios
from meshkit_chaos.gate.policy import selection
from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.gate.policy.required import DefinedScenario
from meshkit_chaos.gate.reading import read_policy
from meshkit_chaos.scenario.environment.inheritance import merge_with_bases
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.loading import load_environment
from meshkit_chaos.scenario.project.lookup import find_project
from meshkit_chaos.scenario.project.settings import is_file_name
from meshkit_chaos.scenario.selection import select_scenarios

_KEYS_OF_THE_BUILD: Final = ("name", "ready")
"""Keys that stay the build's own although they are no settings. An older build may lack a newer readiness check."""


def read_known_failures() -> dict[str, tuple[str, ...]]:
    """Return the project's known failures. A missing or broken policy has none, and is reported by `lint` and the gate."""
    try:
        return _list_known_failures(read_policy(find_project(Path()).policy_file, None))
    except ChaosError:
        return {}


def _list_known_failures(policy: Policy) -> dict[str, tuple[str, ...]]:
    """Return the objectives that are expected to fail, by scenario."""
    scenarios = (known.scenario for known in policy.known_failures)
    return {name: tuple(known.objective for known in policy.known_failures_of(name)) for name in scenarios}


def open_required_tests(build: str, *, policy_ref: str | None, branch: str = "") -> tuple[GitScenarios, Policy]:
    """Return what git requires of a build, and the policy. Raises UsageError."""
    checkout = Checkout.containing(Path())
    if checkout is None or not (commit := checkout.resolve(build)):
        raise UsageError(f"--build {build!r} is not a commit in this repository", hint="fetch it first")
    policy = Policy(path="", digest="", requirements=(), own_branch=find_policy_branch(policy_ref, Path()))
    if (ref := policy_ref or find_default_ref(policy)) is None:
        raise UsageError("the default branch, which has the required scenarios, is unknown", hint="pass it as --policy-ref")
    if checkout.read(ref, checkout.name_of(file := find_project(Path(), ref).policy_file)) is not None:
        policy = read_policy(file, ref)
    source = Branches(policy, ref, checkout.root).find_limit_source(commit, [branch] if branch else [])
    if not source.commit:
        raise UsageError(f"--policy-ref {ref!r} is not a commit in this repository", hint="fetch it first")
    if source.obstacle:
        raise UsageError(source.obstacle.cause, hint=source.obstacle.command)
    return GitScenarios(checkout, policy, source, commit), policy


def choose_scenarios(
    git: GitScenarios, policy: Policy, defined: Sequence[DefinedScenario], *, patterns: Sequence[str], tags: Sequence[str] = ()
) -> list[DefinedScenario]:
    """Return the selected scenarios among ``defined``. Without a selection, they are those that the policy requires."""
    labels = [*(one.labels for one in defined), *git.required.on_trunk]
    required = {name for one in policy.requirements for name in selection.select_scenarios(one, labels)}
    is_complete = len(defined) == len(git.required.defined)
    selected = select_scenarios([one.scenario for one in defined], patterns=patterns, tags=tags, from_all_files=is_complete)
    is_chosen = patterns or tags or not policy.requirements
    return [one for one in defined if one.scenario in selected and (is_chosen or one.scenario.id in required)]


def prepare_run(
    build: str | None,
    *,
    policy_ref: str | None,
    branch: str,
    file: Path,
    environment: str | None,
    patterns: Sequence[str],
    tags: Sequence[str],
) -> tuple[Retest | None, dict[str, tuple[str, ...]]]:
    """Return the plan for running the selected scenarios of one file on the commit ``build``, and the known failures.

    Without ``build``, the checkout is tested as it is, and its own policy applies. Raises UsageError, and CannotRun if the file
    has no such scenario.
    """
    if not build:
        return None, read_known_failures()
    git, policy = open_required_tests(build, policy_ref=policy_ref, branch=branch)
    name = git.checkout.name_of(file)
    in_file = [defined for defined in git.required.defined if defined.file == name]
    if not (chosen := choose_scenarios(git, policy, in_file, patterns=patterns, tags=tags)):
        known = format_list(f"{defined.scenario.id} in {defined.file}" for defined in git.required.defined) or "none"
        raise CannotRun(f"nothing was run: {name} has no such scenario in {git.source}", hint=f"the scenarios are: {known}")
    given = git.checkout.name_of(environment) if environment and is_file_name(environment) else ""
    return _plan_retest(git, chosen, given), _list_known_failures(policy)


def _plan_retest(git: GitScenarios, chosen: Sequence[DefinedScenario], given: str) -> Retest:
    ids, file = {one.scenario.id for one in chosen}, chosen[0].file
    versions = (
        [one for one in git.scenarios_at(first.commit) if one.file == file and one.scenario.id in ids] for first in chosen
    )
    scenarios = max(versions, key=len)  # a build that adds a scenario has the file with all of them
    if left := ids - {one.scenario.id for one in scenarios}:
        logger.warning(f"warning: another version of {file} defines {format_list(sorted(left))}; name them in a second run")
    first = scenarios[0]
    files = {file: git.checkout.read(first.commit, file) or b""}
    if defining := git.load_files(first.commit).get(file):
        files |= {name: git.checkout.read(first.commit, name) or b"" for name in defining.rule_files}
    wanted = given or first.environment
    path, own = git.path_in_build(wanted), {one.environment for one in git.scenarios_at(git.build)} - {""}
    path = own.pop() if len(own) == 1 and not given and path not in git.list_files(git.build) else path
    description = git.load_environment(git.build, path)
    if required := git.load_environment(first.commit, wanted):
        if description is None:
            raise CannotRun(f"the build has no valid environment file {path}", hint="pass one of its files as --env")
        scripts = (name for one in scenarios for name in git.list_scripts(one, required))
        files |= {name: git.checkout.read(first.commit, name) or b"" for name in scripts}
        files |= _merge_environment(git, description, required, first.commit)
    return Retest(
        checkout=git.checkout,
        commit=git.build,
        branch=_choose_branch_label(git),
        file=file,
        origin=chosen[0].where,
        is_self_contained=all(defined.commit == git.build for defined in git.required.defined),
        scenarios=tuple(one.scenario.id for one in scenarios),
        environment=path if path != first.environment and not is_outside(path) else "",
        files={name: data for name, data in files.items() if data != git.checkout.read(git.build, name)},
        description=description,
        built_from_commit=git.policy.built_from_commit,
    )


def _choose_branch_label(git: GitScenarios) -> str:
    """Return the protected branch that has the build, or ``unmerged``, so that its results are not taken for that branch's."""
    source = git.source
    if source.branch or source.base != git.build:
        return source.branch or "unmerged"
    return source.ref if git.checkout.resolve(f"refs/heads/{source.ref}") else ""


def _merge_environment(
    git: GitScenarios, own: EnvironmentDescription, required: EnvironmentDescription, commit: str
) -> dict[str, bytes]:
    """Return the build's environment file with each key of the required version that leaves the system as it is."""
    keys, wanted = _read_keys(git, git.build, own.path), _read_keys(git, commit, required.path)
    if isinstance(keys.get("ports"), list) and isinstance(wanted.get("ports"), list):
        wanted["ports"] = list(dict.fromkeys((*keys["ports"], *wanted["ports"])))
    merged = keys
    for key in [one for one in (wanted | keys) if one not in _KEYS_OF_THE_BUILD] * 2:  # one key may need another
        candidate = {name: value for name, value in (merged | {key: wanted.get(key)}).items() if value is not None}
        if candidate != merged:
            loaded = load_environment(json.dumps(candidate).encode(), path=own.path).value
            merged = candidate if loaded and hash_settings(loaded) == hash_settings(own) else merged
    return {} if merged == keys else {own.path: json.dumps(merged, indent=2, ensure_ascii=False).encode()}


def _read_keys(git: GitScenarios, commit: str, path: str) -> dict[str, Any]:
    data = git.checkout.read(commit, path) or b""
    root = merge_with_bases(data, path=path, read_base=lambda base: git.checkout.read(commit, base)).parsed.root
    return {key: value for key, value in (root.data if root else {}).items() if key not in ("extends", "remove")}
