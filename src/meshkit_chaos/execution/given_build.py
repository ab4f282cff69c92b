"""``run --build``: tests a commit with the scenarios that the gate requires of it, whatever is checked out.

The system comes from the commit. The scenario file, its scripts, and the environment file's keys for measuring and injecting
faults come from the commit that sets the build's limits.
"""

from __future__ import annotations

import contextlib
import json
import os
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from msgspec import structs

from meshkit_chaos.campaign.scenario_selection import select_scenarios
from meshkit_chaos.commit_builds.git_repository import SourceRepository
from meshkit_chaos.commit_builds.worktrees import scratch_worktree
from meshkit_chaos.errors import CannotRun, UsageError
from meshkit_chaos.execution.crashed_run_cleanup import needs_recovery
from meshkit_chaos.execution.native_builds import build_binaries
from meshkit_chaos.execution.run_command_orchestration import RunOptions, TargetOptions, choose_results_directory
from meshkit_chaos.gate import scenario_selection
from meshkit_chaos.gate.build_branch import Branches, find_default_ref, find_policy_branch
from meshkit_chaos.gate.git_scenario_loader import GitScenarios
from meshkit_chaos.gate.policy_and_override_reading import read_policy
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.gate.scenario_definition_types import DefinedScenario
from meshkit_chaos.git import git_output
from meshkit_chaos.input_files import load_environment_file
from meshkit_chaos.logs import logger
from meshkit_chaos.project.lookup import find_project
from meshkit_chaos.project.settings import is_file_name
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.environment_inheritance import merge_with_bases
from meshkit_chaos.scenario.yaml_file_loaders import load_environment
from meshkit_chaos.tested_files.checkout import Checkout, is_outside
from meshkit_chaos.tested_files.declarations import hash_settings, matches, source_paths
from meshkit_chaos.text_formatting import format_list

_KEYS_OF_THE_BUILD: Final = ("name", "ready")
"""Keys that stay the build's own although they are no settings. An older build may lack a newer readiness check."""


@dataclass(frozen=True, kw_only=True)
class Retest:
    """What a checkout of the build needs to run some required scenarios. Paths start at the repository's root."""

    scenarios: tuple[str, ...]
    environment: str
    """The build's environment file, if the scenario file does not name it."""
    files: dict[str, bytes]
    """The files whose content differs from the build's."""
    description: EnvironmentDescription | None


@dataclass
class _SharedCheckout:
    """The worktree and the binaries that the runs of one build share."""

    cleanup: contextlib.ExitStack
    build: Callable[[str], Path | None] | None
    worktree: Path | None = None
    supplied: tuple[str, ...] = ()
    built: dict[Path, Path | None] = field(default_factory=dict)


_shared: ContextVar[_SharedCheckout | None] = ContextVar("shared_checkout", default=None)


@contextlib.contextmanager
def sharing_checkout(build: Callable[[str], Path | None] | None = None) -> Iterator[_SharedCheckout]:
    """Make all ``run --build`` commands in the block, which must be for one commit, test the same binaries.

    ``build`` replaces the usual build. It takes an environment, and returns the value for ``run --built``.
    """
    with contextlib.ExitStack() as cleanup:
        shared = _shared.get() or _SharedCheckout(cleanup, build)
        cleanup.callback(_shared.reset, _shared.set(shared))
        yield shared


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


@contextlib.contextmanager
def in_given_build(
    target: TargetOptions, options: RunOptions, *, build: str, policy_ref: str | None
) -> Iterator[tuple[TargetOptions, RunOptions]]:
    """Work in a checkout of the build, and yield the options that run the required scenarios there."""
    if target.built is not None or "commit" in options.subject:
        raise UsageError(
            "--build cannot be combined with --built or --subject commit=…", hint="it builds and labels the commit"
        )
    git, policy = open_required_tests(build, policy_ref=policy_ref, branch=options.subject.get("branch", ""))
    name_of = git.checkout.name_of
    given = name_of(target.environment) if target.environment and is_file_name(target.environment) else ""
    defined = [one for one in git.required.defined if one.file == name_of(target.file)]
    if not (chosen := choose_scenarios(git, policy, defined, patterns=options.selection, tags=options.tags)):
        known = format_list(f"{one.scenario.id} in {one.file}" for one in git.required.defined) or "none"
        message = f"nothing was run: {name_of(target.file)} has no such scenario in {git.source}"
        raise CannotRun(message, hint=f"the scenarios are: {known}")
    retest, out = plan_retest(git, chosen, given), choose_results_directory(options.out).absolute()
    history = target.history if ":" in target.history else str(Path(target.history).absolute())
    labels = {"commit": git.build, "branch": git.source.branch or "unmerged"} | options.subject
    logger.info(f"testing commit {git.build[:12]} with the scenarios {chosen[0].where}")
    if not options.deployed:
        _reject_foreign_binaries(git, retest)
    with sharing_checkout() as shared, checked_out(git, retest, results=out) as root:
        if retest.environment:
            target = replace(target, environment=os.path.relpath(root / retest.environment))
        elif given and is_outside(given):
            target = replace(target, environment=str((git.checkout.root / given).resolve()))
        is_running = target.environment and not is_file_name(target.environment)
        environment = os.path.relpath(root / retest.description.path) if retest.description and not is_running else ""
        if (key := Path(environment).absolute()) not in shared.built:
            shared.built[key] = shared.build(environment) if shared.build else _build(environment, target, shared.cleanup)
        target = replace(target, built=shared.built[key])
        subject = {key: value for key, value in labels.items() if value}
        yield (
            replace(target, file=Path(os.path.relpath(root / chosen[0].file)), history=history),
            replace(options, selection=retest.scenarios, tags=(), subject=subject, supplied=tuple(retest.files), out=out),
        )


