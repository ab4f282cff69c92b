"""A required scenario with all the evidence about it, and the rules for when its results count as a pass."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import cache
from itertools import starmap

from msgspec import structs

from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.decision_data_model import Item, ItemCode
from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.hidden_failure_detection import AttributedFailure
from meshkit_chaos.gate.override_data_model import Override
from meshkit_chaos.gate.policy_data_model import ListedEnvironment, Requirement
from meshkit_chaos.gate.scenario_definition_types import DefinedScenario
from meshkit_chaos.gate.scenario_selection import in_required_class
from meshkit_chaos.gate.scenario_strictness import RelaxedScenario
from meshkit_chaos.gate.uncleared_misses import UnclearedMiss, excused_objectives, find_uncleared_misses
from meshkit_chaos.gate.usual_run_options import usual_environment_first, usual_window
from meshkit_chaos.history.data_model import DEFAULT_FILE, PastInvocation, PastObjective, PastRun, PastScenario
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName, worst_verdict


@dataclass(frozen=True, slots=True, kw_only=True)
class RequiredScenario:
    """A scenario that the release gate requires a build to pass, with all the results and overrides that bear on it.

    ``own``: the build's results, newest first. ``waivers``: by objective, the overrides that accept a result that did not pass.
    ``standby``: the overrides that cover the times of the passing runs, and so accept that those are slower than before.
    ``attributed``: failures that count in addition to the build's own results. ``nightly_overrides``: the overrides that accept
    the number of failed nightly runs. ``branch``: the build's protected branch, if known. ``renewed``: the objectives for which
    another override on that branch needs a second approver. ``branch_remedy``: the remedy if the build's branch may not have
    the scenario at all.
    """

    requirement: Requirement
    scenario: str
    own: tuple[PastScenario, ...]
    vanished: tuple[PastInvocation, ...]
    """The invocations that scheduled the scenario for the build, but left no result."""
    other_class: tuple[PastScenario, ...]
    """The build's results from environments that the requirement does not accept."""
    trail: tuple[PastScenario, ...]
    """The newest results of the scenario for any build."""
    now: int
    subject: Subject
    to_accept: tuple[PastScenario, ...] = ()
    """The value of ``every`` before ``own`` was restricted to a cluster, environment or file. An override covers them all."""
    set_aside: tuple[PastScenario, ...] = ()
    waivers: dict[str, Override] = field(default_factory=dict)
    standby: dict[str, Override] = field(default_factory=dict)
    relaxed: RelaxedScenario | None = None
    attributed: tuple[AttributedFailure, ...] = ()
    nights: tuple[PastScenario, ...] = ()
    former_nights: tuple[PastScenario, ...] = ()
    """See ``Evidence``."""
    unconfirmed: tuple[PastScenario, ...] = ()
    """The timing-dependent failures of other builds that this build may also have."""
    nightly_overrides: tuple[Override, ...] = ()
    branch: str = ""
    renewed: frozenset[str] = frozenset()
    branch_remedy: str = ""
    keeps_fork_limits: bool = False
    """Whether the build is on a release branch that the policy does not list."""
    merge_into: str = ""
    """The branch that overrides are read from."""
    variants: tuple[DefinedScenario, ...] = ()
    """The scenario in each file that has its id."""
    defined: DefinedScenario | None = None
    """The scenario as it is defined in git, or as it last was."""
    unpinned: PastScenario | None = None
    """A pass that is stored under a movable name of the commit."""
    siblings: tuple[PastScenario, ...] = ()
    """The build's results of scenarios with the same environment, newest first. They show how it is tested in each cluster."""
    weaker: frozenset[str] = frozenset()
    """The invocations whose runs were less strict than required."""
    foreign_environments: frozenset[str] = frozenset()
    """Values of ``--env`` that a checkout of the build cannot use."""
    environment_paths: dict[str, str] = field(default_factory=dict)
    """See ``Evidence``."""
    with_env_option: dict[tuple[str, str], dict[str, DefinedScenario]] = field(default_factory=dict)
    """See ``Evidence``."""
    merged_ids: tuple[str, ...] = ()
    """The scenario's other ids under which some of ``own`` were recorded."""
    later_runs: tuple[PastScenario, ...] = ()
    """See ``Evidence``."""
    former_trail: tuple[PastScenario, ...] = ()
    """The newest results under the scenario's other ids. They show how it is tested in each cluster."""
    misplaced: str = ""
    """Why a pass that was recorded for the build tested another commit's settings."""
    by_digest: bool = False
    """Whether the policy has ``match: digest``."""
    has_known_failures: bool = False
    sharing: tuple[PastScenario, ...] = ()
    """See ``Evidence``."""
    listed: tuple[ListedEnvironment, ...] = ()
    """The project's environments and clusters in which the scenario must pass."""
    project_files: tuple[str, ...] = ()
    """The scenario files that CI runs in each of those, instead of in the environment that they name."""
    environment: str | None = None
    """The ``--env`` that suggested commands must use, if the scenario is checked for one environment."""

    def environment_of(self, result: PastScenario) -> str:
        """Return the build's path of the environment in which a result ran.

        Unless the project lists environments, the one that the scenario's file names is "".
        """
        path = self.environment_paths.get(result.context.environment, result.context.environment)
        if self.listed:
            named = (one.built_environment for one in self.variants if one.produced(result) and result not in self.own)
            return path or next(named, "")
        own = (name for one in self.variants for name in (one.environment, one.own_environment, one.built_environment))
        return "" if path in own else path

    def cluster_file(self, cluster: str) -> str:
        """Return the environment file that the project lists for a cluster, or an empty string."""
        return next((one.path for one in self.listed if cluster and one.cluster == cluster), "")

    @property
    def option_window(self) -> int:
        """The ``--spread`` in ns with which nightly runs start this scenario, or 0 if it has its own window or none."""
        return 0 if self.defined is None or self.defined.scenario.spread.ns else usual_window((*self.own, *self.trail))

    @property
    def command_templates(self) -> tuple[PastScenario, ...]:
        """The earlier results whose command-line options a suggested rerun command can copy, best first."""
        usable = [one for one in (*self.trail, *self.former_trail) if one.context.environment not in self.foreign_environments]
        if not self.requirement.simulated:  # the environment that the scenario file names may be a real one
            usable = [one for one in usable if not (one.simulated and one.context.environment)]
        siblings = (one for one in self.siblings if in_required_class(self.requirement, one))
        if self.misplaced:  # a file that suits other scenarios may be the reason
            siblings = (one for one in siblings if one.context.environment not in self.foreign_environments)
        earlier = [one for one in usable if in_required_class(self.requirement, one)]
        ranked = (*self.own, *usual_environment_first((*siblings, *usable), earlier))
        return tuple(one for one in ranked if self.environment in (None, self.environment_of(one)))

    def without_weaker_runs(self, results: Iterable[PastScenario]) -> tuple[PastScenario, ...]:
        """Drop the results that ran a less strict version of the scenario than the gate requires. Failures are always kept."""
        return tuple(one for one in results if one.verdict == "fail" or one.invocation not in self.weaker)

    @property
    def every(self) -> tuple[PastScenario, ...]:
        """All results that a gate override must accept for this scenario.

        These are the build's current results, and other failures that count against it, such as pruned ones.
        """
        return (*self.current_results, *(one.result for one in self.attributed))

    @property
    def current_results(self) -> tuple[PastScenario, ...]:
        """The build's results of this scenario, without inconclusive or invalid ones that a newer result has replaced.

        A result is replaced only by a more conclusive one from the same cluster, and from the same listed environment. One with
        an uncleared miss stays if its times were measured, so that an override must accept them.
        """
        missed = {one.result.invocation for one in self.uncleared_misses}
        listed = {one.path for one in self.listed if not one.cluster}
        best: Counter[tuple[str, str]] = Counter()
        kept = []
        for result in self.own:
            cluster, path, rank = cluster_of(result), self.environment_of(result), _conclusiveness(result)
            place = (cluster, path if path in listed else "")
            if rank >= best[place] or "fail" in result.objectives.values() or (rank and result.invocation in missed):
                kept.append(result)
            best |= Counter({place: rank, (cluster, ""): rank})
        return tuple(kept)

    @property
    def uncleared_misses(self) -> tuple[UnclearedMiss, ...]:
        """The excused misses of required objectives that no pass in the same cluster, environment and file has cleared.

        Marking a run as invalid does not clear its miss, because that needs no approval.
        """
        places: dict[tuple[str, str, str], list[PastScenario]] = {}
        for result in (*self.own, *(one for one in self.set_aside if in_required_class(self.requirement, one))):
            file = next((one.file for one in self.variants if len(self.variants) > 1 and one.produced(result)), "")
            places.setdefault((cluster_of(result), self.environment_of(result), file), []).append(result)
        return tuple(
            miss
            for results in places.values()
            for name in dict.fromkeys(name for one in results for run in one.runs for name in excused_objectives(run))
            for miss in find_uncleared_misses(results, name, self.weaker)
            if name in self.counted_objectives(miss.result)
        )

    @property
    def newest(self) -> PastScenario | None:
        """The build's newest result of this scenario, if any."""
        return self.own[0] if self.own else None

    @property
    def planned_runs(self) -> int:
        """The number of passing runs after which the scenario's ``repeats`` setting stops."""
        return self.defined.scenario.repeats.up_to - self.defined.scenario.repeats.fail_at + 1 if self.defined else 1

    @property
    def required_runs(self) -> int:
        """The number of runs that must pass or be accepted. They make up for the repeats that a failure cut short."""
        cut_short = any(was_cut_short(one, name) for one in self.own for name in self.counted_objectives(one))
        return max(self.requirement.runs, self.planned_runs if cut_short or self.has_known_failures else 1)

    def can_accept(self, run: PastRun) -> bool:
        """Return whether an override can accept a run's failure.

        An interrupted run must be followed by a complete run of the build.
        """
        return is_waivable(run) or run.run in self.repeated_run_ids

    @property
    def repeated_run_ids(self) -> frozenset[str]:
        """The ids of the runs that failed and were interrupted, after which the build ran the scenario again to completion."""
        complete = [
            one for one in self.own if one.verdict in ("pass", "fail") and one.runs and all(map(completed_cleanly, one.runs))
        ]
        return frozenset(
            run.run
            for result in self.every
            for run in result.runs
            if run.verdict == "fail" and not completed_cleanly(run) and any(one.at > result.at for one in complete)
        )

    def counted_objectives(self, result: PastScenario) -> tuple[str, ...]:
        """Return the ids of the objectives in a result that the gate requirement checks.

        If the result lacks a required objective, a failed objective may be that one under an old id, and counts too.
        """
        required = self.requirement.objectives
        if set(required) <= result.objectives.keys():
            return required or tuple(result.objectives)
        id_sets = [{one.id for one in self.defined.scenario.objectives}] if self.defined else []
        id_sets += (set(one.objectives) for one in self.own)
        current = next((ids for ids in id_sets if ids.issuperset(required)), set(required))
        return (*required, *(name for name, verdict in result.objectives.items() if verdict == "fail" and name not in current))

    def ignoring_other_objectives(self, result: PastScenario) -> PastScenario:
        """Return a result with the verdicts that it would have if it had only the objectives that the requirement checks."""
        counted = {name: result.objectives[name] for name in self.counted_objectives(result) if name in result.objectives}
        if not counted or counted == result.objectives:
            return result

        def restrict(run: PastRun) -> PastRun:
            kept = tuple(one for one in run.objectives if one.name in counted)
            if not kept or not completed_cleanly(run) or run.verdict not in ("fail", "inconclusive"):
                return run
            return structs.replace(run, objectives=kept, verdict=worst_verdict([one.verdict for one in kept]))

        verdicts: list[VerdictName] = ["pass" if was_cut_short(result, name) else one for name, one in counted.items()]
        verdict = worst_verdict(verdicts) if result.verdict in ("fail", "inconclusive") else result.verdict
        return structs.replace(result, objectives=counted, runs=tuple(map(restrict, result.runs)), verdict=verdict)


