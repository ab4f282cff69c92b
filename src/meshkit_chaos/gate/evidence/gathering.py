"""Gathers the plain values that the rules decide on, from the history and from git."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from meshkit_chaos.gate.decision.cases import Case
from meshkit_chaos.gate.decision.evidence import Build, CommittedFiles, place_of
from meshkit_chaos.gate.decision.uncleared_misses import with_repeated_windows
from meshkit_chaos.gate.evidence.announcements import read_announcements
from meshkit_chaos.gate.evidence.baseline import load_baseline
from meshkit_chaos.gate.evidence.earlier_builds import with_earlier_builds, with_lapses
from meshkit_chaos.gate.evidence.results import examine
from meshkit_chaos.gate.evidence.scenarios import GitScenarios
from meshkit_chaos.gate.evidence.sources import Sources
from meshkit_chaos.gate.evidence.trails import load_trail
from meshkit_chaos.gate.overrides.model import is_glob
from meshkit_chaos.gate.policy.model import Requirement
from meshkit_chaos.gate.policy.nightly import CLOCK_TOLERANCE, last_due_time
from meshkit_chaos.gate.policy.required import DefinedScenario, Place
from meshkit_chaos.gate.policy.selection import explicit_scenarios, select_scenarios
from meshkit_chaos.history.model import PastScenario, ResultQuery
from meshkit_chaos.history.timeline import compare_builds
from meshkit_chaos.scenario.input_files import SCENARIOS
from meshkit_chaos.scenario.owners import have_common_name

_MAX_EXERCISE_RESULTS: Final = 30
"""The number of results that are searched for a module's last test with a fault."""


def gather_evidence(sources: Sources) -> tuple[Build, list[Case]]:
    """Return what is known about the build, and a case for each scenario of each requirement."""
    build, outside_git = _gather_build(sources), list(_find_scenarios_outside_git(sources))
    failed = [result for result in build.named_results if result.verdict == "fail"]
    cases: list[Case] = []
    for requirement in sources.policy.requirements:
        required = _select(sources, requirement, outside_git)
        cases += (
            Case(build=build, requirement=requirement, scenario=name, ids=sources.ids_of(name), needs_pass=name in required)
            for name in _select(sources, requirement, (*outside_git, *failed))
        )
    failures = sources.load_failures(tuple(dict.fromkeys(name for case in cases for name in case.ids)))
    return build, [_with_results(sources, case, [one for one in failures if one.scenario in case.ids]) for case in cases]


def _gather_build(sources: Sources) -> Build:
    policy, subject, git, now, trunk = sources.policy, sources.subject, sources.git, sources.now, sources.limits.trunk
    due, tolerance = last_due_time(policy.nightly, now=now) if policy.nightly else None, CLOCK_TOLERANCE.ns
    sharded = {one.context.file for one in sources.candidates if one.context.shard}
    may_be_unmerged = bool(sources.policy_ref and sources.limits.base) and subject.full_hash not in ("", trunk)
    announcements = read_announcements(sources)
    announced = {one.commit for one in announcements if one.runs}
    queries = (ResultQuery(subject={"commit": commit}, invalidated=True) for commit in announced)
    return Build(
        policy=policy,
        subject=subject,
        now=now,
        policy_ref=sources.policy_ref,
        directory=sources.directory,
        limits=sources.limits,
        required=sources.required,
        git=_gather_files(git) if git else None,
        obstacle=sources.obstacle,
        is_unmerged=may_be_unmerged and not sources.is_ancestor(subject.full_hash, trunk),
        other_ids=sources.other_ids,
        candidates=sources.candidates,
        untracked_files=frozenset(file for file in sharded if not (git and git.was_ever_tracked(file))),
        announcements=announcements,
        announced_results=tuple(result for query in queries for result in sources.load_stored(query)),
        voided=frozenset(one.id for one in announcements if sources.is_voided(one.id)),
        invocations_since_nightly=sources.reader.invocations(since=due - tolerance, before=now + tolerance) if due else (),
        module_results={module: _load_module_results(sources, module) for module in policy.exercised_within},
    )


def _gather_files(git: GitScenarios) -> CommittedFiles:
    commits, paths = (git.source.commit, git.source.trunk, git.build), (place.path for place in git.required.places)
    return CommittedFiles(
        paths=frozenset(git.list_files(git.build)) if git.build else None,
        scenarios=tuple(one.scenario for one in git.scenarios_at(git.build)) if git.build else None,
        environments={path: [one for commit in commits if (one := git.load_environment(commit, path))] for path in paths},
    )


