"""Detection of builds that ran a less strict scenario than the protected branch defines.

The reference is the scenario in git if a ref was given, and otherwise the version in that branch's newest run. If neither is
available, the build is compared with earlier builds, and the decision notes that.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import chain

from msgspec import Struct, structs

from meshkit_chaos.clock import minute
from meshkit_chaos.gate.comparing import objective_of
from meshkit_chaos.gate.demands import Eased, Easing, easings, environment_easings
from meshkit_chaos.gate.evidence import EARLIER, Evidence
from meshkit_chaos.gate.mending import spread
from meshkit_chaos.gate.policy import Policy
from meshkit_chaos.gate.relabelling import LaterLabels, no_later_labels
from meshkit_chaos.gate.scenario_files import Defined, ScenarioFiles
from meshkit_chaos.gate.selecting import by_file, in_class
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.clusters import cluster_of, with_cluster
from meshkit_chaos.history.model import Ask, HistoryReader, PastRun, PastScenario, Recorded
from meshkit_chaos.history.striking import CHOSEN, window_of, windows_of
from meshkit_chaos.judge.phrases import say
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario


class Committed(Struct, frozen=True, kw_only=True):
    """A scenario and its environment as committed to git.

    ``where`` describes the commit. ``environment`` is None if git does not have the file.
    """

    where: str
    scenario: Scenario
    environment: EnvironmentDescription | None = None


def not_committed(ran: Recorded, scenario: str, branch: str) -> Committed | None:
    """Return None. This is the default lookup of a committed scenario when git is not used."""
    del ran, scenario, branch
    return None


def not_looked_up(file: str, scenario: str, branch: str) -> bool | None:
    """Return None (unknown). This is the default check of whether a branch has a scenario when git is not used."""
    del file, scenario, branch
    return None


def no_files(branch: str) -> ScenarioFiles | None:
    """Return None. This is the default lookup of a branch's scenario files when git is not used."""
    del branch
    return None


@dataclass(frozen=True, slots=True)
class Forms:
    """The lookups for scenario definitions, from run records and from git. Each returns None for "unknown".

    ``recorded``: the scenarios as an invocation ran them. ``committed``: one of them as a protected branch defines it; an empty
    branch name means the policy's own branch. ``holds``: whether such a branch has a scenario that was run from a file.
    ``files``: the scenario files of such a branch. ``in_build``: whether the build has a file. ``changed_files``: the files
    that differ between two commits. For ``own_environment``, ``versions`` and ``with_env_option``, see ``GitScenarios``.
    """

    recorded: Callable[[str], Recorded | None]
    committed: Callable[[Recorded, str, str], Committed | None] = not_committed
    holds: Callable[[str, str, str], bool | None] = not_looked_up
    files: Callable[[str], ScenarioFiles | None] = no_files
    in_build: Callable[[str], bool | None] = lambda _: True
    changed_files: Callable[[str, str], tuple[str, ...] | None] = lambda _one, _other: None
    own_environment: Callable[[str], EnvironmentDescription | None] = lambda _: None
    versions: Callable[[str], Iterable[tuple[str, EnvironmentDescription]]] = lambda _: ()
    with_env_option: Callable[[Defined, str], Defined] = lambda one, _: one
    later_labels: LaterLabels = no_later_labels