def build_required_scenario(
    requirement: Requirement, scenario: str, evidence: Evidence, *, now: int, subject: Subject
) -> RequiredScenario:
    """Collect from the gate's evidence the results and other facts that apply to one scenario of one requirement."""
    ignored = frozenset[str]() if requirement.simulated else evidence.simulated
    tested = evidence.tested.get(scenario, ())
    own = tuple(one for one in tested if (in_required_class(requirement, one) if one.runs else one.invocation not in ignored))
    last_file = next((one.context.file for one in (*own, *tested, *evidence.trail.get(scenario, ()))), DEFAULT_FILE)
    last_file = relaxed.file if (relaxed := evidence.eased.get(scenario)) and relaxed.file else last_file
    variants = evidence.files.variants(evidence.stands_for.get(scenario, scenario)) if evidence.files else ()
    if own and not (relaxed and relaxed.file):
        last_file = next((definition.file for definition in variants if definition.produced(own[0])), last_file)
    defined = evidence.files.find(evidence.stands_for.get(scenario, scenario), file=last_file) if evidence.files else None
    defined = defined or evidence.deleted.get(scenario)
    ids = (scenario, *evidence.names.get(scenario, ()))
    return RequiredScenario(
        requirement=requirement,
        scenario=scenario,
        own=own,
        vanished=tuple(one for one in evidence.vanished.get(scenario, ()) if one.invocation not in ignored),
        other_class=tuple(one for one in tested if one not in own),
        trail=_filter_trail(requirement, evidence.trail.get(scenario, ())),
        later_runs=tuple(one for one in evidence.later_runs.get(scenario, ()) if in_required_class(requirement, one)),
        former_trail=_filter_trail(
            requirement, tuple(one for name in evidence.names.get(scenario, ()) for one in evidence.trail.get(name, ()))
        ),
        now=now,
        set_aside=evidence.set_aside.get(scenario, ()),
        relaxed=evidence.eased.get(scenario),
        keeps_fork_limits=evidence.files is not None and bool(evidence.files.unlisted),
        branch_remedy=evidence.branch_remedies.get(scenario, ""),
        defined=defined,
        variants=variants,
        merged_ids=tuple(other for other, name in evidence.merged_ids.items() if name == scenario),
        unpinned=evidence.unpinned.get(scenario),
        siblings=_find_siblings(scenario, defined, evidence),
        weaker=frozenset(invocation for invocation, name in evidence.weaker if name == scenario),
        subject=subject,
        sharing=tuple(one for one in evidence.sharing if one.scenario in ids and in_required_class(requirement, one)),
        environment_paths=evidence.environment_paths,
        with_env_option=evidence.with_env_option,
        misplaced=evidence.misplaced.get(scenario, ""),
        foreign_environments=evidence.foreign_environments,
        attributed=tuple(one for one in evidence.against.get(scenario, ()) if in_required_class(requirement, one.result)),
        former_nights=tuple(one for one in evidence.former_nights.get(scenario, ()) if in_required_class(requirement, one)),
        nights=tuple(one for one in evidence.nights.get(scenario, ()) if in_required_class(requirement, one)),
    )


