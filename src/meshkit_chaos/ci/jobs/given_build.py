"""``ci run --build``: runs what the gate requires of a commit, whichever commit the pipeline has checked out."""

import os
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import groupby
from pathlib import Path

from msgspec import structs

from meshkit_chaos.base.errors import CannotRun, UsageError
from meshkit_chaos.base.git import git_output
from meshkit_chaos.base.logs import logger
from meshkit_chaos.ci.jobs.context import JobContext
from meshkit_chaos.ci.jobs.run import RunJobOptions, Target, build_request, ends_early, run_file, select_targets
from meshkit_chaos.ci.jobs.steps import Steps
from meshkit_chaos.ci.jobs.workspace import BINARIES, build_and_keep
from meshkit_chaos.gate.evidence.scenarios import GitScenarios
from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.gate.policy.required import DefinedScenario
from meshkit_chaos.gate.retest import choose_scenarios, open_required_tests
from meshkit_chaos.run.builds.given_commit import sharing_checkout
from meshkit_chaos.run.request import Selection, Timing, choose_seed
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed, is_virtual
from meshkit_chaos.scenario.project.settings import PROJECT_FILE, ProjectSettings, is_file_name


def run_given_build(
    steps: Steps,
    job: JobContext,
    project: ProjectSettings,
    options: RunJobOptions,
    *,
    build: str,
    environment: str | None,
    cluster: str | None,
    holds_secrets: bool,
) -> None:
    """Run a build's required scenarios in the named environment or cluster, or else in all required ones."""
    if options.shard or options.night is not None or options.trigger not in (None, "on-demand"):
        raise UsageError("--build starts an on-demand run, so it takes no --shard, --night or other --trigger")
    ref = f"refs/remotes/origin/{job.trusted_branch}"  # a tag could have the short name
    git, policy = open_required_tests(build, policy_ref=ref)
    if holds_secrets:
        _require_review(git)
    job = structs.replace(job, commit="", tag="", branch=git.source.branch or _find_branch(git.build))
    options = replace(options, trigger="on-demand")
    runs = plan_given_build(git, policy, options, select_targets(project, environment, cluster), is_named=bool(environment))
    if not runs:
        hint = "for a running system, deploy that commit, and set the input `deployed` (--deployed)"
        raise CannotRun(f"nothing was run: this job has no required scenario of commit {git.build[:12]} to run", hint=hint)
    folder, kept = BINARIES.absolute(), list[Path | None]()

    def build_binaries(path: str) -> Path | None:
        kept.append(build_and_keep(steps, path, taken=kept, folder=folder))
        return kept[-1]

    with sharing_checkout(build_binaries if options.native else None):
        for target, scenarios in runs:
            file = _relative(git, scenarios[0].file)
            if ends_early(steps, file):
                return
            selection = Selection(patterns=tuple(defined.scenario.id for defined in scenarios))
            timing = Timing(
                seed=choose_seed(options.seed, None), repeat=options.repeat, retries=options.retries, spread=project.spread
            )
            run_file(
                steps,
                job,
                target,
                build_request(job, target, options, file, selection, timing),
                build=git.build,
                policy_ref=ref,
            )


def plan_given_build(
    git: GitScenarios, policy: Policy, options: RunJobOptions, targets: list[Target], *, is_named: bool
) -> list[tuple[Target, list[DefinedScenario]]]:
    """Return the target and the scenarios of each ``run`` command. ``is_named``: the user chose the environment."""
    chosen = choose_scenarios(git, policy, git.required.defined, patterns=options.scenarios)
    return [pair for pair in _assign(git, chosen, targets, is_named=is_named) if _can_test(git, *pair, options)]


def _require_review(git: GitScenarios) -> None:
    """Raise UsageError unless the build is the pipeline's own commit, or was once the tip of a protected branch.

    It is not enough that such a branch contains the build: a reviewer may not see what a later commit of a pull request undid.
    """
    tips = git_output(git.checkout.root, "rev-list", "--first-parent", git.source.commit).split()
    if git.build not in (git.checkout.resolve("HEAD"), *tips):
        raise UsageError(
            f"this job has secrets, so it does not run commit {git.build[:12]}, which was never the tip of a protected branch",
            hint=f"merge the commit and test the merge, list its branch under `branches` in {PROJECT_FILE}, or start the "
            "pipeline on a branch or tag that points to the commit",
        )


def _find_branch(commit: str) -> str:
    """Return a branch that has an unmerged commit, so that its results are not taken for those of the default branch."""
    names = git_output(Path(), "for-each-ref", "--format=%(refname:lstrip=3)", f"--contains={commit}", "refs/remotes/origin/")
    return next(iter(names.split()), "")


def _assign(
    git: GitScenarios, chosen: Sequence[DefinedScenario], targets: list[Target], *, is_named: bool
) -> Iterator[tuple[Target, list[DefinedScenario]]]:
    """Yield each version of a scenario file with each target on which this job must run it."""
    places, clusters = git.required.places, {target.cluster.id: target for target in targets if target.cluster}
    required = targets
    if places and not is_named:  # the build's branch may have other environments than the pipeline's
        required = [
            replace(own, environment=_relative(git, place.path)) if place.path else own
            for place in places
            if (own := clusters.get(place.cluster, None if place.cluster else Target()))
        ]
    is_first_job = not (places and places[0].cluster) or places[0].cluster in clusters
    for _, group in groupby(
        sorted(chosen, key=lambda defined: (defined.file, defined.commit)), key=lambda defined: (defined.file, defined.commit)
    ):
        scenarios = list(group)
        if is_named or scenarios[0].file in git.required.project_files:
            yield from ((target, scenarios) for target in required)
        elif is_first_job:  # a file that the project does not list must pass once, anywhere
            yield from ((target, scenarios) for target in ([Target()] if scenarios[0].environment else required[:1]))


def _can_test(git: GitScenarios, target: Target, scenarios: Sequence[DefinedScenario], options: RunJobOptions) -> bool:
    """Return whether a target is known to run the build. Otherwise another build's failure would stay with this one."""
    name, first = target.environment or scenarios[0].environment, scenarios[0]
    path = git.checkout.name_of(name) if target.environment else name
    known = git.load_environment(git.build, path) or git.load_environment(first.commit, path)
    is_running = not (is_deployed(known) or is_virtual(known)) if known else bool(name) and not is_file_name(name)
    if is_running and not options.deployed:
        logger.warning(f"warning: {first.file} is not run on {name}, because that running system may have another build")
    return options.deployed or not is_running


def _relative(git: GitScenarios, name: str) -> str:
    return os.path.relpath(git.checkout.root / name)