def with_easings(evidence: Evidence, reader: HistoryReader, policy: Policy, subject: Subject, forms: Forms) -> Evidence:
    """Return the evidence with the ways in which each required scenario was less strict when it last ran.

    The evidence also lists the scenarios for which this is unknown, because their record cannot be read.
    """
    comparing = _Comparing(reader, policy, subject, forms, evidence.stands_for)
    decided = {
        name: newest
        for name in dict.fromkeys(name for asked in evidence.asked for name in asked.scenarios)
        if (newest := next((one for one in evidence.tested.get(name, ()) if one.runs), None)) and _may_count(newest)
    }
    found = {name: told for name, newest in decided.items() if (told := comparing.eased(name, newest)) is not None}
    found = {name: left for name, told in found.items() if (left := comparing.left(told, evidence.tested[name])) is not None}
    if forms.committed is not not_committed:
        for name, more in _of_other_results(evidence, comparing):
            if more is not None:
                found[name] = _joined(found[name], more) if name in found else more
    unread = tuple(name for name, one in decided.items() if _passed_in_part(one) and forms.recorded(one.invocation) is None)
    weaker = frozenset(_weaker_results(evidence, decided, comparing))
    held_to_git = forms.committed is not not_committed
    foreign = evidence.foreign_environments.union(_foreign_environments(evidence, policy, subject, forms))
    return structs.replace(
        evidence,
        eased=found,
        weaker=weaker,
        unread=unread,
        held_to_git=held_to_git,
        foreign_environments=foreign,
        with_env_option=_with_env_options(evidence, forms),
    )


def _with_env_options(evidence: Evidence, forms: Forms) -> dict[tuple[str, str], dict[str, Defined]]:
    """Return the restore plan of each defined scenario for each ``--env`` value that its results used."""
    results = chain.from_iterable((*evidence.tested.values(), *evidence.trail.values()))
    paths = dict.fromkeys(filter(None, (one.context.environment for one in results)))
    defined = evidence.files.defined if evidence.files and paths else ()
    return {(one.file, one.scenario.id): {path: forms.with_env_option(one, path) for path in paths} for one in defined}


def _foreign_environments(evidence: Evidence, policy: Policy, subject: Subject, forms: Forms) -> Iterator[str]:
    """Yield the ``--env`` paths of earlier runs that a checkout of the build cannot use.

    A file that git does not know may be generated. But if only pull requests used it, its branch may have been deleted.
    """
    branches: dict[str, set[str]] = {}
    for one in chain.from_iterable(evidence.trail.values()):
        if one.context.environment:
            branches.setdefault(one.context.environment, set()).add(one.subject.get("branch", ""))
    for path, names in branches.items():
        in_build = forms.in_build(path)
        if in_build is False or not (in_build or any(one in ("", subject.branch) or policy.protects(one) for one in names)):
            yield path


def _may_count(result: PastScenario) -> bool:
    """Return whether a result's verdict can count for a requirement: pass, fail or inconclusive.

    An inconclusive result counts if an override accepts it, or if the requirement names other objectives.
    """
    return result.verdict in ("pass", "fail", "inconclusive")


def _passed_in_part(result: PastScenario) -> bool:
    """Return whether a result passed, or is inconclusive with at least one passing objective."""
    return result.verdict == "pass" or (result.verdict == "inconclusive" and "pass" in result.objectives.values())


def _weaker_results(evidence: Evidence, newest: Mapping[str, PastScenario], comparing: _Comparing) -> Iterator[tuple[str, str]]:
    """Yield the invocation and scenario of each result whose runs were less strict than required.

    Only scenarios whose runs are counted are checked, because each check reads a record.
    """
    counted = {
        name for one in evidence.asked if one.requirement.runs > 1 or one.requirement.regression for name in one.scenarios
    }
    for name, model in newest.items():
        nights = spread(evidence.nights.get(name, ()))
        own = evidence.tested[name] if name in counted or name in evidence.nights else ()
        for one in (*own, *nights):
            if _may_count(one) and comparing.is_weaker(one, model):
                yield one.invocation, name