def _find_siblings(scenario: str, defined: DefinedScenario | None, evidence: Evidence) -> tuple[PastScenario, ...]:
    """Return the build's results whose ``--env`` also suits a scenario, newest first.

    Two scenarios share an environment if they have run with the same ``--env`` before. If that is not known, their files must
    name the same one. With any other ``--env``, a suggested command would test a different system.
    """
    named = {one.scenario.id: one.environment for one in evidence.files.defined} if evidence.files else {}

    @cache
    def env_options(name: str, cluster: str) -> set[str]:
        results = (*evidence.tested.get(name, ()), *evidence.trail.get(name, ()))
        return {one.context.environment for one in results if one.runs and cluster_of(one) == cluster} - {""}

    def suits(name: str, result: PastScenario) -> bool:
        if not result.context.environment:
            return True
        if own := env_options(scenario, cluster_of(result)):
            return result.context.environment in own or not own.isdisjoint(env_options(name, cluster_of(result)))
        return defined is None or defined.environment in ("", named.get(evidence.stands_for.get(name, name)))

    found = (one for name, results in evidence.tested.items() for one in results if suits(name, one))
    return tuple(sorted(found, key=lambda one: one.at, reverse=True))


def _filter_trail(requirement: Requirement, results: tuple[PastScenario, ...]) -> tuple[PastScenario, ...]:
    """Keep the results from the required environment class, using simulated ones only if there are no others."""
    real = tuple(one for one in results if in_required_class(requirement, one))
    accepting = structs.replace(requirement, simulated=True)
    return real or tuple(one for one in results if in_required_class(accepting, one))


