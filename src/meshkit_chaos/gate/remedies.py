"""Suggested commands that would open a closed gate: reruns, and overrides that accept exactly what was measured."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.gate.cases import RequiredScenario
from meshkit_chaos.gate.comparing import objective_of
from meshkit_chaos.gate.decision import Item
from meshkit_chaos.gate.scenario_files import Defined
from meshkit_chaos.gate.selecting import in_class
from meshkit_chaos.gate.waiving import missed
from meshkit_chaos.history.clusters import cluster_of
from meshkit_chaos.history.commands import run_command, subject_options
from meshkit_chaos.history.model import PastScenario, RunContext
from meshkit_chaos.slo import Duration

_STEP: Final = 10**7
"""Accepted times are rounded up to hundredths of a second."""
_USUAL: Final = 10**10
"""The injection window to suggest if the failure occurred at a fixed offset and so has no window."""
_WHO: Final = "--reason … --ticket … --author … --approver …"


def override_commands(about: RequiredScenario, objectives: Sequence[str]) -> list[str]:
    """Return the ``gate override`` commands that accept all failures of these objectives.

    They accept the longest time, or the number of failed runs for an objective without a measured end.
    """
    times: dict[str, int] = {}
    counts: dict[str, int] = {}
    for name in objectives:
        bad = [one for _, one in missed(about.every, name) if one is not None]
        ends = [one.hi for one in bad if one.hi is not None]
        if ends and len(ends) == len(bad):
            times[name] = max((*ends, *_passing_times(about, name)))
        else:
            counts[name] = max(1, len(bad))
    commands = [_command(about, tuple(times), _within(max(times.values())))] if times else []
    return commands + ([_command(about, tuple(counts), f"--failing-runs {max(counts.values())}")] if counts else [])


def _passing_times(about: RequiredScenario, objective: str) -> list[int]:
    """Return an objective's measured times if the build raised its limit, because an override must cover them too.

    See ``check_raised_limit``.
    """
    if about.eased is None or all(one.objective != objective for one in about.eased.easings):
        return []
    found = (objective_of(run, objective) for result in about.every for run in result.runs)
    return [one.hi for one in found if one is not None and one.hi is not None]


def measured_command(about: RequiredScenario, objective: str) -> str:
    """Return the command that accepts an objective's longest measured time, although it met the run's own limit."""
    found = (objective_of(run, objective) for result in about.own for run in result.runs)
    return _command(about, (objective,), _within(max((one.hi or 0 for one in found if one is not None), default=0)))


def _within(longest: int) -> str:
    """Format a time as a ``--within`` option, rounded up to hundredths of a second."""
    return f"--within {-(-longest // _STEP) / 100:g}s"


def nights_command(about: RequiredScenario, objectives: Sequence[str], nights: int) -> str:
    """Return the ``gate override`` command that accepts a number of failed nights for these objectives."""
    return _command(about, objectives, f"--failing-runs {nights}")


def moments_command(about: RequiredScenario, strikes: int, spread: int, *, cluster: str) -> str:
    """Return the command that reruns a scenario ``repeats`` times at different offsets of an injection window."""
    return rerun_command(about, "--repeat", str(strikes), "--spread", str(Duration(spread or _USUAL)), cluster=cluster)


def rerun_command(about: RequiredScenario, *more: str, cluster: str = "", runs: int = 0) -> str:
    """Return the command that reruns a scenario for the build, with the options of an earlier run.

    The options come from a run of this build if possible, and from ``cluster`` if one is given.
    """
    one = _planned(about, cluster)
    if one is None or one.in_build is None:
        return _run(about, more, cluster, runs)
    if about.scenario in one.in_build and one.commit not in about.subject.aliases and not one.stricter:
        own = structs.replace(one, file=one.in_build[about.scenario], own_environment="")
        return _run(replace(about, defined=own), more, cluster, runs)
    return " && ".join([*_restore(one), _run(replace(about, scenario=one.scenario.id), more, cluster, runs)])


def defined_command(about: RequiredScenario, cluster: str = "") -> str:
    """Return the command that runs a scenario as defined by the commit that sets the limits."""
    return " && ".join([*_restore(_planned(about, cluster)), _run(about, (), cluster, 0)])


def with_environment_step(item: Item, about: RequiredScenario) -> Item:
    """Add a manual step if the build's own environment file or scripts lack something that the scenario needs."""
    planned = (_planned(about, cluster) for cluster in ("", *about.requirement.clusters))
    restored = (one for one in planned if one and any(line.startswith(tuple(_restore(one))) for line in item.commands))
    steps = dict.fromkeys(step for one in restored for step in _manual_steps(one))
    if not steps:
        return item
    remedy = f"in a checkout of the build, first {', and '.join(steps)}, without committing; then {item.remedy}"
    return structs.replace(item, remedy=remedy)


