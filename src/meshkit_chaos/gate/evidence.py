"""All that history holds for one decision, asked in a few questions. What comes out is a value: deciding needs no history."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import product
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.gate.against import Against, called, held_against
from meshkit_chaos.gate.demands import Eased
from meshkit_chaos.gate.mending import LATELY, spread
from meshkit_chaos.gate.nights import first_of
from meshkit_chaos.gate.overrides import is_glob
from meshkit_chaos.gate.policy import Policy, Requirement
from meshkit_chaos.gate.relabelling import LaterLabels, no_later_labels, relabelled_failures
from meshkit_chaos.gate.scenario_files import Defined, ScenarioFiles
from meshkit_chaos.gate.schedule import expected, silent_clusters
from meshkit_chaos.gate.selecting import exercises, named, only_simulated, selected
from meshkit_chaos.gate.subject import LEAST, Subject
from meshkit_chaos.history.clusters import cluster_of, only_in
from meshkit_chaos.history.model import Ask, HistoryReader, PastInvocation, PastScenario
from meshkit_chaos.history.renaming import other_names
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.scenario.names import any_same
from meshkit_chaos.slo import Duration

LOOKBACK: Final = Duration.parse("14d")
"""Invocations and, by digest, results of a subject are found this far back, or as far as the policy's longest ``fresh``."""
BY_DIGEST: Final = 30
"""So many results of each scenario, the newest, are looked at for a digest. Those of a stated commit are all looked at."""
FAILURES: Final = 10
"""And so many failures of each, however old, so that none of the same bytes is buried under newer results of other builds."""
TRAIL: Final = 20
_WHOLE: Final = 40
"""Characters of a commit's whole hash."""
EARLIER: Final = 5
"""Where history has nothing of a protected branch: so many results of earlier builds say how a scenario usually is."""
BASELINE_RESULTS: Final = 200
BASELINE_IN_CLUSTER: Final = 30
EXERCISED_BY_CLASS: Final = 30
"""And so many for when a module was last under a fault in an environment of the policy's class."""


class SelectedScenarios(Struct, frozen=True, kw_only=True):
    """One requirement and the scenarios that it came to."""

    requirement: Requirement
    scenarios: tuple[str, ...]


class Evidence(Struct, frozen=True, kw_only=True):
    """``tested``: results of the subject by scenario, newest first. ``vanished``: invocations of it that announced a scenario
    and hold nothing of it, by scenario. ``trail``: the newest results of any subject, of scenarios that may block: it decides
    nothing and tells since when. ``baseline``: candidates, newest first.

    ``exercised``: by module, when it was last under a fault; None: never. ``nightly``: the instant at which one was expected,
    whether it came, and the clusters from which it did not.
    ``seen_failing``: scenarios that failed at least once. ``set_aside``: results of the subject
    that people marked as invalid. ``simulated``: invocations of the subject in which members were simulated.
    ``eased``: scenarios of which the subject demands less than is demanded on the protected branch; ``unread``: those whose
    record, which tells what was demanded, cannot be read. ``against``: failures that
    it is held to besides. ``nights``: what the last nights said of scenarios that may not fail often. ``names``: what else
    scenarios were called, of those that were renamed.
    ``not_there``: scenarios that are not asked for, as ``belongs``, the build's protected branch, does not have them. ``ways``:
    what helps where a scenario that is asked for may not be there either.
    """

    asked: tuple[SelectedScenarios, ...]
    tested: dict[str, tuple[PastScenario, ...]]
    vanished: dict[str, tuple[PastInvocation, ...]]
    trail: dict[str, tuple[PastScenario, ...]]
    baseline: dict[str, tuple[PastScenario, ...]]
    exercised: dict[str, int | None]
    nightly_expected: int | None
    nightly_came: bool
    nightly_silent: tuple[str, ...] = ()
    seen_failing: frozenset[str]
    set_aside: dict[str, tuple[PastScenario, ...]] = {}
    simulated: frozenset[str] = frozenset()
    eased: dict[str, Eased] = {}
    weaker: frozenset[tuple[str, str]] = frozenset()
    """The invocation and scenario of results that tested less than is required. Their runs are not counted."""
    unread: tuple[str, ...] = ()
    held_to_git: bool = False
    """Whether records were to be compared with the scenarios of a protected branch."""
    against: dict[str, tuple[Against, ...]] = {}
    nights: dict[str, tuple[PastScenario, ...]] = {}
    not_there: tuple[str, ...] = ()
    belongs: str = ""
    ways: dict[str, str] = {}
    names: dict[str, tuple[str, ...]] = {}
    files: ScenarioFiles | None = None
    """The scenario files that define what is required, if git knows them."""
    stands_for: dict[str, str] = {}
    """For a scenario that the build ran under another id, its id in ``files``."""
    lost_shards: tuple[str, ...] = ()
    """Shards of scenario files outside git, such as those of a submodule, that have no result although another shard has."""
    foreign_environments: frozenset[str] = frozenset()
    """Values of ``--env`` in ``trail`` that a checkout of the build cannot use."""
    unpinned: dict[str, PastScenario] = {}
    """By scenario, a pass that is stored under a movable name of the commit."""
    with_env_option: dict[tuple[str, str], dict[str, Defined]] = {}
    """By file and scenario, and then by each ``--env`` that was used: the scenario with what such a run must restore."""
    misplaced: dict[str, str] = {}
    """By scenario, why a pass that was recorded for the build tested another commit's settings."""
    other_settings: tuple[str, ...] = ()
    """Notes on runs that count, although their settings differ from the build's environment file."""


