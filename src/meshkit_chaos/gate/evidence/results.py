"""Compares the test behind a stored result with the required test, by the result's record and by git."""

import posixpath
from collections.abc import Iterator

from msgspec import structs

from meshkit_chaos.base.formatting import format_duration
from meshkit_chaos.environments.binaries.version_overrides import settings_of
from meshkit_chaos.gate.decision.cases import Case
from meshkit_chaos.gate.decision.evidence import Examined, place_of
from meshkit_chaos.gate.decision.limits import pair_objectives, with_lower_limits
from meshkit_chaos.gate.decision.strictness import Relaxation, find_environment_relaxations, find_relaxations, has_limit
from meshkit_chaos.gate.decision.weaker_runs import find_stricter_scenario, with_missed_objectives
from meshkit_chaos.gate.evidence.sources import Sources
from meshkit_chaos.gate.policy.required import DefinedScenario
from meshkit_chaos.gate.policy.selection import is_simulated_result
from meshkit_chaos.history.model import PastScenario, RecordedScenarios
from meshkit_chaos.history.views.injection_windows import FIXED_OFFSET, distinct_windows
from meshkit_chaos.plan.upgrades import has_upgrade
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_virtual
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.project.release_tags import read_trees, releases_in_history


def examine(sources: Sources, case: Case, stored: PastScenario) -> Examined:
    """Examine a result of any build for a case."""
    git, file, variants = sources.git, stored.context.file, case.variants
    defined = next((one for one in variants if file in (one.file, git.path_in_build(one.file) if git else "")), None)
    defined = defined or min(variants, key=lambda one: len(_compare(sources, stored, one)), default=None)
    record, relaxations = sources.records.recorded(stored.invocation), _compare(sources, stored, defined)
    remeasured = _remeasure(sources, stored, defined, record) if defined and record and relaxations else stored
    beside = () if stored.runs else (one for one in sources.candidates if one.invocation == stored.invocation)
    is_simulated = any(map(is_simulated_result, (stored, *beside)))
    named = git.load_environment(defined.commit, defined.environment) if is_simulated and git and defined else None
    is_listed = any(one.path == place_of(stored, defined).path for one in sources.required.places)
    return Examined(
        stored=stored,
        remeasured=remeasured,
        defined=defined,
        record=record,
        build_content=sources.content_like(stored),
        relaxations=relaxations,
        known=case.known_failures_for(stored),
        is_pruned=sources.is_pruned(stored),
        is_simulated=is_simulated,
        replaces_real_environment=named is not None and not is_virtual(named) and not is_listed,
    )


def _remeasure(sources: Sources, stored: PastScenario, defined: DefinedScenario, record: RecordedScenarios) -> PastScenario:
    """Return the result of a less strict test with the required objectives and limits that it misses."""
    if (ran := record.scenarios.get(stored.scenario)) is None:
        return stored
    result, used = stored, record.environments.get(stored.scenario)
    required, wanted = _scenario_in(sources, defined, used), _required_environment(sources, stored, defined, used)
    # Another size shows nothing, and the samples of other builds are not pulled.
    is_same_size = not (wanted and used) or len(wanted.members) == len(used.members)
    if is_same_size and sources.subject.is_concerned_by(stored) and (stricter := find_stricter_scenario(required, ran, used)):
        result = with_missed_objectives(stored, sources.records.verdicts(stored.invocation, stricter))
    limits = {own.id: one.within.ns for one, own in pair_objectives(required, ran) if one.within and has_limit(one)}
    return with_lower_limits(result, limits)