def make_item(
    case: RequiredScenario,
    code: ItemCode,
    sentence: str,
    *,
    remedy: str = "",
    commands: Sequence[str] = (),
    verdict: VerdictName | None = None,
) -> Item:
    """Build the gate's check result for a required scenario, with the outcome ``code`` and ``sentence`` as explanation.

    ``remedy`` explains how to open the gate, and ``commands`` are appended to it.
    """
    return Item(
        requirement=case.requirement.id,
        scenario=case.scenario,
        mode=case.requirement.mode,
        code=code,
        sentence=sentence,
        remedy=f"{remedy}: {'; and '.join(commands)}" if commands else remedy,
        commands=tuple(commands),
        verdict=verdict,
    )


def _conclusiveness(result: PastScenario) -> int:
    """Return 2 for a pass or failure, 1 if the times were measured but are too close to a limit, and 0 otherwise."""
    if result.verdict in ("pass", "fail"):
        return 2
    seen = [(run, one) for run in result.runs for one in run.objectives if not one.informational]
    undecided = [(run, one) for run, one in seen if one.verdict not in ("pass", "fail")]
    return int(bool(undecided) and all(starmap(has_late_measurement, undecided)))


def has_late_measurement(run: PastRun, objective: PastObjective | None) -> bool:
    """Return whether a completed run measured a recovery time that exceeded the limit, or was too close to it to pass."""
    return (
        objective is not None
        and objective.verdict in ("fail", "inconclusive")
        and objective.hi is not None
        and completed_cleanly(run)
    )


