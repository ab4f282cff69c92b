"""One case for each required scenario, with its classified results and where it must pass, and the outcome of deciding it."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from meshkit_chaos.gate.decision.classification import Classified, Classifier
from meshkit_chaos.gate.decision.uncleared_misses import with_repeated_windows
from meshkit_chaos.gate.evidence.announcements import Announcement
from meshkit_chaos.gate.evidence.sources import Sources, newest_first
from meshkit_chaos.gate.model import Comparison, ItemCode
from meshkit_chaos.gate.overrides.model import Override
from meshkit_chaos.gate.policy.model import Requirement
from meshkit_chaos.gate.policy.required import DefinedScenario, Place
from meshkit_chaos.gate.policy.selection import explicit_scenarios, select_scenarios
from meshkit_chaos.history.model import PastScenario, ResultQuery
from meshkit_chaos.history.remote.selection import STREAK_LENGTH
from meshkit_chaos.history.views.clusters import restrict_to_cluster
from meshkit_chaos.scenario.environment_kinds.registry import is_virtual
from meshkit_chaos.scenario.input_files import SCENARIOS
from meshkit_chaos.verdict.model import VerdictName

_TRAIL_LENGTH: Final = STREAK_LENGTH
"""The number of a scenario's newest results that show when a problem began, and how the scenario is usually run."""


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


@dataclass(frozen=True, kw_only=True)
class Case:
    """One scenario of one requirement. ``results`` are the build's and the carried failures, newest first."""

    classifier: Classifier
    results: tuple[Classified, ...]
    slots: tuple[Slot, ...]
    failures_of_any_build: tuple[PastScenario, ...]

    @property
    def sources(self) -> Sources:
        return self.classifier.sources

    @property
    def requirement(self) -> Requirement:
        return self.classifier.requirement

    @property
    def scenario(self) -> str:
        return self.classifier.scenario

    @property
    def ids(self) -> tuple[str, ...]:
        return self.sources.ids_of(self.scenario)

    @cached_property
    def own(self) -> tuple[Classified, ...]:
        """The results that can open the gate."""
        return tuple(one for one in self.results if one.standing == "counts")

    def within(self, slot: Slot) -> list[Classified]:
        """Return the results that can open the gate in one slot."""
        return [one for one in self.own if slot.contains(one)]

    def find_unanswered(self, slot: Slot) -> Announcement | None:
        """Return the newest announced run of a slot that has no result (rule 4)."""
        results = [found for found in self.results if slot.contains(found)]
        commit = [found for found in results if self.sources.subject.is_commit(found.result.subject.get("commit", ""))]
        # Another run must show as much as the announced one would have, although it may have built other binaries.
        replacing = (*self.within(slot), *(found for found in commit if found.standing == "other-build"))
        announcements = self.sources.announcements
        answered = max((announcements.date(found.result) for found in replacing), default=0)
        own = {announcements.date(found.result) for found in commit}
        return next(
            (one for one in announcements.all if one.at > answered and one.at not in own and self._is_announced(slot, one)),
            None,
        )

    def _is_announced(self, slot: Slot, announcement: Announcement) -> bool:
        """Return whether an announcement covers a slot, under the scenario's required labels or those with which it ran."""
        variants = [slot.defined] if slot.is_own_file and slot.defined else self.classifier.variants
        labels = {(defined.file, defined.scenario.id, defined.scenario.tags) for defined in variants}
        labels |= {(found.result.context.file, found.result.scenario, found.result.tags) for found in self.within(slot)}
        named = slot.defined.environment if slot.defined else ""
        places = (place for runs in announcement.runs if any(runs.selects(*label) for label in labels) for place in runs.places)
        return bool(announcement.problem) or any(
            slot.place.contains(place if place.path else Place(cluster=place.cluster, path=named)) for place in places
        )

    def load_trail(self, place: Place, *, before: int | None = None, of_all: bool = False) -> list[PastScenario]:
        """Load the newest results of any build in a place: this scenario's, or the last one of every scenario."""
        query = ResultQuery(newest=1) if of_all else ResultQuery(scenarios=self.ids, before=before, newest=_TRAIL_LENGTH)
        found = newest_first(self.sources.load(restrict_to_cluster(place.cluster, query) if place.cluster else query))
        defined = next(iter(self.classifier.variants), None)
        return [one for one in found if place.contains(self.sources.place_of(one, defined))]