def _of_other_results(evidence: Evidence, comparing: _Comparing) -> Iterator[tuple[str, Eased | None]]:
    """Yield the relaxations that the newest result may hide: in other clusters, classes, files or late passes."""
    for results in _by_required_cluster(evidence):
        yield results[0].scenario, comparing.eased_in_cluster(results)
    for asked in evidence.asked:
        for name in asked.scenarios:
            counting = [one for one in evidence.tested.get(name, ()) if in_class(asked.requirement, one)]
            yield from ((name, comparing.missed(result)) for result in _late_passes(counting))
            with_runs = tuple(one for one in counting if one.runs)
            if with_runs and with_runs[0] is not evidence.tested[name][0] and _may_count(with_runs[0]):
                yield name, comparing.eased_in_cluster(with_runs)  # the newest result is of another environment class
            files = evidence.files.variants(evidence.stands_for.get(name, name)) if evidence.files else ()
            for file, results in by_file(counting, files).items():
                eased = comparing.eased_in_cluster(results) if _may_count(results[0]) else None
                yield name, eased and structs.replace(eased, file=file)


def _joined(first: Eased, more: Eased) -> Eased:
    """Merge two sets of relaxations, adding only those for objectives that the first set lacks.

    Each objective keeps an example, so that an override for one objective does not hide the others.
    """
    told = {one.objective for one in first.easings}
    return structs.replace(first, easings=(*first.easings, *(one for one in more.easings if one.objective not in told)))


def _late_passes(results: list[PastScenario]) -> Iterator[PastScenario]:
    """Return the passes that took longer than the limit of another run of the build. Only their records need reading."""
    limits = {(one.name, one.limit) for result in results for run in result.runs for one in run.objectives}
    return (one for one in results if any(_passed_late(one, name, limit) for name, limit in limits))


def _passed_late(result: PastScenario, objective: str, limit: int | None) -> bool:
    """Return whether an objective passed in some run with a time that certainly exceeds ``limit`` (ns)."""
    times = (one.lo for run in result.runs if (one := objective_of(run, objective)) and one.verdict == "pass")
    return limit is not None and any(time is not None and time > limit for time in times)


def _by_required_cluster(evidence: Evidence) -> Iterator[tuple[PastScenario, ...]]:
    """Yield the build's results for each scenario in each cluster that must pass separately.

    Failures are included, because an override may accept them.
    """
    for asked in evidence.asked:
        for name in asked.scenarios:
            groups: dict[str, list[PastScenario]] = {cluster: [] for cluster in asked.requirement.clusters}
            for one in evidence.tested.get(name, ()):
                if one.runs and cluster_of(one) in groups:
                    groups[cluster_of(one)].append(one)
            yield from (tuple(results) for results in groups.values() if results and _may_count(results[0]))


def _marked_if_missed(easing: Easing, results: Iterable[PastScenario]) -> Easing:
    """Mark a raised limit that a run really needed. Testing again cannot undo that, so the advice must not suggest it."""
    missed = any(_passed_late(result, easing.objective, easing.limit) for result in results)
    return structs.replace(easing, missed=True) if missed else easing


def _kept(easing: Easing, runs: list[PastRun]) -> bool:
    """Return whether every run met the stricter time limit that a relaxation raised."""
    limit = easing.limit
    if limit is None or not easing.objective:
        return False
    times = [objective_of(run, easing.objective) for run in runs]
    return bool(times) and all(one is not None and one.hi is not None and one.hi <= limit for one in times)