def _reject_foreign_binaries(git: GitScenarios, retest: Retest) -> None:
    """A member's binary that neither git nor a command supplies was built from whatever is checked out."""
    if retest.description is None or git.checkout.resolve("HEAD") == git.build:
        return
    for path in source_paths(structs.replace(retest.description, dependencies=())):
        if not is_outside(path) and not any(matches(name, (path,)) for name in git.list_files(git.build)):
            raise CannotRun(
                f"nothing was run: commit {git.build[:12]} does not have the binary {path}, and no command builds it",
                hint="give the binary a `build` command; or put that commit's binary there, and pass --deployed",
            )


def _build(environment: str, target: TargetOptions, cleanup: contextlib.ExitStack) -> Path | None:
    """Build an environment's binaries. Return the temporary directory with the report, or None if there is nothing to build."""
    description = load_environment_file(Path(environment)) if environment else None
    if description is None or not any(one.build for one in description.binaries.values()):
        return None
    out = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="meshkit-chaos-")))
    build_binaries(description, (), out=out, variables=target.variables, allow_commands=target.allow_commands)
    return out


def choose_scenarios(
    git: GitScenarios, policy: Policy, defined: Sequence[DefinedScenario], *, patterns: Sequence[str], tags: Sequence[str] = ()
) -> list[DefinedScenario]:
    """Return the selected scenarios among ``defined``. Without a selection, they are those that the policy requires."""
    labels = [*(one.labels for one in defined), *git.required.on_trunk]
    required = {name for one in policy.requirements for name in scenario_selection.select_scenarios(one, labels)}
    is_complete = len(defined) == len(git.required.defined)
    selected = select_scenarios([one.scenario for one in defined], patterns=patterns, tags=tags, from_all_files=is_complete)
    is_chosen = patterns or tags or not policy.requirements
    return [one for one in defined if one.scenario in selected and (is_chosen or one.scenario.id in required)]


def plan_retest(git: GitScenarios, chosen: Sequence[DefinedScenario], given: str) -> Retest:
    """Plan a run of some scenarios of one file, in the environment file ``given`` or else in the one that they name."""
    ids, file = {one.scenario.id for one in chosen}, chosen[0].file
    versions = (
        [one for one in git.scenarios_at(first.commit) if one.file == file and one.scenario.id in ids] for first in chosen
    )
    scenarios = max(versions, key=len)  # a build that adds a scenario has the file with all of them
    if left := ids - {one.scenario.id for one in scenarios}:
        logger.warning(f"warning: another version of {file} defines {format_list(sorted(left))}; name them in a second run")
    first = scenarios[0]
    files = {file: git.checkout.read(first.commit, file) or b""}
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
        scenarios=tuple(one.scenario.id for one in scenarios),
        environment=path if path != first.environment and not is_outside(path) else "",
        files={name: data for name, data in files.items() if data != git.checkout.read(git.build, name)},
        description=description,
    )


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


@contextlib.contextmanager
def checked_out(git: GitScenarios, retest: Retest, *, results: Path) -> Iterator[Path]:
    """Change into the same directory of a checkout that has the build and the retest's files, and yield its root."""
    here = git.checkout
    with sharing_checkout() as shared:
        # Kept binaries must be those of all runs, so no later run may need the worktree.
        is_own_test = not shared.build or all(one.commit == git.build for one in git.required.defined)
        if is_own_test and not retest.files and here.resolve("HEAD") == git.build and not here.list_edits(git.build):
            yield here.root  # it also has the files that git ignores
            return
        root = shared.worktree = shared.worktree or shared.cleanup.enter_context(_add_worktree(git))
        (root.parent / f"results-{len(list(root.parent.iterdir()))}").symlink_to(results.absolute())
        for name in shared.supplied:
            (root / name).unlink(missing_ok=True)
            git_output(root, "checkout-index", "--", name)
        shared.supplied = tuple(retest.files)
        _supply_files(git, retest, root)
        directory = root / here.name_of(Path.cwd() / "file").rpartition("/")[0]
        directory.mkdir(parents=True, exist_ok=True)
        with contextlib.chdir(directory):
            yield root


@contextlib.contextmanager
def _add_worktree(git: GitScenarios) -> Iterator[Path]:
    repository = SourceRepository.discover(git.checkout.root)
    with scratch_worktree(repository, "build", is_needed=_has_run_to_recover) as root:
        repository.check_out(repository.commit(git.build), root, variables={})
        yield root


def _has_run_to_recover(scratch: Path) -> bool:
    """Return whether ``recover`` may need the scripts of the worktree in this directory, which links to its runs' results."""
    return any(link.is_dir() and needs_recovery(link.resolve()) for link in scratch.glob("results-*"))


def _supply_files(git: GitScenarios, retest: Retest, root: Path) -> None:
    """Write the required test, and link the declared files that git does not have, such as secrets."""
    for name, data in retest.files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).unlink(missing_ok=True)
        (root / name).write_bytes(data)
        (root / name).chmod(0o755)  # it may be a script
    if (description := retest.description) is None:
        return
    secrets = (".env", *(one.file for one in description.secrets.values() if one.file))
    beside = (os.path.normpath(Path(description.path).parent / name) for name in secrets)
    for name in (*source_paths(description), *beside):
        is_in_git = any(matches(path, (name,)) for path in git.checkout.list_commit("HEAD"))
        if not (is_in_git or is_outside(name) or (root / name).exists()) and (git.checkout.root / name).exists():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).symlink_to(git.checkout.root / name)
