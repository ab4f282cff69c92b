"""Step 3 of a decision: the next step for a case that closes the gate (rule 10)."""

import math
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.gate.decision.cases import Case, Outcome, Rerun
from meshkit_chaos.gate.decision.evidence import Build
from meshkit_chaos.gate.decision.recent_failures import RecentFailures
from meshkit_chaos.gate.decision.waivers import Waivers
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.gate.overrides.renewals import needs_second_approver
from meshkit_chaos.gate.overrides.validation import find_runs_to_accept
from meshkit_chaos.gate.regression.comparison import find_objective
from meshkit_chaos.history.model import PastScenario, RunContext
from meshkit_chaos.history.views.rerun_command import allowing_commands, format_run_command, subject_options
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed, is_virtual
from meshkit_chaos.slo import Duration

TIME_HEADROOM: Final = 1.25
"""A suggested override accepts this multiple of the longest time, because the next night may test the same system again."""
_OVERRIDE_NIGHTS: Final = 7
"""The default lifetime of an override. A suggested number of failed runs allows for that many more nights."""
_PLACEHOLDER: Final = "…"
_FIX: Final = "fix it and test the new build"
_IMPORT: Final = "import the results with `meshkit-chaos history import chaos-results/*`"


def advise(
    case: Case, outcome: Outcome, waivers: Waivers, recent: RecentFailures, file: Overrides
) -> tuple[str, tuple[str, ...]]:
    """Return the next step as text, and the commands in it."""
    if outcome.remedy:
        return _with_commands(outcome.remedy, outcome.commands), outcome.commands
    # Random offsets can miss a narrow defect, so a series starts with the offset that failed.
    replays = [replace(one, runs=1, offset=one.first_offset) for one in outcome.reruns if one.first_offset is not None]
    runs = tuple(dict.fromkeys(_format_rerun(case, one) for one in (*replays, *outcome.reruns)))
    if outcome.code in ("failed", "regression") and outcome.verdict == "fail" and runs:
        return f"{_FIX}; or, to get the complete results that an override needs, {_describe_reruns(case, outcome, runs)}", runs
    overrides = tuple(_format_overrides(case, outcome, waivers, recent, file))
    accept = f"accept {'the failing nights' if outcome.failing_nights else 'the result'} with an override"
    accept += f", merge the override{f' into {file.branch}' if file.branch else ''}"
    accept += ", and release this commit rather than the merge commit" if case.build.subject.given_commit else ""
    first = (
        _describe_reruns(case, outcome, runs) if runs else "wait for more passing nights" if outcome.failing_nights else _FIX
    )
    return first + (f"; or {_with_commands(accept, overrides)}" if overrides else ""), (*runs, *overrides)


def _can_retest(build: Build) -> bool:
    """Return whether ``run --build`` can test the build. A rebuild would not have the digests that the user gave."""
    subject = build.subject
    return bool(build.policy_ref and subject.full_hash) and (not subject.all_digests or subject.are_digests_inferred)


def _describe_reruns(case: Case, outcome: Outcome, commands: Sequence[str]) -> str:
    build, about = case.build, outcome.about
    if about and about.standing == "other-class" and not _has_accepted_environment(case, outcome.reruns[0]):
        wanted = case.requirement.environment_class
        if about.result.simulated and not (case.requirement.simulated and wanted):
            return "run it in a real environment; or, to try the gate out, set `simulated: accepted` in the policy"
        if about.result.environment_class.startswith(f"{wanted}-"):
            return f"write `environment_class: {wanted}-*` in the policy, because every class ends in a hash"
        return f"run it for this build with the --env of an environment whose `class` matches {wanted}, and {_IMPORT}"
    step = f"run it for this build, and {_IMPORT}"
    if any(_is_running(one.usual.environment) for one in outcome.reruns):
        return _with_commands(f"deploy this build to the running system; then {step}", commands)
    if not _can_retest(build):
        where = f"in a checkout of commit {build.subject.full_hash[:12]}" if build.subject.full_hash else "for this build"
        where += " with the binaries that you release" if build.subject.all_digests else ""
        return _with_commands(f"run it {where}, and {_IMPORT}", commands)
    # `run --build` makes neither git-ignored files nor prebuilt images, and the on-demand pipeline has another checkout.
    has_other_image = about and about.result.context.checkout and not about.result.context.edited_files
    if build.policy.built_from_commit or has_other_image:
        parts = format_list(build.policy.built_from_commit) or "its images and binaries"
        return _with_commands(f"check out commit {build.subject.full_hash[:12]} and build {parts} there; then {step}", commands)
    if build.policy.environments.file and all(one.offset is None for one in outcome.reruns):
        most = max(one.runs for one in outcome.reruns)
        inputs = f"build={build.subject.full_hash[:12]}" + (
            f", scenarios={case.scenario} and repeats={most}" if most > 1 else ""
        )
        step = f"start the on-demand pipeline with {inputs}, or {step}"
    return _with_commands(step, commands)


def _has_accepted_environment(case: Case, rerun: Rerun) -> bool:
    """Return whether the suggested command would run in an environment that the requirement accepts."""
    if rerun.slot.place.path or rerun.usual.template:
        return True
    named = rerun.usual.environment
    return named is not None and not is_virtual(named) and case.requirement.accepts_class(named.class_name)