def gather_cases(sources: Sources) -> Iterator[tuple[Requirement, list[Case]]]:
    """Yield each requirement with its cases."""
    outside_git = list(_find_scenarios_outside_git(sources))
    failed = [one for one in sources.candidates if one.verdict == "fail" and sources.subject.is_named_by_failure(one)]
    selections = [
        (one, _select(sources, one, outside_git), _select(sources, one, (*outside_git, *failed)))
        for one in sources.policy.requirements
    ]
    ids = dict.fromkeys(name for _, _, names in selections for scenario in names for name in sources.ids_of(scenario))
    failures = sources.load_failures(tuple(ids))
    for requirement, required, names in selections:
        # A scenario that the build failed keeps blocking after it was deleted or relabelled, but it needs no pass.
        yield requirement, [_gather_case(sources, requirement, name, failures, needs_pass=name in required) for name in names]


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


def _gather_case(
    sources: Sources, requirement: Requirement, scenario: str, failures: Sequence[PastScenario], *, needs_pass: bool
) -> Case:
    ids, subject = sources.ids_of(scenario), sources.subject
    candidates = with_repeated_windows([one for one in sources.candidates if one.scenario in ids])
    own = [one for one in candidates if subject.tested_by(one)]
    in_git = sorted(sources.required.variants(scenario), key=lambda one: (one.file.count("/"), one.file != SCENARIOS))
    classifier = Classifier(sources, requirement, scenario, in_git or _find_recorded_definition(sources, scenario, own))
    found = {(one.invocation, one.scenario): classifier.classify(one) for one in candidates}
    failures = [one for one in failures if one.scenario in ids]
    for failure in failures:
        known = found.get(key := (failure.invocation, failure.scenario))
        if (known is None or known.standing == "other-build") and (carried := classifier.carry(failure, own)):
            found[key] = carried
    results = tuple(sorted(found.values(), key=lambda one: (one.result.at, one.result.invocation), reverse=True))
    slots = tuple(_list_slots(classifier, results)) if needs_pass else ()
    return Case(classifier=classifier, results=results, slots=slots, failures_of_any_build=tuple(failures))


def _find_recorded_definition(sources: Sources, scenario: str, own: Sequence[PastScenario]) -> list[DefinedScenario]:
    """Return a scenario as the protected branch last ran it, or else as the build did."""
    if found := sources.recorded_branch.find_definition(scenario):
        return [found]
    for result in own:
        if (record := sources.records.recorded(result.invocation)) and result.scenario in record.scenarios:
            ran = record.without_options(result.scenario)
            return [DefinedScenario(scenario=ran, file=result.context.file, commit="", where="in the build's newest run")]
    return []


def _list_slots(classifier: Classifier, results: Sequence[Classified]) -> Iterator[Slot]:
    """Yield the slots of each definition. If the policy names the scenario by its id, a pass of any definition is enough."""
    variants = classifier.variants
    is_own_file = len(variants) > 1 and classifier.scenario not in explicit_scenarios(classifier.requirement)
    for defined in variants if is_own_file else (next(iter(variants), None),):
        any_place = Slot(Place(), defined, is_own_file)
        if places := _list_places(classifier, defined):
            yield from (Slot(place, defined, is_own_file) for place in places)
            continue
        # A lucky run somewhere else must not replace what a nightly run left undecided.
        nightly = (one for one in results if one.standing == "counts" and one.result.subject.get("trigger") == "nightly")
        paths = dict.fromkeys(one.place.path for one in nightly if any_place.contains(one))
        has_others = any(one.standing == "counts" and one.place.path not in paths for one in results)
        yield any_place
        yield from (Slot(Place(path=path), defined, is_own_file) for path in paths if has_others or len(paths) > 1)


def _list_places(classifier: Classifier, defined: DefinedScenario | None) -> list[Place]:
    """Return the requirement's own clusters, or else those of the project's places whose results it accepts."""
    sources, requirement = classifier.sources, classifier.requirement
    listed, git = sources.required.places, sources.git
    if git is None or (requirement.clusters and not requirement.has_project_clusters):
        return [next((one for one in listed if one.cluster == name), Place(cluster=name)) for name in requirement.clusters]
    if defined is not None and defined.commit and defined.file not in sources.required.project_files:
        return []

    def is_accepted(place: Place) -> bool:
        versions = (git.load_environment(commit, place.path) for commit in (git.source.commit, git.source.trunk, git.build))
        if not (known := [one for one in versions if one is not None][:2]):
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