def gather(
    reader: HistoryReader,
    policy: Policy,
    subject: Subject,
    *,
    now: int,
    files: ScenarioFiles | None = None,
    later_labels: LaterLabels = no_later_labels,
) -> Evidence:
    """Ask history for all that a decision about a subject needs."""
    known = reader.known()
    recent = reader.invocations(since=_horizon(policy, now))
    by_name = _by_commit(reader, subject)
    by_commit = tuple(one for one in by_name if subject.tested_by(one, "commit"))
    unknown = _unknown(recent, subject, {one.scenario for one in (*known, *by_commit)})
    pruned = tuple(one for one in reader.pruned_failures() if subject.tested_by(one, policy.match))
    labelled = (*known, *by_commit, *pruned, *_labelled(reader, policy, known))
    defined = {one.scenario.id for one in files.defined} if files else set()
    labels = [one.labels for one in files.defined] if files else []
    renamed = other_names((*labelled, *labels, *(one.labels for one in ((*files.renames, *files.on_trunk) if files else ()))))
    labels += (one for one in labelled if one.scenario not in defined)
    failures = [one for one in (*by_commit, *pruned) if one.verdict == "fail"]
    labels += failures  # taking a tag off undoes no failure
    labels += relabelled_failures(failures, policy, files, results=by_commit, later_labels=later_labels, other_ids=renamed)
    unknown = tuple(name for name in unknown if name not in defined)
    asked = tuple(
        SelectedScenarios(requirement=one, scenarios=_on_branch(one, selected(one, labels, unknown=unknown), files, renamed))
        for one in policy.requirements
    )
    every = tuple(dict.fromkeys(name for one in asked for name in one.scenarios))
    every = _with_others(every, renamed) if files else every  # the build may have run a scenario under another id
    names = {name: renamed[name] for name in every if name in renamed}
    failing = _failing(reader, policy, _with_others(every, names))
    found = _of_subject(reader, policy, subject, by_commit=by_commit, failing=failing, scenarios=every, now=now)
    tested = _by_scenario(one for one in found if one.counts)
    against = held_against(subject, policy.match, found=found, pruned=pruned, failing=failing, names=names)
    suspects = tuple(name for name in every if name in against or not _plainly_good(tested.get(name, ())))
    failed = {one.scenario for one in (*failing, *pruned)}
    at = expected(policy.nightly, now=now) if policy.nightly else None
    came = _nightlies(reader, policy, at, now=now)
    return Evidence(
        asked=asked,
        tested=tested,
        set_aside=_by_scenario(one for one in found if not one.counts),
        vanished=_vanished(reader, subject, recent, found=found),
        trail=_trail(reader, suspects, tested, asked),
        baseline=_baseline(reader, policy, subject, asked=asked, renamed=renamed, now=now),
        exercised=_exercised(reader, policy, known, now=now),
        nightly_expected=at,
        nightly_came=bool(came),
        nightly_silent=silent_clusters(policy.nightly, came) if policy.nightly else (),
        seen_failing=frozenset(name for name in every if not failed.isdisjoint((name, *names.get(name, ())))),
        simulated=frozenset(one.invocation for one in found if one.simulated),
        against=against,
        nights=_nights(reader, asked, names, now=now),
        names=names,
        files=files,
        lost_shards=_lost_shards(by_commit, files),
        unpinned={one.scenario: one for one in by_name if one.verdict == "pass" and subject.may_be(one)},
    )


