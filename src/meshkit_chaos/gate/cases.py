"""A required scenario with all the evidence about it, and the rules for when its results count as a pass."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import chain

from msgspec import structs

from meshkit_chaos.gate.against import Against
from meshkit_chaos.gate.decision import Code, Item
from meshkit_chaos.gate.demands import Eased
from meshkit_chaos.gate.evidence import Evidence
from meshkit_chaos.gate.overrides import Override
from meshkit_chaos.gate.policy import Requirement
from meshkit_chaos.gate.scenario_files import Defined
from meshkit_chaos.gate.selecting import in_class
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.clusters import cluster_of
from meshkit_chaos.history.model import DEFAULT_FILE, PastInvocation, PastRun, PastScenario
from meshkit_chaos.judge.verdict import VerdictName


@dataclass(frozen=True, slots=True, kw_only=True)
class RequiredScenario:
    """A scenario that a requirement selects, with all the evidence and overrides that affect its gate item.

    ``own``: the build's results, newest first. ``waivers``: by objective, the overrides that accept a result that did not pass.
    ``standby``: the overrides for objectives that passed, which may accept that they are slower than in earlier releases.
    ``attributed``: failures that count in addition to the build's own results. ``nightly_overrides``: the overrides that accept
    the number of failed nights. ``branch``: the build's protected branch, if known. ``renewed``: the objectives for which
    another override on that branch needs a second approver. ``branch_remedy``: the remedy if the build's branch may not have
    the scenario at all.
    """

    requirement: Requirement
    scenario: str
    own: tuple[PastScenario, ...]
    vanished: tuple[PastInvocation, ...]
    """The invocations that scheduled the scenario for the build, but left no result."""
    elsewhere: tuple[PastScenario, ...]
    """The build's results from environments that the requirement does not accept."""
    trail: tuple[PastScenario, ...]
    """The newest results of the scenario for any build."""
    now: int
    subject: Subject
    set_aside: tuple[PastScenario, ...] = ()
    waivers: dict[str, Override] = field(default_factory=dict)
    standby: dict[str, Override] = field(default_factory=dict)
    eased: Eased | None = None
    against: tuple[Against, ...] = ()
    nights: tuple[PastScenario, ...] = ()
    seldom: tuple[Override, ...] = ()
    branch: str = ""
    renewed: frozenset[str] = frozenset()
    way: str = ""
    merge_into: str = ""
    """The branch that overrides are read from."""
    variants: tuple[Defined, ...] = ()
    """The scenario in each file that has its id."""
    defined: Defined | None = None
    """The scenario as it is defined in git."""
    unpinned: PastScenario | None = None
    """A pass that is stored under a movable name of the commit."""
    siblings: tuple[PastScenario, ...] = ()
    """The build's results of all scenarios, newest first. They show how the build is tested in each cluster."""
    weaker: frozenset[str] = frozenset()
    """The invocations whose runs were less strict than required."""
    foreign_environments: frozenset[str] = frozenset()
    """Values of ``--env`` that a checkout of the build cannot use."""
    with_env_option: dict[tuple[str, str], dict[str, Defined]] = field(default_factory=dict)
    """See ``Evidence``."""
    misplaced: str = ""
    """Why a pass that was recorded for the build tested another commit's settings."""

    @property
    def models(self) -> tuple[PastScenario, ...]:
        """The results whose options a suggested command can reuse, best first."""
        usable = (one for one in self.trail if one.context.environment not in self.foreign_environments)
        siblings = (one for one in self.siblings if in_class(self.requirement, one))
        return (*self.own, *siblings, *usable)

    def in_full(self, results: Iterable[PastScenario]) -> tuple[PastScenario, ...]:
        """Drop the results whose runs were less strict than required. Failures are always kept."""
        return tuple(one for one in results if one.verdict == "fail" or one.invocation not in self.weaker)

    @property
    def every(self) -> tuple[PastScenario, ...]:
        """All results that an override must accept: the build's current results and its attributed failures."""
        return (*self.standing, *(one.result for one in self.against))

    @property
    def standing(self) -> tuple[PastScenario, ...]:
        """The build's results, without undecided ones that a newer pass or failure in the same cluster replaced."""
        decided: set[str] = set()
        kept = []
        for one in self.own:
            if one.verdict in ("pass", "fail") or "fail" in one.objectives.values() or cluster_of(one) not in decided:
                kept.append(one)
            decided |= {cluster_of(one)} if one.verdict in ("pass", "fail") else set()
        return tuple(kept)

    @property
    def newest(self) -> PastScenario | None:
        """The build's newest result of this scenario, if any."""
        return self.own[0] if self.own else None

    def can_accept(self, run: PastRun) -> bool:
        """Return whether an override can accept a run's failure.

        An interrupted run must be followed by a complete run of the build.
        """
        return acceptable(run) or run.run in self.repeated

    @property
    def repeated(self) -> frozenset[str]:
        """The ids of the failed, incomplete runs that were followed by a complete result of the build."""
        complete = [one for one in self.own if one.verdict in ("pass", "fail") and one.runs and all(map(whole, one.runs))]
        return frozenset(
            run.run
            for result in self.every
            for run in result.runs
            if run.verdict == "fail" and not whole(run) and any(one.at > result.at for one in complete)
        )

    def wanted(self, result: PastScenario) -> tuple[str, ...]:
        """Return the ids of the objectives that count in a result.

        If the result lacks a required objective, a failed objective may be that one under an old id, and counts too.
        """
        required = self.requirement.objectives
        if set(required) <= result.objectives.keys():
            return required or tuple(result.objectives)
        forms = [{one.id for one in self.defined.scenario.objectives}] if self.defined else []
        forms += (set(one.objectives) for one in self.own)
        current = next((ids for ids in forms if ids.issuperset(required)), set(required))
        return (*required, *(name for name, verdict in result.objectives.items() if verdict == "fail" and name not in current))