def was_cut_short(result: PastScenario, objective: str) -> bool:
    """Return whether an objective was passing, and is undecided only because another one's failure ended the repeats."""
    if result.verdict != "fail" or result.objectives.get(objective) != "inconclusive":
        return False
    verdicts = [one.verdict for run in result.runs for one in run.objectives if one.name == objective]
    return "pass" in verdicts and "fail" not in verdicts


def is_fully_waived(case: RequiredScenario, result: PastScenario) -> bool:
    """Return whether a result did not pass only because of objectives that overrides accept."""
    bad = [name for name, verdict in result.objectives.items() if verdict != "pass" and not was_cut_short(result, name)]
    return bool(bad) and bool(result.runs) and all(name in case.waivers for name in bad) and all(map(is_waivable, result.runs))


def is_failure_accepted(case: RequiredScenario, result: PastScenario) -> bool:
    """Return whether overrides accept everything that failed in a result.

    Undecided objectives are ignored, because a newer result can replace them.
    """
    failed = [name for name, verdict in result.objectives.items() if verdict == "fail"]
    failing = [run for run in result.runs if run.verdict == "fail"]
    return bool(failed and failing) and all(name in case.waivers for name in failed) and all(map(case.can_accept, failing))


def is_waivable(run: PastRun) -> bool:
    """Return whether an override may accept a run: the run completed cleanly, or was marked as invalid."""
    return completed_cleanly(run) or bool(run.invalidated)


def completed_cleanly(run: PastRun) -> bool:
    """Return whether a run completed and left its environment clean."""
    return run.outcome == "completed" and run.environment == "clean"


def meets_requirement(case: RequiredScenario, result: PastScenario) -> bool:
    """Return whether a result counts as a pass for the requirement, taking overrides into account."""
    names = case.counted_objectives(result)
    if not result.runs or not names or result.environment != "clean":
        return False
    if not all(is_objective_met(case, result, name) for name in names):
        return False
    return bool(case.requirement.objectives) or result.verdict == "pass" or is_fully_waived(case, result)


def is_objective_met(case: RequiredScenario, result: PastScenario, name: str) -> bool:
    """Return whether an objective passed in a result, or an override was checked against that result and accepts it."""
    passed = result.objectives.get(name) == "pass" or was_cut_short(result, name)
    return passed or (name in result.objectives and name in case.waivers and result in case.to_accept)


def passed_without_override(case: RequiredScenario, result: PastScenario) -> bool:
    """Return whether a result meets the requirement without the help of any override."""
    names = case.requirement.objectives
    return all(result.objectives.get(name) == "pass" for name in names) if names else result.verdict == "pass"


def describe_pass(case: RequiredScenario) -> str:
    """Return "it passed", or "an override accepts its failure", to begin a gate message about a required scenario."""
    return "an override accepts its failure" if case.waivers else "it passed"