def _on_branch(
    requirement: Requirement, names: tuple[str, ...], files: ScenarioFiles | None, renamed: Mapping[str, tuple[str, ...]]
) -> tuple[str, ...]:
    """Add what the policy selects on its own branch, under the ids that a release branch still has for those scenarios."""
    if files is None or not files.on_trunk:
        return names
    own, trunk = ({one.scenario.id for one in defined} for defined in (files.defined, files.on_trunk))

    def own_id(name: str) -> str:
        return name if name in own else next((one for one in renamed.get(name, ()) if one in own - trunk), name)

    there = map(own_id, selected(requirement, (one.labels for one in files.on_trunk)))
    ids = (own_id(name) if name in named(requirement) else name for name in names)
    return tuple(dict.fromkeys((*ids, *(name for name in there if name in own))))


def _lost_shards(results: Sequence[PastScenario], files: ScenarioFiles | None) -> tuple[str, ...]:
    """A run without shards may have made up for a lost one. Clusters are for the requirements to demand."""
    in_git = {*files.of_build, *(one.file for one in (*files.defined, *files.on_trunk))} if files else set()
    lost = []
    for file in dict.fromkeys(one.context.file for one in results if one.context.file.removeprefix("./") not in in_git):
        shards = {one.context.shard for one in results if one.context.file == file}
        counts = sorted(int(count) for one in shards if (count := one.partition("/")[2]).isdecimal())
        missing = [[name for number in range(count) if (name := f"{number + 1}/{count}") not in shards] for count in counts]
        if "" not in shards and missing and all(missing):
            lost += [f"shard {name} of {file}" for name in missing[0]]
    return tuple(lost)


def tested_branches(evidence: Evidence) -> tuple[str, ...]:
    """Where the subject was tested, the newest first."""
    found = (one for held in (evidence.tested, evidence.set_aside) for results in held.values() for one in results)
    newest = sorted(found, key=lambda one: one.at, reverse=True)
    return tuple(dict.fromkeys(name for one in newest if (name := one.subject.get("branch"))))


def _with_others(scenarios: Iterable[str], names: Mapping[str, tuple[str, ...]]) -> tuple[str, ...]:
    """Scenarios under every name that they had."""
    return tuple(dict.fromkeys(other for name in scenarios for other in (name, *names.get(name, ()))))


def _trail(
    reader: HistoryReader,
    suspects: tuple[str, ...],
    tested: dict[str, tuple[PastScenario, ...]],
    asked: tuple[SelectedScenarios, ...],
) -> dict[str, tuple[PastScenario, ...]]:
    """What lay before the newest result of the subject: what came later is no part of how it came to that."""
    until: dict[int | None, list[str]] = {}
    asks = []
    for name in suspects:
        own = tested.get(name)
        until.setdefault(own[0].at + 1 if own else None, []).append(name)
        failed = next((one for one in own or () if one.verdict == "fail"), None)
        if failed is not None and cluster_of(failed):  # one night of many clusters fills the whole trail
            asks.append(only_in(cluster_of(failed), Ask(scenarios=(name,), before=failed.at + 1, newest=TRAIL)))
    lacking: dict[str, dict[str, None]] = {}
    for one in asked:
        for cluster, name in product(one.requirement.clusters, one.scenarios):
            if cluster not in map(cluster_of, tested.get(name, ())):
                lacking.setdefault(cluster, {})[name] = None
    # Earlier runs in a cluster show which environment a suggested command must use there.
    asks += [only_in(cluster, Ask(scenarios=tuple(names), newest=EARLIER)) for cluster, names in lacking.items()]
    asks += [Ask(scenarios=tuple(names), before=before, newest=TRAIL) for before, names in until.items()]
    return _by_scenario({(one.invocation, one.scenario): one for ask in asks for one in reader.results(ask)}.values())