def _manual_steps(one: Defined) -> Iterator[str]:
    """Describe the manual edits that a checkout of the build needs before it can run a required scenario."""
    commit = f"commit {one.commit[:12]}"
    if one.lacks:
        yield f"copy only {', '.join(one.lacks)} from {one.environment} of {commit} into {one.own_environment}"
    if one.changed_scripts:
        yield (
            f"take over any changes that the scenario needs from {', '.join(one.changed_scripts)} of {commit}, but none that "
            "configure the system"
        )


def was_run_in(about: RequiredScenario, cluster: str) -> bool:
    """Return whether an earlier run shows a cluster's environment, so that a command can be suggested for it."""
    return any(cluster_of(one) == cluster for one in about.models)


def _planned(about: RequiredScenario, cluster: str) -> Defined | None:
    """Return the required scenario, with the files to restore for the environment that the command will use."""
    if (one := about.defined) is None:
        return None
    return about.with_env_option.get((one.file, one.scenario.id), {}).get(_context(about, cluster).environment, one)


def _context(about: RequiredScenario, cluster: str) -> RunContext:
    """Return the run options that a suggested command reuses from an earlier result."""
    model = _model(about, cluster)
    context = model.context if model is not None else RunContext()
    if model is not None and model not in (*about.own, *about.siblings):
        context = context.without_values()
    if (one := about.defined) is None:
        return context
    of_other_file = context.environment in {other.environment for other in about.variants} - {one.environment}
    if of_other_file or (one.own_environment and context.environment == one.environment):
        context = context.without_environment()
    return context.with_file(one.file)


def _run(about: RequiredScenario, more: Sequence[str], cluster: str, runs: int) -> str:
    """Build the ``meshkit-chaos run`` command for a required scenario, with its repeats and subject labels."""
    context, one = _context(about, cluster), about.defined
    planned = one.scenario.repeats.up_to if one is not None else 1  # fewer repeats would be less strict
    if not more and (runs := runs or about.requirement.runs) > planned:
        more = ("--repeat", str(runs))
    if one is not None and not context.environment and not one.environment:
        more = ("--env", "…", *more)
    elif one is not None and not context.environment and one.own_environment not in ("", one.environment):
        more = ("--env", one.own_environment, *more)
    pairs, model = dict(about.subject.pairs), _model(about, cluster)
    branch = about.branch or next(iter(about.subject.branches), "")
    cluster = cluster or (cluster_of(model) if model is not None else "")
    pairs |= {key: value for key, value in (("branch", branch), ("cluster", cluster)) if value}
    return run_command(about.scenario, context, [*more, *subject_options(pairs)])


def _model(about: RequiredScenario, cluster: str) -> PastScenario | None:
    """Return the earlier result whose options a suggested command reuses.

    That is the best candidate, unless only another environment is known to produce a verdict.
    """
    models = [one for one in about.models if cluster in ("", cluster_of(one))]
    if not models or models[0] not in about.own:
        return next(iter(models), None)
    alike = (one for one in models if one.scenario == models[0].scenario and cluster_of(one) == cluster_of(models[0]))
    decided = [one for one in alike if one.verdict in ("pass", "fail") and in_class(about.requirement, one)]
    if decided and all(one.context.environment != models[0].context.environment for one in decided):
        return decided[0]
    return models[0]


def _restore(one: Defined | None) -> list[str]:
    """Return the ``git restore`` command that fetches a scenario's files, or an empty list if none is needed."""
    if one is None or not one.restore:
        return []
    return [shlex.join(["git", "restore", "--source", one.commit[:12], "--", one.file, *one.needs])]


def _command(about: RequiredScenario, objectives: Sequence[str], number: str) -> str:
    """Build a ``gate override`` command for the build. ``accept_option`` is ``--within …`` or ``--failing-runs …``."""
    subject = about.subject
    digest = next(iter((*subject.digests, *subject.members.values())), "…")
    pairs = {"commit": subject.commit} if subject.commit else {"digest": digest}
    pairs |= {"branch": about.branch} if about.branch else {}
    second = "" if about.renewed.isdisjoint(objectives) else " --second-approver …"
    names, build = shlex.join((about.scenario, *objectives)), shlex.join(subject_options(pairs))
    return f"meshkit-chaos gate override {names} {number} {build} {_WHO}{second}"