def _is_running(environment: EnvironmentDescription | None) -> bool:
    return environment is not None and not is_deployed(environment) and not is_virtual(environment)


def _with_commands(step: str, commands: Sequence[str]) -> str:
    return f"{step}: {'; and '.join(commands)}" if commands else step


def _format_rerun(case: Case, rerun: Rerun) -> str:
    build, subject, slot, template = case.build, case.build.subject, rerun.slot, rerun.usual.template
    context = _choose_options(case, rerun, template)
    is_nightly = template is not None and template.subject.get("trigger") == "nightly" and bool(template.runs)
    window = rerun.window or ((template.runs[0].spread or 0) if template and is_nightly else 0)
    extra = ["--offset", str(Duration(rerun.offset))] if rerun.offset is not None else []
    extra += ["--repeat", str(rerun.runs)] if rerun.runs > (slot.defined.planned_runs if slot.defined else 1) else []
    extra += ["--spread", str(Duration(window))] if window and not (slot.defined and slot.defined.scenario.spread.ns) else []
    labels = dict(subject.pairs)
    if _can_retest(build):
        extra += ["--build", labels.pop("commit"), "--policy-ref", str(build.policy_ref)]
        extra += ["--deployed"] * _is_running(rerun.usual.environment)
    branch = next(iter(subject.branches), "unmerged" * build.is_unmerged)  # without one, it counts as the default branch
    labels |= {key: value for key, value in (("branch", branch), ("cluster", slot.place.cluster)) if value}
    relative = context.seen_from(build.directory)
    return format_run_command(
        slot.defined.scenario.id if slot.defined else case.scenario, relative, [*extra, *subject_options(labels)]
    )


def _choose_options(case: Case, rerun: Rerun, template: PastScenario | None) -> RunContext:
    """Return the options that select the scenario file and the environment, with paths from the repository's root."""
    build, defined, git = case.build, rerun.slot.defined, case.build.git
    usual = (template.context.redeployed or template.context) if template else RunContext()
    is_nightly = template is not None and template.subject.get("trigger") == "nightly"
    context = RunContext(options=usual.options, directory="." if build.directory else "")
    # Outside nightly runs, variables were somebody's experiment. Another build's values may name that build's image.
    environment = rerun.usual.environment
    variables = {
        key: value for key, value in usual.variables.items() if is_nightly and (not environment or key in environment.vars)
    }
    is_own = template is not None and build.subject.tested_by(template)
    context = context.with_variables(variables if is_own else dict.fromkeys(variables, _PLACEHOLDER))
    context = context.with_file(defined.file) if defined else context
    path = _PLACEHOLDER if rerun.usual.path is None else rerun.usual.path
    context = context.with_environment(path) if path else context.without_environment()
    if git is None or defined is None or not defined.commit:
        return context if build.subject.all_digests else structs.replace(context, built_from=usual.built_from)
    builds = environment is not None and any(one.build for one in environment.binaries.values())
    context = allowing_commands(context) if rerun.usual.uses_commands or (builds and _can_retest(build)) else context
    if builds and not _can_retest(build) and not build.subject.all_digests:
        return structs.replace(context, built_from=path or defined.environment)
    return context


def _format_overrides(case: Case, outcome: Outcome, waivers: Waivers, recent: RecentFailures, file: Overrides) -> Iterator[str]:
    """Yield the commands that accept the objectives' longest times or, if a run has no such time, their failed runs."""
    if outcome.failing_nights and outcome.acceptable:
        yield _format_override(case, outcome.acceptable, f"--failing-nights {outcome.failing_nights}", file)
        return
    times: dict[str, int] = {}
    counts: dict[str, int] = {}
    for name in outcome.acceptable:
        bad = [one.hi for _, one in find_runs_to_accept(waivers.measured, name)]
        if None in bad and name not in waivers.accepting:
            counts[name] = len(bad) + _OVERRIDE_NIGHTS * len({one.place for one in case.results if one.is_failure})
            continue
        # The earlier failures of rule 6, and the passes of a regression, are covered too.
        results = (*waivers.measured, *(one.result for one in recent.failures))
        seen = (find_objective(run, name) for result in results for run in result.runs)
        times[name] = max((one.hi for one in seen if one is not None and one.hi is not None), default=0)
    if times:
        yield _format_override(
            case, tuple(times), f"--within {math.ceil(max(times.values()) * TIME_HEADROOM / 10**8) / 10:g}s", file
        )
    if counts:
        yield _format_override(case, tuple(counts), f"--failing-runs {max(counts.values())}", file)


def _format_override(case: Case, objectives: Sequence[str], accept: str, file: Overrides) -> str:
    subject, policy, branch = case.build.subject, case.build.policy, case.build.limits.branch
    labels = {"commit": subject.commit} if subject.given_commit else {"digest": ",".join(subject.all_digests) or "…"}
    labels |= {"branch": branch} if branch and policy.protects(branch) else {}
    line = branch if policy.reviews(branch) else ""
    is_renewal = any(needs_second_approver(file, case.scenario, one, branch=line, now=case.build.now) for one in objectives)
    people = "--reason … --ticket … --author … --approver …" + " --second-approver …" * is_renewal
    names, build = shlex.join((case.scenario, *objectives)), shlex.join(subject_options(labels))
    return f"meshkit-chaos gate override {names} {accept} {build} {people}"