def _nights(
    reader: HistoryReader,
    asked: tuple[SelectedScenarios, ...],
    renamed: Mapping[str, tuple[str, ...]],
    *,
    now: int,
) -> dict[str, tuple[PastScenario, ...]]:
    """All that was said since the oldest night in which a failure counts, of scenarios for which one does."""
    with_limit = {name for one in asked if one.requirement.failures for name in one.scenarios}
    limits = [one.requirement.failures or LATELY for one in asked if one.scenarios]
    if not limits:
        return {}
    since = min(first_of(limit, now=now) for limit in limits)
    pruned = [one for one in reader.pruned_failures() if one.at >= since]

    def said(names: Iterable[str], *verdicts: VerdictName) -> dict[str, tuple[PastScenario, ...]]:
        found = reader.results(
            Ask(scenarios=_with_others(tuple(names), renamed), since=since, verdicts=verdicts, invalidated=True)
        )
        return _by_scenario(one for name in names for one in called(name, (*found, *pruned), (name, *renamed.get(name, ()))))

    every = dict.fromkeys(name for one in asked for name in one.scenarios)
    failed = said(every, "fail")  # most scenarios have no such night, and their passes are never asked for
    counting = [name for name in every if name in with_limit or spread(failed.get(name, ()))]
    return said(counting, "pass", "fail") if counting else {}


def _by_commit(reader: HistoryReader, subject: Subject) -> tuple[PastScenario, ...]:
    """Results of the commit, however it was spelt. What is given in short is looked for among all that history has."""
    given = subject.commit.lower()
    short = LEAST <= len(given) < _WHOLE and not subject.aliases
    stated = {one.subject.get("commit", "") for one in reader.invocations()} if short else set[str]()
    found = (reader.results(Ask(subject={"commit": name}, invalidated=True)) for name in subject.spellings(stated))
    return tuple(one for results in found for one in results)


def _labelled(reader: HistoryReader, policy: Policy, known: tuple[PastScenario, ...]) -> Iterable[PastScenario]:
    """Scenarios by the labels that they have on protected branches: no build takes one out of a requirement by itself.

    Only those are looked up that their newest labels leave out somewhere. Where history has nothing of such a branch, earlier
    results tell.
    """
    by_label = [one for one in policy.requirements if one.tags or one.modules or one.severity]
    out = tuple(dict.fromkeys(one.scenario for one in known if any(not selected(asked, [one]) for asked in by_label)))
    for branch in policy.trunks:
        found = reader.results(Ask(scenarios=out, subject={"branch": branch}, newest=1, invalidated=True)) if out else ()
        yield from found
        told = {one.scenario for one in found}
        out = tuple(name for name in out if name not in told)
    if out:
        yield from reader.results(Ask(scenarios=out, newest=EARLIER, invalidated=True))


def _failing(reader: HistoryReader, policy: Policy, scenarios: tuple[str, ...]) -> tuple[PastScenario, ...]:
    """Failures of each scenario: one tells that it can fail; by digest any of them may be of the subject."""
    if not scenarios:
        return ()
    return reader.results(
        Ask(scenarios=scenarios, verdicts=("fail",), newest=FAILURES * policy.cluster_count, invalidated=True)
    )


def _unknown(recent: tuple[PastInvocation, ...], subject: Subject, known: set[str]) -> tuple[str, ...]:
    """Scenarios that an invocation of the subject announced and that history knows nothing of: their results were lost."""
    announced = (name for one in recent if subject.announced_by(one) for name in one.announced)
    return tuple(dict.fromkeys(name for name in announced if name not in known))


def _by_scenario(results: Iterable[PastScenario]) -> dict[str, tuple[PastScenario, ...]]:
    found: dict[str, list[PastScenario]] = {}
    for one in results:
        found.setdefault(one.scenario, []).append(one)
    return {name: tuple(sorted(ones, key=lambda one: (one.at, one.invocation), reverse=True)) for name, ones in found.items()}


def _plainly_good(results: tuple[PastScenario, ...]) -> bool:
    real = [one for one in results if not only_simulated(one)]
    return bool(real) and all(one.verdict == "pass" for one in real)


def _horizon(policy: Policy, now: int) -> int:
    return now - max(LOOKBACK.ns, *(one.fresh.ns for one in policy.requirements))


def _of_subject(
    reader: HistoryReader,
    policy: Policy,
    subject: Subject,
    *,
    by_commit: tuple[PastScenario, ...],
    failing: tuple[PastScenario, ...],
    scenarios: tuple[str, ...],
    now: int,
) -> tuple[PastScenario, ...]:
    """Results of the subject, those that people invalidated included. One without runs belongs to who announced it."""
    candidates = {(one.invocation, one.scenario): one for one in by_commit}
    if policy.match == "digest" and scenarios:
        since = _horizon(policy, now)
        recent = reader.results(
            Ask(scenarios=scenarios, since=since, newest=BY_DIGEST * policy.cluster_count, invalidated=True)
        )
        candidates |= {(one.invocation, one.scenario): one for one in (*recent, *failing)}
    own = {one.invocation for one in candidates.values() if subject.tested_by(one, policy.match)}
    announced = {one.invocation for one in by_commit} | own
    return tuple(
        one
        for one in candidates.values()
        if subject.tested_by(one, policy.match) or (not one.runs and one.invocation in announced)
    )


