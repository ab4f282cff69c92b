"""One case for each required scenario, with its classified results and where it must pass, and the outcome of deciding it."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from meshkit_chaos.gate.decision.classification import Classified, carry, classify
from meshkit_chaos.gate.decision.evidence import Build, Examined, UsualRun
from meshkit_chaos.gate.model import Comparison, ItemCode, Sighting
from meshkit_chaos.gate.overrides.model import Override
from meshkit_chaos.gate.policy.model import KnownFailure, Requirement
from meshkit_chaos.gate.policy.required import DefinedScenario, Place
from meshkit_chaos.gate.policy.selection import explicit_scenarios
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.scenario.environment_kinds.registry import is_virtual
from meshkit_chaos.verdict.model import VerdictName


@dataclass(frozen=True)
class Slot:
    """One place in which one definition of a scenario must pass. Without ``is_own_file``, any definition will do."""

    place: Place
    defined: DefinedScenario | None
    is_own_file: bool = False

    def __str__(self) -> str:
        return ": ".join(filter(None, (str(self.place), self.defined.file if self.defined and self.is_own_file else "")))

    def contains(self, found: Classified) -> bool:
        return self.place.contains(found.place) and (not self.is_own_file or found.defined == self.defined)


@dataclass(frozen=True)
class Lapse:
    """Why a known failure no longer applies, to the build and to the other results after ``since``."""

    why: str
    since: int = 0


@dataclass(frozen=True, kw_only=True)
class Case:
    """The evidence about one scenario of one requirement. ``variants`` are its required definitions, and ``ids`` its ids."""

    build: Build
    requirement: Requirement
    scenario: str
    ids: tuple[str, ...]
    variants: Sequence[DefinedScenario] = ()
    needs_pass: bool = True
    """A scenario that the build failed keeps blocking after it was deleted or relabelled, but it needs no pass."""
    lapses: Mapping[KnownFailure, Lapse] = field(default_factory=dict)
    candidates: Sequence[Examined] = ()
    same_system: Sequence[Examined] = ()
    """The failures of the same system under other names."""
    has_failed: bool = False
    """Whether any build has failed the scenario."""
    earlier_failures: Sequence[Examined] = ()
    """The recent failures whose changes this build contains, newest first."""
    earlier_results: Sequence[Examined] = ()
    """All recent results of the builds that this one was made from, if it may owe a series."""
    successors: Mapping[str, Collection[str]] = field(default_factory=dict)
    """For the invocation of each earlier failure, those among ``earlier_results`` that contain its change, if that is known."""
    trail: Sequence[PastScenario] = ()
    """The newest results of any build, if this one has no valid result."""
    baseline: Sequence[PastScenario] = ()
    """The results of earlier releases, newest release first."""

    @cached_property
    def results(self) -> tuple[Classified, ...]:
        """The build's results and the carried failures, newest first."""
        found = {
            (one.stored.invocation, one.stored.scenario): classify(self.build, self.requirement, one) for one in self.candidates
        }
        for failure in self.same_system:
            known = found.get(key := (failure.stored.invocation, failure.stored.scenario))
            if (known is None or not known.is_failure) and (carried := carry(self.build, self.requirement, failure)).is_failure:
                found[key] = carried
        return tuple(sorted(found.values(), key=lambda one: (one.result.at, one.result.invocation), reverse=True))

    @cached_property
    def slots(self) -> tuple[Slot, ...]:
        return tuple(_list_slots(self)) if self.needs_pass else ()

    @cached_property
    def own(self) -> tuple[Classified, ...]:
        """The results that can open the gate."""
        return tuple(one for one in self.results if one.standing == "counts")

    @cached_property
    def with_invalidated(self) -> tuple[Classified, ...]:
        """``own``, and the passes that were invalidated. That needs no approval, so it must not hide what they show."""
        return tuple(
            one for one in self.results if one.standing == "counts" or (one.standing == "set-aside" and not one.result.counts)
        )

    def known_failures_for(self, result: PastScenario) -> tuple[KnownFailure, ...]:
        """Return the known failures that apply to a result. A failure from before the fix stays known, and starts no series."""
        is_own = self.build.subject.is_concerned_by(result)
        lapsed = {entry for entry, lapse in self.lapses.items() if is_own or result.at > lapse.since}
        return tuple(entry for entry in self.build.policy.known_failures_of(self.scenario) if entry not in lapsed)

    def within(self, slot: Slot) -> list[Classified]:
        """Return the results that can open the gate in one slot."""
        return [one for one in self.own if slot.contains(one)]


def _list_slots(case: Case) -> Iterator[Slot]:
    """Yield the slots of each definition. If the policy names the scenario by its id, a pass of any definition is enough."""
    variants = case.variants
    is_own_file = len(variants) > 1 and case.scenario not in explicit_scenarios(case.requirement)
    for defined in variants if is_own_file else (next(iter(variants), None),):
        any_place = Slot(Place(), defined, is_own_file)
        if places := _list_places(case, defined):
            yield from (Slot(place, defined, is_own_file) for place in places)
            continue
        # A lucky run somewhere else must not replace what a nightly run left undecided.
        nightly = (one for one in case.with_invalidated if one.result.subject.get("trigger") == "nightly")
        paths = dict.fromkeys(one.place.path for one in nightly if any_place.contains(one))
        has_others = any(one.place.path not in paths for one in case.own)
        yield any_place
        yield from (Slot(Place(path=path), defined, is_own_file) for path in paths if has_others or len(paths) > 1)


def _list_places(case: Case, defined: DefinedScenario | None) -> list[Place]:
    """Return the requirement's own clusters, or else those of the project's places whose results it accepts."""
    build, requirement = case.build, case.requirement
    listed, git = build.required.places, build.git
    if git is None or (requirement.clusters and not requirement.has_project_clusters):
        return [next((one for one in listed if one.cluster == name), Place(cluster=name)) for name in requirement.clusters]
    if defined is not None and defined.commit and defined.file not in build.required.project_files:
        return []

    def is_accepted(place: Place) -> bool:
        if not (known := git.environments.get(place.path, ())[:2]):
            return True
        is_real = requirement.simulated or not is_virtual(known[0])
        return is_real and any(requirement.accepts_class(one.class_name) for one in known)

    return [one for one in listed if is_accepted(one)]


@dataclass(frozen=True)
class Rerun:
    """Runs that the build needs in one slot. ``window`` and ``offset`` are the injection's, in ns."""

    slot: Slot
    runs: int = 1
    window: int = 0
    offset: int | None = None
    first_offset: int | None = None
    """The offset at which an earlier build failed, with which a series should begin."""
    usual: UsualRun = field(default_factory=UsualRun)


@dataclass(frozen=True, kw_only=True)
class Outcome:
    """A code with its explanation, the ``rule`` that closes the gate, and what is missing."""

    code: ItemCode
    sentence: str
    rule: int = 0
    verdict: VerdictName | None = None
    about: Classified | None = None
    """The result that the sentence describes."""
    reruns: tuple[Rerun, ...] = ()
    acceptable: tuple[str, ...] = ()
    """The objectives whose results an override could accept."""
    failing_nights: int = 0
    """If this is set, such an override must accept that many nights."""
    remedy: str = ""
    """The next step, if it is neither a run nor an override."""
    commands: tuple[str, ...] = ()
    overrides: tuple[Override, ...] = ()
    comparisons: tuple[Comparison, ...] = ()
    notes: tuple[str, ...] = ()
    first_bad: Sighting | None = None
    last_good: Sighting | None = None