def _load_module_results(sources: Sources, module: str) -> tuple[PastScenario, ...]:
    query = ResultQuery(
        scenarios=tuple(one.scenario for one in sources.known if have_common_name([module], one.modules)),
        environment_class="" if is_glob(wanted := sources.policy.environment_class) else wanted,
        verdicts=("pass", "fail"),
        before=sources.now + CLOCK_TOLERANCE.ns,
        newest=_MAX_EXERCISE_RESULTS,
    )
    return sources.load(query) if query.scenarios else ()


def _find_scenarios_outside_git(sources: Sources) -> Iterator[PastScenario]:
    """Yield the labels of the scenarios that only the history knows, because their file is generated or git is not used."""
    own = [one for one in sources.candidates if sources.subject.tested_by(one)]
    for known in (*own, *sources.known):
        if sources.is_in_git(known):
            continue
        branch = sources.recorded_branch
        on_branch = branch.newest.get(known.scenario)
        is_of_other_branch = branch.name and not on_branch and known.subject.keys() & {"branch", "tag"}
        if known in own or not (is_of_other_branch or branch.has_dropped(known)):
            yield from filter(None, (known, on_branch))  # a build cannot escape a requirement by changing its tags


def _select(sources: Sources, requirement: Requirement, others: Sequence[PastScenario]) -> tuple[str, ...]:
    """Return the ids that a requirement selects, as the build's branch has them. A renamed scenario is listed once."""
    required = sources.required
    labels = (*(one.labels for one in required.defined), *others)
    present = {one.scenario for one in labels}
    selected: dict[str, None] = {}
    for name in select_scenarios(requirement, (*labels, *required.on_trunk)):
        ids = (name, *sources.other_ids.get(name, ()))
        defined = next((one for one in ids if required.variants(one)), "")
        if defined or (selected.keys().isdisjoint(ids) and (name in present or name in explicit_scenarios(requirement))):
            selected[defined or name] = None
    return tuple(selected)


def _with_results(sources: Sources, case: Case, failures: Sequence[PastScenario]) -> Case:
    """Add a case's definitions and results. ``failures`` are those of any build."""
    candidates = with_repeated_windows([one for one in sources.candidates if one.scenario in case.ids])
    own = [one for one in candidates if sources.subject.tested_by(one)]
    in_git = sorted(sources.required.variants(case.scenario), key=lambda one: (one.file.count("/"), one.file != SCENARIOS))
    case = with_lapses(sources, replace(case, variants=in_git or _find_recorded_definition(sources, case.scenario, own)))
    examined = partial(examine, sources, case)
    tested = {(one.invocation, one.scenario) for one in own}
    others = (one for one in failures if (one.invocation, one.scenario) not in tested)
    has_valid_result = any(not sources.is_pruned(one) for one in candidates)
    case = replace(
        case,
        candidates=list(map(examined, candidates)),
        same_system=[examined(one) for one in others if _has_same_system(sources, one, own)],
        has_failed=bool(failures),
        trail=() if has_valid_result else load_trail(sources, case, Place()),
    )
    case, rules = with_earlier_builds(sources, case, failures), sources.policy.regression
    return (
        replace(case, baseline=load_baseline(sources, case, rules)) if rules and case.requirement.regression and own else case
    )


def _find_recorded_definition(sources: Sources, scenario: str, own: Sequence[PastScenario]) -> list[DefinedScenario]:
    """Return a scenario as the protected branch last ran it, or else as the build did."""
    if found := sources.recorded_branch.find_definition(scenario):
        return [found]
    for result in own:
        if (record := sources.records.recorded(result.invocation)) and result.scenario in record.scenarios:
            ran = record.without_options(result.scenario)
            return [DefinedScenario(scenario=ran, file=result.context.file, commit="", where="in the build's newest run")]
    return []


def _has_same_system(sources: Sources, failure: PastScenario, own: Sequence[PastScenario]) -> bool:
    """Return whether a failure is of the build, although its label is not among the build's (rule 5).

    It may be older than those results. Or it used the same files as one of the ``own`` results: before they were committed,
    under another name of the environment file, or in a version that stored no content.
    """
    by_digest, context, content = sources.policy.match == "digest", failure.context, sources.content_like(failure)
    if sources.has_content_of(failure) and (context.has_committed_system or not context.is_experiment):
        return True
    if content and context.has_committed_system:
        own = [result for result in own if result.context.content != content]  # git has compared these, with their modes
    own = [result for result in own if by_digest or result.context.has_committed_system]
    if any(compare_builds(failure, result, by_digest=by_digest) != "different" for result in own):
        return True
    is_compared = context.system and any(one.context.system and place_of(one) == place_of(failure) for one in own)
    return not is_compared and sources.subject.has_binaries_of(failure)