def _vanished(
    reader: HistoryReader, subject: Subject, recent: tuple[PastInvocation, ...], *, found: tuple[PastScenario, ...]
) -> dict[str, tuple[PastInvocation, ...]]:
    """What an invocation of the subject announced and history holds no result of, not even that there was none."""
    own = {one.invocation for one in found}
    have = {(one.invocation, one.scenario) for one in found}
    gone: dict[str, tuple[PastInvocation, ...]] = {}
    for invocation in recent:
        if invocation.invocation not in own and not subject.announced_by(invocation):
            continue
        for name in invocation.announced:
            if (invocation.invocation, name) not in have and not _elsewhere(reader, invocation, name):
                gone[name] = (*gone.get(name, ()), invocation)
    return gone


def _elsewhere(reader: HistoryReader, invocation: PastInvocation, scenario: str) -> bool:
    """Whether the result is there and only not of the subject: its binaries were others."""
    held = reader.results(Ask(scenarios=(scenario,), since=invocation.at, before=invocation.at + 1, invalidated=True))
    return any(one.invocation == invocation.invocation for one in held)


def _baseline(
    reader: HistoryReader,
    policy: Policy,
    subject: Subject,
    *,
    asked: tuple[SelectedScenarios, ...],
    renamed: Mapping[str, tuple[str, ...]],
    now: int,
) -> dict[str, tuple[PastScenario, ...]]:
    compared = tuple(dict.fromkeys(name for one in asked if one.requirement.regression for name in one.scenarios))
    if policy.regression is None or not compared:
        return {}
    rules = policy.regression.baseline
    before = now - rules.lag.ns if rules.until is None else min(rules.until, now - rules.lag.ns)
    every = _with_others(compared, renamed)
    ask = Ask(scenarios=every, subject=rules.subject, verdicts=("pass", "fail"), before=before, newest=BASELINE_RESULTS)
    asks = (ask, *(only_in(name, structs.replace(ask, newest=BASELINE_IN_CLUSTER)) for name in policy.compared_clusters))
    found = {(one.invocation, one.scenario): one for each in asks for one in reader.results(each)}.values()
    others = [one for one in found if not subject.tested_by(one, policy.match)]
    return _by_scenario(one for name in every for one in called(name, others, (name, *renamed.get(name, ()))))


def _exercised(reader: HistoryReader, policy: Policy, known: tuple[PastScenario, ...], *, now: int) -> dict[str, int | None]:
    """When a scenario about each module last ended with evidence, good or bad. What is still to come is none."""
    found = {}
    for module in policy.exercised_within:
        about = tuple(one.scenario for one in known if any_same([module], one.modules))
        found[module] = _last_seen(reader, about, policy, before=now + SLACK.ns) if about else None
    return found


def _last_seen(reader: HistoryReader, scenarios: tuple[str, ...], policy: Policy, *, before: int) -> int | None:
    """Where none of the newest results of a scenario is of an environment that the policy takes, it is not exercised."""
    wanted = policy.environment_class
    ask = Ask(
        scenarios=scenarios,
        environment_class="" if is_glob(wanted) else wanted,
        verdicts=("pass", "fail"),
        before=before,
        newest=EXERCISED_BY_CLASS if wanted else 1,
    )
    decided = reader.results(ask)
    if not wanted and not all(exercises(policy, one) for one in decided):
        decided = reader.results(structs.replace(ask, newest=EXERCISED_BY_CLASS))
    return max((one.at for one in decided if exercises(policy, one)), default=None)


def _nightlies(reader: HistoryReader, policy: Policy, at: int | None, *, now: int) -> list[PastInvocation]:
    """The expected one, and later ones: late, by hand, or in the next night, it says as much of the mesh."""
    if policy.nightly is None or at is None:
        return []
    held = reader.invocations(since=at - SLACK.ns, before=now + SLACK.ns)
    return [one for one in held if policy.nightly.counts(one.subject)]


SLACK: Final = Duration.parse("5m")
"""Clocks of a scheduler and a runner differ by less than this."""