def case(requirement: Requirement, scenario: str, evidence: Evidence, *, now: int, subject: Subject) -> RequiredScenario:
    """Collect the evidence that applies to one scenario of one requirement."""
    aside = frozenset[str]() if requirement.simulated else evidence.simulated
    tested = evidence.tested.get(scenario, ())
    own = tuple(one for one in tested if (in_class(requirement, one) if one.runs else one.invocation not in aside))
    last_file = next((one.context.file for one in (*own, *tested, *evidence.trail.get(scenario, ()))), DEFAULT_FILE)
    last_file = eased.file if (eased := evidence.eased.get(scenario)) and eased.file else last_file
    variants = evidence.files.variants(evidence.stands_for.get(scenario, scenario)) if evidence.files else ()
    if own and not (eased and eased.file):
        last_file = next((definition.file for definition in variants if definition.produced(own[0])), last_file)
    return RequiredScenario(
        requirement=requirement,
        scenario=scenario,
        own=own,
        vanished=tuple(one for one in evidence.vanished.get(scenario, ()) if one.invocation not in aside),
        elsewhere=tuple(one for one in tested if one not in own),
        trail=_trail(requirement, evidence.trail.get(scenario, ())),
        now=now,
        set_aside=evidence.set_aside.get(scenario, ()),
        eased=evidence.eased.get(scenario),
        way=evidence.ways.get(scenario, ""),
        defined=evidence.files.find(evidence.stands_for.get(scenario, scenario), file=last_file) if evidence.files else None,
        variants=variants,
        unpinned=evidence.unpinned.get(scenario),
        siblings=tuple(sorted(chain.from_iterable(evidence.tested.values()), key=lambda one: one.at, reverse=True)),
        weaker=frozenset(invocation for invocation, name in evidence.weaker if name == scenario),
        subject=subject,
        with_env_option=evidence.with_env_option,
        misplaced=evidence.misplaced.get(scenario, ""),
        foreign_environments=evidence.foreign_environments,
        against=tuple(one for one in evidence.against.get(scenario, ()) if in_class(requirement, one.result)),
        nights=tuple(one for one in evidence.nights.get(scenario, ()) if in_class(requirement, one)),
    )


def _trail(requirement: Requirement, results: tuple[PastScenario, ...]) -> tuple[PastScenario, ...]:
    """Keep the results from the required environment class, using simulated ones only if there are no others."""
    real = tuple(one for one in results if in_class(requirement, one))
    accepting = structs.replace(requirement, simulated=True)
    return real or tuple(one for one in results if in_class(accepting, one))


def item_of(
    about: RequiredScenario,
    code: Code,
    sentence: str,
    *,
    remedy: str = "",
    commands: Sequence[str] = (),
    verdict: VerdictName | None = None,
) -> Item:
    """Build the decision item for a required scenario. ``commands`` are appended to the remedy."""
    return Item(
        requirement=about.requirement.id,
        scenario=about.scenario,
        mode=about.requirement.mode,
        code=code,
        sentence=sentence,
        remedy=f"{remedy}: {'; and '.join(commands)}" if commands else remedy,
        commands=tuple(commands),
        verdict=verdict,
    )


def explained(about: RequiredScenario, result: PastScenario) -> bool:
    """Return whether a result did not pass only because of objectives that overrides accept."""
    bad = [name for name, verdict in result.objectives.items() if verdict != "pass"]
    return bool(bad) and bool(result.runs) and all(name in about.waivers for name in bad) and all(map(acceptable, result.runs))


def failure_accepted(about: RequiredScenario, result: PastScenario) -> bool:
    """Return whether overrides accept everything that failed in a result.

    Undecided objectives are ignored, because a newer result can replace them.
    """
    failed = [name for name, verdict in result.objectives.items() if verdict == "fail"]
    failing = [run for run in result.runs if run.verdict == "fail"]
    return bool(failed and failing) and all(name in about.waivers for name in failed) and all(map(about.can_accept, failing))


def acceptable(run: PastRun) -> bool:
    """Return whether an override may accept a run: the run completed cleanly, or was marked as invalid."""
    return whole(run) or bool(run.invalidated)


def whole(run: PastRun) -> bool:
    """Return whether a run completed and left its environment clean."""
    return run.outcome == "completed" and run.environment == "clean"


def good(about: RequiredScenario, result: PastScenario) -> bool:
    """Return whether a result counts as a pass for the requirement, taking overrides into account."""
    names = about.wanted(result)
    if not result.runs or not names or result.environment != "clean":
        return False
    if not all(_good_objective(about, result, name) for name in names):
        return False
    return bool(about.requirement.objectives) or result.verdict == "pass" or explained(about, result)


def _good_objective(about: RequiredScenario, result: PastScenario, name: str) -> bool:
    """Return whether an objective passed in a result, or is accepted by an override."""
    return result.objectives.get(name) == "pass" or (name in result.objectives and name in about.waivers)


def simply_good(about: RequiredScenario, result: PastScenario) -> bool:
    """Return whether a result meets the requirement without the help of any override."""
    names = about.requirement.objectives
    return all(result.objectives.get(name) == "pass" for name in names) if names else result.verdict == "pass"


def how_it_passed(about: RequiredScenario) -> str:
    """Return the opening words of a sentence about a build that passed, or whose failure an override accepts."""
    return "an override accepts its failure" if about.waivers else "it passed"