@dataclass(frozen=True, slots=True)
class _Comparing:
    """A comparer of the scenarios that a build ran with the versions that the protected branch requires."""

    reader: HistoryReader
    policy: Policy
    subject: Subject
    forms: Forms
    stands_for: Mapping[str, str]

    def eased(self, scenario: str, newest: PastScenario, *, by_git_alone: bool = False) -> Eased | None:
        """Return how the scenario of a result is less strict than required, or None if it is not or that is unknown.

        Earlier results serve as the reference if git has none, unless ``git_only`` is set.
        """
        ran = self.forms.recorded(newest.invocation)
        form = ran.scenarios.get(scenario) if ran is not None else None
        if ran is None or form is None:
            return None
        name = self.stands_for.get(scenario, scenario)
        places = {name: place} if (place := ran.environments.get(scenario)) else {}
        stands = self.forms.committed(
            structs.replace(ran, scenarios={name: form}, environments=places), name, self._own(newest)
        )
        if stands is not None:
            where = _of_place(stands.environment, ran.environments.get(scenario))
            return _told(stands.where, (*easings(stands.scenario, form), *where, *_chosen_moment(stands.scenario, newest)))
        if by_git_alone:
            return None
        if chosen := _chosen_moment(form, newest):
            return _told("in its own file", chosen)
        than = (self._compared(earlier, where, newest, ran) for earlier, where in self._elsewhere(scenario, newest))
        return next((one for one in than if one is not None), None)

    def is_weaker(self, result: PastScenario, newest: PastScenario) -> bool:
        """Return whether a result's runs were less strict than required.

        Without git, the build's newest result is the reference.
        """
        if result.invocation == newest.invocation or _same_settings(result, newest):
            return False
        ran, model = (self.forms.recorded(one.invocation) for one in (result, newest))
        if ran is None or model is None or newest.scenario not in model.scenarios:
            return False
        then = next((one for one in (result.scenario, result.was) if one in ran.scenarios), None)
        if then is None:
            return False
        form, place = ran.scenarios[then], ran.environments.get(then)
        name = self.stands_for.get(newest.scenario, newest.scenario)
        stands = self.forms.committed(
            structs.replace(ran, scenarios={name: form}, environments={name: place} if place else {}), name, self._own(newest)
        )
        if stands is None and (cluster_of(result), ran.file) != (cluster_of(newest), model.file):
            return False
        stands = stands or Committed(
            where="", scenario=model.scenarios[newest.scenario], environment=model.environments.get(then)
        )
        found = (
            *easings(stands.scenario, structs.replace(form, repeats=stands.scenario.repeats)),
            *_of_place(stands.environment, place),
            *_chosen_moment(stands.scenario, result),
        )
        own = self.subject.tested_by(result, self.policy.match)  # its late times need an override anyway
        return any(not (one.objective and own) and not _kept(one, list(result.runs)) for one in found)

    def eased_in_cluster(self, results: tuple[PastScenario, ...]) -> Eased | None:
        """Return how one cluster's newest result is less strict than the version in git, or None.

        A cluster may have its own scenario files, so the results of other clusters are no reference for it.
        """
        newest = results[0]
        eased = self.eased(newest.scenario, newest, by_git_alone=True)
        if eased is None or (left := self.left(eased, results)) is None:
            return None
        return _told(
            left.than, tuple(structs.replace(one, sentence=with_cluster(newest, one.sentence)) for one in left.easings)
        )

    def missed(self, result: PastScenario) -> Eased | None:
        """Return the protected branch's time limits that a passing result exceeded. Like failures, these keep counting."""
        eased = self.eased(result.scenario, result, by_git_alone=True)
        if eased is None:
            return None
        late = (one for one in eased.easings if _passed_late(result, one.objective, one.limit))
        return _told(
            eased.than, tuple(structs.replace(one, sentence=with_cluster(result, one.sentence), missed=True) for one in late)
        )

    def left(self, eased: Eased, results: tuple[PastScenario, ...]) -> Eased | None:
        """Drop the relaxations for limits that were tightened after the build, and that its measured times meet anyway."""
        runs = [run for result in results for run in result.runs]
        eased = structs.replace(eased, easings=tuple(_marked_if_missed(easing, results) for easing in eased.easings))
        late = tuple(one for one in eased.easings if not _kept(one, runs))
        return eased if (late and len(late) == len(eased.easings)) or not self._stood(results) else _told(eased.than, late)

    def _stood(self, results: tuple[PastScenario, ...]) -> bool:
        """Return whether the build's limits were reviewed.

        They were if the build is merged, or if its protected branch ran another build with limits that were no stricter.
        """
        if self.subject.merged_into:
            return True
        newest = next(one for one in results if one.runs)
        ran = self.forms.recorded(newest.invocation)
        own = self._own(newest)
        for branch in (own,) if own else self.policy.trunks:
            ask = Ask(
                scenarios=(newest.scenario,), subject={"branch": branch}, before=newest.at, newest=EARLIER, invalidated=True
            )
            for one in self.reader.results(ask):
                other = self.forms.recorded(one.invocation)
                then = other.scenarios.get(one.scenario) if other is not None else None
                if ran is None or then is None or self.subject.tested_by(one, self.policy.match):
                    continue
                if not easings(then, ran.scenarios[one.scenario]):
                    return True
        return False

    def _own(self, newest: PastScenario) -> str:
        """Return the build's branch if it is protected, or else an empty string.

        An old release is compared with its own branch, so that later requirements do not apply to it.
        """
        branch = self.subject.branch or newest.subject.get("branch", "")
        return branch if branch and self.policy.protects(branch) else ""

    def _compared(self, earlier: PastScenario, where: str, newest: PastScenario, ran: Recorded) -> Eased | None:
        """Return how the newest result's scenario is less strict than that of an earlier result, or None.

        Equal plans are equally strict, so the earlier record is only read if the plans differ.
        """
        before, now = ({(run.plan_digest, window_of(run)) for run in one.runs} for one in (earlier, newest))
        other = self.forms.recorded(earlier.invocation) if before != now else None
        stands = other.scenarios.get(earlier.scenario) if other is not None else None
        if other is None or stands is None:
            return None
        name = newest.scenario
        place = _of_place(other.environments.get(earlier.scenario), ran.environments.get(name))
        return _told(where, (*easings(stands, ran.scenarios[name]), *place))

    def _elsewhere(self, scenario: str, newest: PastScenario) -> Iterator[tuple[PastScenario, str]]:
        """Yield the results that show how a scenario is defined, each with a description of its origin.

        They come from the protected branch, or from earlier builds if that branch has none.
        """
        own = self._own(newest)
        for branch in (own,) if own else self.policy.trunks:
            ask = Ask(scenarios=(scenario,), subject={"branch": branch}, newest=EARLIER, invalidated=True)
            found = [one for one in self.reader.results(ask) if one.runs]
            if found:
                yield found[0], f"on {branch}, as of {minute(found[0].at)}"
                return
        before = self.reader.results(Ask(scenarios=(scenario,), before=newest.at, newest=2 * EARLIER, invalidated=True))
        others = (one for one in before if one.runs and not self.subject.tested_by(one, self.policy.match))
        beside = [one for one in others if one.subject.get("branch") == newest.subject.get("branch")]
        for one in beside[:EARLIER]:
            named = one.subject.get("commit") or "an earlier build"
            yield one, f"in {named} (pass --policy-ref to compare with the protected branch instead)"


def _same_settings(one: PastScenario, other: PastScenario) -> bool:
    """Return whether two results have the same known settings digest and the same injection windows."""
    return bool(one.context.settings) and (one.context.settings, windows_of([one])) == (
        other.context.settings,
        windows_of([other]),
    )


def _chosen_moment(stands: Scenario, result: PastScenario) -> tuple[Easing, ...]:
    """Return a relaxation if a result used a fixed injection offset although the scenario requires random ones."""
    if not stands.spread.ns or CHOSEN not in windows_of([result]):
        return ()
    return (Easing(sentence=f"spread: {say(stands.spread.ns)} → a fixed injection offset"),)


def _of_place(stands: EnvironmentDescription | None, ran: EnvironmentDescription | None) -> tuple[Easing, ...]:
    """Return the relaxations between two versions of one environment file. Empty if the paths differ.

    Running in a different environment is governed by the policy's environment classes instead.
    """
    if stands is None or ran is None or stands.path != ran.path:
        return ()
    return environment_easings(stands, ran)


def _told(than: str, found: tuple[Easing, ...]) -> Eased | None:
    """Bundle relaxations with a description of the stricter ``reference``, or return None if there are none."""
    return Eased(than=than, easings=found) if found else None