def _compare(sources: Sources, result: PastScenario, defined: DefinedScenario | None) -> tuple[Relaxation, ...]:
    """Return the ways in which a result's test was less strict than a definition."""
    record = sources.records.recorded(result.invocation) if result.runs else None
    if record is None or result.scenario not in record.scenarios:
        is_needed = bool(sources.policy_ref and result.runs)
        return (Relaxation(sentence="its record cannot be read; pass the location with --artifacts"),) * is_needed
    if defined is None:
        return ()
    ran, used = record.scenarios[result.scenario], record.environments.get(result.scenario)
    required = _scenario_in(sources, defined, used)
    found = list(find_relaxations(required, structs.replace(ran, repeats=required.repeats)))  # runs are counted later
    if used and (wanted := _required_environment(sources, result, defined, used)):
        found += find_environment_relaxations(wanted, used)
    if required.spread.ns and FIXED_OFFSET in distinct_windows([result]):
        found.append(Relaxation(sentence=f"spread: {format_duration(required.spread.ns)} → a fixed injection offset"))
    if used and defined.commit:
        found += (Relaxation(sentence=one) for one in _compare_files(sources, result, defined, record, used))
    # Without a trusted ref, the build's own commit could relax the limits.
    if defined.commit and not sources.policy_ref:
        found += _compare(sources, result, sources.recorded_branch.find_definition(defined.scenario.id))
    return tuple(dict.fromkeys(found))


def _compare_files(
    sources: Sources, result: PastScenario, defined: DefinedScenario, record: RecordedScenarios, used: EnvironmentDescription
) -> Iterator[str]:
    git, path = sources.git, place_of(result, defined).path
    assert git is not None
    if git.is_excluded(result.context.file):
        yield f"a run of {result.context.file}, which the policy's `files` do not list"
    named = {defined.environment, *(one.environment for one in git.scenarios_at(git.source.base))}
    if record.default_environment and defined.environment and git.build and path not in named and git.was_ever_tracked(path):
        yield f"environment: {defined.environment} → {path}"
    wanted = _required_environment(sources, result, defined, used) or structs.replace(used, path=path)
    for script, digest in git.list_scripts(defined, wanted).items() if record.test else ():
        if record.test.get(script, git.list_files(git.build).get(script)) != digest:
            yield f"a different version of the script {script}"
    is_listed = any(one.path == path for one in sources.required.places)
    upgrading = wanted if is_listed else git.load_environment(defined.commit, defined.environment) or wanted
    if has_upgrade(defined.scenario) and upgrading.upgrade and (pattern := settings_of(upgrading, "old").release):
        yield from _compare_release(sources, record.release_trees.get(result.scenario, ()), pattern)


def _compare_release(sources: Sources, trees: tuple[str, ...], pattern: str) -> Iterator[str]:
    """Check that an upgrade began with the last release. ``trees`` are those of the releases that the run tried."""
    git = sources.git
    assert git is not None
    if not trees:
        yield "an upgrade from another version than the last release"
    elif git.build:
        tags = releases_in_history(git.checkout.root, pattern, head=git.build)
        skipped = (*trees[:-1], git.checkout.resolve(git.build, "tree"))
        releases = zip(tags, read_trees(git.checkout.root, tags), strict=False)
        tag, tree = next(((tag, tree) for tag, tree in releases if tree not in skipped), ("", trees[-1]))
        if tree != trees[-1]:
            yield f"an upgrade from another version than the last release, {tag}"


def _required_environment(
    sources: Sources, result: PastScenario, defined: DefinedScenario, used: EnvironmentDescription | None
) -> EnvironmentDescription | None:
    """Return the version of a run's environment that it must be as strict as. ``--env`` is the operator's choice."""
    if (git := sources.git) is None or not defined.commit:
        reference = defined.recorded_environment
        return reference if reference and used and reference.path == used.path else None
    context = result.context.redeployed or result.context
    own = git.load_environment(defined.commit, posixpath.normpath(context.environment or defined.environment or "."))
    named = git.load_environment(defined.commit, defined.environment)
    # A copy of the named file, such as one in another checkout, has its name.
    return own or (named if named and used and named.name == used.name else None)


def _scenario_in(sources: Sources, defined: DefinedScenario, used: EnvironmentDescription | None) -> Scenario:
    return sources.git.scenario_in(defined, used) if sources.git and defined.commit else defined.scenario
