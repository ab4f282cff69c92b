"""Collection of all the evidence for one gate decision from the history, in a few queries.

The result is a plain value, so the decision itself needs no access to the history.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping, Sequence
from functools import partial
from itertools import product
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.gate.candidate_build_matching import MIN_HASH_LENGTH, Subject, short_branch
from meshkit_chaos.gate.failed_night_counts import first_night_start
from meshkit_chaos.gate.hidden_failure_detection import AttributedFailure, find_attributed_failures, results_under_id
from meshkit_chaos.gate.intermittent_fix_confirmation import DEFAULT_FAILURE_LIMIT, results_with_offsets
from meshkit_chaos.gate.nightly_due_times import last_due_time, missing_clusters
from meshkit_chaos.gate.override_data_model import MAX_OVERRIDE_DURATION, is_glob
from meshkit_chaos.gate.policy_data_model import Policy, Requirement
from meshkit_chaos.gate.scenario_definition_types import DefinedScenario, ScenarioFiles
from meshkit_chaos.gate.scenario_label_changes import LaterLabels, missing_on_trunk, no_later_labels, with_later_labels
from meshkit_chaos.gate.scenario_selection import counts_as_exercise, explicit_scenarios, is_simulated_result, select_scenarios
from meshkit_chaos.gate.scenario_strictness import RelaxedScenario
from meshkit_chaos.gate.tolerated_failures import with_required_tolerance
from meshkit_chaos.gate.uncleared_misses import with_repeated_windows
from meshkit_chaos.history.data_model import HistoryReader, PastInvocation, PastScenario, ResultQuery
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of, restrict_to_cluster
from meshkit_chaos.history.scenario_renames import related_ids
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName
from meshkit_chaos.scenario.owner_and_tag_matching import have_common_name
from meshkit_chaos.slo import Duration

LOOKBACK: Final = Duration.parse("14d")
"""How far back invocations, and results matched by digest, are searched, unless a ``fresh`` setting is longer."""
MAX_DIGEST_RESULTS: Final = 30
"""The number of newest results per scenario that are searched for a digest. A commit's results have no limit."""
MAX_FAILURES: Final = 10
"""With ``match: commit``, how many of a scenario's failures before ``LOOKBACK`` are searched for the build's binaries."""
TRAIL_LENGTH: Final = 20
"""The number of a scenario's newest results that are read to find when a problem began."""
_FULL_HASH_LENGTH: Final = 40
MAX_EARLIER_RESULTS: Final = 5
"""The number of earlier results that show a scenario's usual definition if no protected branch has run it."""
MAX_BASELINE_RESULTS: Final = 200
MAX_CLUSTER_BASELINE_RESULTS: Final = 30
MAX_EXERCISE_RESULTS: Final = 30
"""The number of results searched for a module's last test with a fault in the policy's environment class."""


class SelectedScenarios(Struct, frozen=True, kw_only=True):
    """A requirement of the gate policy, and the ids of the scenarios that it selects."""

    requirement: Requirement
    scenarios: tuple[str, ...]


class Evidence(Struct, frozen=True, kw_only=True):
    """Everything from the history that one gate decision needs. Mappings are by scenario unless noted.

    ``selections``: the scenarios that each requirement selects. ``tested``: the build's results, newest first. ``vanished``:
    the build's invocations that announced a scenario but have no result for it. ``set_aside``: the build's results that were
    marked as invalid. ``simulated``: the build's invocations with simulated members. ``against``: further failures that count
    against the build.

    ``trail``: the newest results of any build, for scenarios that may block. It shows when a problem began, and how nightly
    runs start. ``baseline``: the candidates for a comparison, newest first. ``nights``: recent nightly results of scenarios
    with a limit on failures. ``seen_failing``: the scenarios that have failed at least once. ``names``: the other ids of
    renamed scenarios.

    ``exercised``: by module, when it was last tested with a fault, or None if never. ``nightly_expected``, ``nightly_arrived``
    and ``nightly_silent``: when the nightly run was due, whether it reported, and which clusters did not.

    ``eased``: the scenarios that are less strict in the build than on the protected branch. ``unread``: the scenarios whose
    strictness is unknown because their record cannot be read. ``absent_from_branch``: the scenarios that are not required
    because ``belongs``, the build's protected branch, lacks them. ``branch_remedies``: the remedy for a required scenario that
    the branch may lack too.
    """

    selections: tuple[SelectedScenarios, ...]
    tested: dict[str, tuple[PastScenario, ...]]
    vanished: dict[str, tuple[PastInvocation, ...]]
    trail: dict[str, tuple[PastScenario, ...]]
    baseline: dict[str, tuple[PastScenario, ...]]
    exercised: dict[str, int | None]
    nightly_expected: int | None
    nightly_arrived: bool
    nightly_silent: tuple[str, ...] = ()
    seen_failing: frozenset[str]
    set_aside: dict[str, tuple[PastScenario, ...]] = {}
    simulated: frozenset[str] = frozenset()
    eased_results: dict[tuple[str, str], RelaxedScenario] = {}
    """By invocation and scenario, how the newest result from each of several environments was less strict than required."""
    eased: dict[str, RelaxedScenario] = {}
    weaker: frozenset[tuple[str, str]] = frozenset()
    """The invocation and scenario of each result that was less strict than required. Their runs are not counted."""
    unread: tuple[str, ...] = ()
    held_to_git: bool = False
    """Whether records are compared with the scenario definitions on a protected branch."""
    against: dict[str, tuple[AttributedFailure, ...]] = {}
    nights: dict[str, tuple[PastScenario, ...]] = {}
    former_nights: dict[str, tuple[PastScenario, ...]] = {}
    """The earlier failures of scenarios that may block. An override may have been written for those."""
    absent_from_branch: tuple[str, ...] = ()
    belongs: str = ""
    branch_remedies: dict[str, str] = {}
    names: dict[str, tuple[str, ...]] = {}
    files: ScenarioFiles | None = None
    """The scenario files that define what is required, if git knows them."""
    stands_for: dict[str, str] = {}
    """For a scenario that the build ran under another id, its id in ``files``."""
    merged_ids: dict[str, str] = {}
    """If the build ran a scenario under several ids: for each further id, the id that holds its results in ``tested``."""
    failures: tuple[PastScenario, ...] = ()
    """Failures of any build. They include this build's, whether or not the policy selects them."""
    lost_shards: tuple[str, ...] = ()
    """Shards of scenario files outside git, such as those of a submodule, that have no result although another shard has."""
    foreign_environments: frozenset[str] = frozenset()
    """Values of ``--env`` in ``trail`` that a checkout of the build cannot use."""
    later_runs: dict[str, tuple[PastScenario, ...]] = {}
    """The results of the build's ancestors from after its failure. They only show when the failure began."""
    environment_paths: dict[str, str] = {}
    """The build's path of each ``--env`` file that an earlier run named by its path in another directory or checkout."""
    unpinned: dict[str, PastScenario] = {}
    """By scenario, a pass that is stored under a movable name of the commit."""
    with_env_option: dict[tuple[str, str], dict[str, DefinedScenario]] = {}
    """By file and scenario, and then by each ``--env`` that was used: the scenario with what such a run must restore."""
    deleted: dict[str, DefinedScenario] = {}
    """By id, the last version of each required scenario that git no longer defines."""
    misplaced: dict[str, str] = {}
    """By scenario, why a pass that was recorded for the build tested another commit's settings."""
    misplaced_at: dict[str, int] = {}
    """By scenario, the time of the result that ``misplaced`` describes."""
    other_settings: tuple[str, ...] = ()
    """Notes on runs that count, although their settings differ from the build's environment file."""
    sharing: tuple[PastScenario, ...] = ()
    """With ``match: digest``, the other results that deployed some of the build's binaries, newest first."""


def gather_evidence(
    reader: HistoryReader,
    policy: Policy,
    subject: Subject,
    *,
    now: int,
    files: ScenarioFiles | None = None,
    later_labels: LaterLabels = no_later_labels,
) -> Evidence:
    """Query the history for everything that a decision about a build needs."""
    known = reader.known()
    recent = reader.invocations(since=_lookback_start(policy, now))
    by_name = _load_commit_results(reader, subject)
    by_commit = tuple(one for one in by_name if subject.tested_by(one, "commit"))
    all_pruned = reader.pruned_failures()
    pruned = tuple(one for one in all_pruned if subject.tested_by(one, policy.match))
    labelled = (*known, *by_commit, *pruned, *_load_protected_labels(reader, policy, known))
    defined = {one.scenario.id for one in files.defined} if files else set()
    labels = [one.labels for one in files.defined] if files else []
    renamed = related_ids((*labelled, *labels, *(one.labels for one in ((*files.renames, *files.on_trunk) if files else ()))))
    relabel = partial(with_later_labels, policy=policy, files=files, later_labels=later_labels, other_ids=renamed)
    labels += relabel(missing_on_trunk(files, renamed), results=tuple(labels))
    labels += (one for one in labelled if one.scenario not in defined)
    every_failure, by_digest = _load_digest_failures(reader, policy, subject)
    failures = [one for one in (*by_commit, *pruned, *by_digest) if one.verdict == "fail"]
    labels += failures  # removing a tag cancels no failure
    labels += relabel(failures, results=by_commit)
    unknown = _find_unknown_scenarios(recent, subject, {*defined, *(one.scenario for one in (*known, *by_commit))})
    selected = ((one, select_scenarios(one, labels, unknown=unknown)) for one in policy.requirements)
    selected = ((one, _add_trunk_selection(one, ids, files, renamed)) for one, ids in selected)
    selections = tuple(SelectedScenarios(requirement=one, scenarios=ids) for one, ids in selected)
    # With scenario files from git, the build may have run a scenario under another id.
    scenarios = _with_other_ids((name for one in selections for name in one.scenarios), renamed if files else {})
    names = {name: renamed[name] for name in scenarios if name in renamed}
    ids = _with_other_ids(scenarios, names)
    failing = (*_load_recent_failures(reader, policy, ids, now=now), *(one for one in every_failure if one.scenario in ids))
    found, sharing = _load_build_results(
        reader, policy, subject, by_commit=by_commit, failing=failing, scenarios=scenarios, now=now
    )
    found = tuple(with_required_tolerance(one, files, renamed.get(one.scenario, ())) for one in with_repeated_windows(found))
    tested = _group_by_scenario(one for one in found if one.counts)
    against = find_attributed_failures(subject, policy.match, found=found, pruned=all_pruned, failing=failing, names=names)
    failed = {one.scenario for one in (*failing, *pruned)}
    at = last_due_time(policy.nightly, now=now) if policy.nightly else None
    nightlies = _load_nightly_invocations(reader, policy, at, now=now)
    explained = _scenarios_to_explain(scenarios, tested, against, policy)
    return Evidence(
        selections=selections,
        tested=tested,
        set_aside=_group_by_scenario(one for one in found if not one.counts),
        vanished=_find_vanished_results(reader, subject, recent, found=found),
        trail=_load_preceding_results(reader, explained, tested, selections, names),
        later_runs=_load_later_runs(reader, subject, tested, now=now),
        baseline=_load_baseline(reader, policy, subject, selections=selections, renamed=renamed, now=now),
        exercised=_last_exercised_times(reader, policy, known, now=now),
        nightly_expected=at,
        nightly_arrived=bool(nightlies),
        nightly_silent=missing_clusters(policy.nightly, nightlies) if policy.nightly else (),
        seen_failing=frozenset(name for name in scenarios if not failed.isdisjoint((name, *names.get(name, ())))),
        simulated=frozenset(one.invocation for one in found if one.simulated),
        against=against,
        nights=_load_recent_nights(reader, selections, names, now=now),
        former_nights=_load_former_nights(reader, policy, explained, names, now=now),
        names=names,
        files=files,
        sharing=sharing,
        failures=(*failures, *(every_failure or failing)),
        lost_shards=_find_lost_shards(by_commit, files),
        unpinned={one.scenario: one for one in by_name if one.verdict == "pass" and subject.matches_movable_name(one)},
    )


def _scenarios_to_explain(
    scenarios: Iterable[str], tested: Mapping[str, tuple[PastScenario, ...]], against: Container[str], policy: Policy
) -> tuple[str, ...]:
    """Return the scenarios whose earlier results are needed: those that may block, and those that ran with variables.

    Advice copies a run's variables only if earlier runs show that they are usual. With several environments or a comparison,
    a scenario may block although all of its results pass.
    """
    return tuple(
        name
        for name in scenarios
        if policy.environments.required
        or policy.regression
        or name in against
        or not _all_real_results_pass(own := tested.get(name, ()))
        or any(one.context.variables for one in own)
    )


def _add_trunk_selection(
    requirement: Requirement, names: tuple[str, ...], files: ScenarioFiles | None, renamed: Mapping[str, tuple[str, ...]]
) -> tuple[str, ...]:
    """Add to the scenario ids in ``names`` those that a gate requirement selects on the default branch.

    The added scenarios get the ids that they have on the build's release branch, where they may be named differently.
    """
    if files is None or not files.on_trunk:
        return names
    own, trunk = ({one.scenario.id for one in defined} for defined in (files.defined, files.on_trunk))

    def own_id(name: str) -> str:
        """Return the id that a scenario of the default branch has on the build's branch, where it may be named differently."""
        return name if name in own else next((one for one in renamed.get(name, ()) if one in own - trunk), name)

    from_trunk = map(own_id, select_scenarios(requirement, (one.labels for one in files.on_trunk)))
    ids = (own_id(name) if name in explicit_scenarios(requirement) else name for name in names)
    return tuple(dict.fromkeys((*ids, *(name for name in from_trunk if name in own))))


def _find_lost_shards(results: Sequence[PastScenario], files: ScenarioFiles | None) -> tuple[str, ...]:
    """Describe the CI shards (parallel parts of a scenario file) that reported no result, for files outside git.

    A run without shards makes up for a lost shard. Missing clusters are left to the requirements to check.
    """
    in_git = {*files.of_build, *(one.file for one in (*files.defined, *files.on_trunk))} if files else set()
    lost = []
    for file in dict.fromkeys(one.context.file for one in results if one.context.file.removeprefix("./") not in in_git):
        shards = {one.context.shard for one in results if one.context.file == file}
        counts = sorted(int(count) for one in shards if (count := one.partition("/")[2]).isdecimal())
        missing = [[name for number in range(count) if (name := f"{number + 1}/{count}") not in shards] for count in counts]
        if "" not in shards and missing and all(missing):
            lost += [f"shard {name} of {file}" for name in missing[0]]
    return tuple(lost)


def tested_branches(evidence: Evidence, policy: Policy, subject: Subject) -> tuple[str, ...]:
    """Return the branches on which the build was tested, most recent first.

    Another commit with the same binaries does not show the build's branch. Without a commit, the default branch comes first.
    """
    found = (one for held in (evidence.tested, evidence.set_aside) for results in held.values() for one in results)
    by_digest = policy.match == "digest"
    own = (one for one in found if not (by_digest and subject.given_commit and is_of_other_commit(one, policy, subject)))
    newest = sorted(own, key=lambda one: one.at, reverse=True)
    names = dict.fromkeys(name for one in newest if (name := one.subject.get("branch")))
    return tuple(names if subject.given_commit else sorted(names, key=lambda name: name not in policy.default_branches))


def _with_other_ids(scenarios: Iterable[str], names: Mapping[str, tuple[str, ...]]) -> tuple[str, ...]:
    """Return the scenario ids together with every other id that those scenarios have had."""
    return tuple(dict.fromkeys(other for name in scenarios for other in (name, *names.get(name, ()))))


def _load_later_runs(
    reader: HistoryReader, subject: Subject, tested: dict[str, tuple[PastScenario, ...]], *, now: int
) -> dict[str, tuple[PastScenario, ...]]:
    """Load the results of a build's ancestors that are newer than the build's own, for each scenario that it failed."""
    failed = {name: own[0].at for name, own in tested.items() if any(one.verdict == "fail" for one in own)}
    if not (failed and subject.ancestors):
        return {}
    query = ResultQuery(scenarios=tuple(failed), since=min(failed.values()), before=now + 1, newest=TRAIL_LENGTH)
    return _group_by_scenario(one for one in reader.results(query) if one.at > failed[one.scenario] and subject.distance(one))


def _load_preceding_results(
    reader: HistoryReader,
    not_passed: tuple[str, ...],
    tested: dict[str, tuple[PastScenario, ...]],
    selections: tuple[SelectedScenarios, ...],
    renamed: Mapping[str, tuple[str, ...]],
) -> dict[str, tuple[PastScenario, ...]]:
    """Load the recent results, from any build, of the scenarios that this build did not pass, by scenario.

    They show when a problem began. Results after this build's newest one cannot explain it, so they are left out.
    """
    until: dict[int | None, list[str]] = {}
    queries = []
    for name in not_passed:
        own = tested.get(name)
        until.setdefault(own[0].at + 1 if own else None, []).append(name)
        failed = next((selection for selection in own or () if selection.verdict == "fail"), None)
        if failed is not None and cluster_of(failed):  # one night of many clusters fills the whole trail
            queries.append(
                restrict_to_cluster(
                    cluster_of(failed), ResultQuery(scenarios=(name,), before=failed.at + 1, newest=TRAIL_LENGTH)
                )
            )
    missing_by_cluster: dict[str, dict[str, None]] = {}
    for selection in selections:
        for cluster, name in product(selection.requirement.clusters, selection.scenarios):
            if cluster not in map(cluster_of, tested.get(name, ())):
                missing_by_cluster.setdefault(cluster, {})[name] = None
    # Earlier runs in a cluster show which environment a suggested command must use there.
    queries += [
        restrict_to_cluster(cluster, ResultQuery(scenarios=_with_other_ids(names, renamed), newest=MAX_EARLIER_RESULTS))
        for cluster, names in missing_by_cluster.items()
    ]
    queries += [ResultQuery(scenarios=tuple(names), before=before, newest=TRAIL_LENGTH) for before, names in until.items()]
    return _group_by_scenario(
        {
            (selection.invocation, selection.scenario): selection for query in queries for selection in reader.results(query)
        }.values()
    )


def _load_recent_nights(
    reader: HistoryReader,
    selections: tuple[SelectedScenarios, ...],
    renamed: Mapping[str, tuple[str, ...]],
    *,
    now: int,
) -> dict[str, tuple[PastScenario, ...]]:
    """Load the pass and fail results of recent nightly runs, for scenarios whose earlier failures can block the build."""
    with_limit = {name for one in selections if one.requirement.failures for name in one.scenarios}
    limits = [one.requirement.failures or DEFAULT_FAILURE_LIMIT for one in selections if one.scenarios]
    if not limits:
        return {}
    since = min(first_night_start(limit, now=now) for limit in limits)
    pruned = [one for one in reader.pruned_failures() if one.at >= since]

    def load_results(names: Iterable[str], *verdicts: VerdictName) -> dict[str, tuple[PastScenario, ...]]:
        """Load the recent results with these verdicts, by scenario, including pruned failures and former ids."""
        found = reader.results(
            ResultQuery(scenarios=_with_other_ids(tuple(names), renamed), since=since, verdicts=verdicts, invalidated=True)
        )
        return _group_by_scenario(
            one for name in names for one in results_under_id(name, (*found, *pruned), (name, *renamed.get(name, ())))
        )

    every = dict.fromkeys(name for one in selections for name in one.scenarios)
    failed = load_results(every, "fail")  # most scenarios have no failures, so their passes are never loaded
    counting = [name for name in every if name in with_limit or results_with_offsets(failed.get(name, ()))]
    return load_results(counting, "pass", "fail") if counting else {}


def _load_former_nights(
    reader: HistoryReader, policy: Policy, scenarios: Sequence[str], renamed: Mapping[str, tuple[str, ...]], *, now: int
) -> dict[str, tuple[PastScenario, ...]]:
    """Load the failures that counted as recent when the oldest override that can still be valid was written."""
    if not scenarios:
        return {}
    limits = (one.failures or DEFAULT_FAILURE_LIMIT for one in policy.requirements)
    since = min(first_night_start(limit, now=now - MAX_OVERRIDE_DURATION.ns) for limit in limits)
    query = ResultQuery(scenarios=_with_other_ids(scenarios, renamed), since=since, verdicts=("fail",), invalidated=True)
    found = (*reader.results(query), *reader.pruned_failures())
    return {name: tuple(results_under_id(name, found, (name, *renamed.get(name, ())))) for name in scenarios}


def _load_commit_results(reader: HistoryReader, subject: Subject) -> tuple[PastScenario, ...]:
    """Load the scenario results of the build's commit, whether they are stored under its hash, a prefix or a tag.

    A short hash is matched against all stored commits.
    """
    given = subject.commit.lower()
    short = MIN_HASH_LENGTH <= len(given) < _FULL_HASH_LENGTH and not subject.aliases
    stored_commits = {one.subject.get("commit", "") for one in reader.invocations()} if short else set[str]()
    found = (
        reader.results(ResultQuery(subject={"commit": name}, invalidated=True))
        for name in subject.commit_spellings(stored_commits)
    )
    return tuple(one for results in found for one in results)


def _load_protected_labels(reader: HistoryReader, policy: Policy, known: tuple[PastScenario, ...]) -> Iterable[PastScenario]:
    """Yield past results that show the tags, modules and severity that scenarios have on protected branches.

    This stops a build from removing a scenario from a requirement by relabelling it. Only scenarios whose newest labels exclude
    them from a requirement are looked up. If no protected branch has results, earlier results are used.
    """
    by_label = [one for one in policy.requirements if one.tags or one.modules or one.severity]
    unselected = tuple(
        dict.fromkeys(
            one.scenario for one in known if any(not select_scenarios(requirement, [one]) for requirement in by_label)
        )
    )
    for branch in policy.trunks:
        found = (
            reader.results(ResultQuery(scenarios=unselected, subject={"branch": branch}, newest=1, invalidated=True))
            if unselected
            else ()
        )
        yield from found
        found_ids = {one.scenario for one in found}
        unselected = tuple(name for name in unselected if name not in found_ids)
    if unselected:
        yield from reader.results(ResultQuery(scenarios=unselected, newest=MAX_EARLIER_RESULTS, invalidated=True))


def _load_recent_failures(
    reader: HistoryReader, policy: Policy, scenarios: tuple[str, ...], *, now: int
) -> tuple[PastScenario, ...]:
    """With ``match: commit``, load each scenario's recent failures and a few older ones, from any build."""
    if not scenarios or policy.match == "digest":
        return ()
    query = ResultQuery(scenarios=scenarios, verdicts=("fail",), invalidated=True)
    since, older = _lookback_start(policy, now), MAX_FAILURES * policy.cluster_count
    recent = reader.results(structs.replace(query, since=since))
    return (*recent, *reader.results(structs.replace(query, before=since, newest=older)))


def _load_digest_failures(
    reader: HistoryReader, policy: Policy, subject: Subject
) -> tuple[tuple[PastScenario, ...], list[PastScenario]]:
    """With ``match: digest``, load all failures, because any may match the build. Also return the build's own."""
    every = reader.results(ResultQuery(verdicts=("fail",), invalidated=True)) if policy.match == "digest" else ()
    return every, [one for one in every if subject.tested_by(one, "digest") and not is_of_other_commit(one, policy, subject)]


def is_of_other_commit(result: PastScenario, policy: Policy, subject: Subject) -> bool:
    """Return whether a result that matches the build by digest is known to come from another commit."""
    if subject.given_commit and result.subject.get("commit"):
        return not subject.tested_by(result, "commit")
    return is_on_other_unprotected_branch(result, policy, subject)


def is_on_other_unprotected_branch(result: PastScenario, policy: Policy, subject: Subject) -> bool:
    """Return whether a result's ``branch`` label names a branch that is neither protected nor the build's."""
    branch = result.subject.get("branch", "")
    return branch not in ("", subject.pairs.get("branch")) and not (
        policy.protects(branch) or policy.protects(short_branch(branch))
    )


def _find_unknown_scenarios(recent: tuple[PastInvocation, ...], subject: Subject, known: set[str]) -> tuple[str, ...]:
    """Return the scenarios that the build's invocations planned to run, but that have no result at all in the history."""
    planned = (name for one in recent if subject.announced_by(one) for name in one.announced)
    return tuple(dict.fromkeys(name for name in planned if name not in known))


def _group_by_scenario(results: Iterable[PastScenario]) -> dict[str, tuple[PastScenario, ...]]:
    """Group results by scenario id, newest first."""
    found: dict[str, list[PastScenario]] = {}
    for result in results:
        found.setdefault(result.scenario, []).append(result)
    return {
        name: tuple(sorted(ones, key=lambda result: (result.at, result.invocation), reverse=True))
        for name, ones in found.items()
    }


def _all_real_results_pass(results: tuple[PastScenario, ...]) -> bool:
    """Return whether a scenario has results from a real (not simulated) environment, and all of those passed."""
    real = [one for one in results if not is_simulated_result(one)]
    return bool(real) and all(one.verdict == "pass" for one in real)


def _lookback_start(policy: Policy, now: int) -> int:
    """Return the earliest time, in ns, from which the history is searched."""
    return now - max(LOOKBACK.ns, *(one.fresh.ns for one in policy.requirements))


def _load_build_results(
    reader: HistoryReader,
    policy: Policy,
    subject: Subject,
    *,
    by_commit: tuple[PastScenario, ...],
    failing: tuple[PastScenario, ...],
    scenarios: tuple[str, ...],
    now: int,
) -> tuple[tuple[PastScenario, ...], tuple[PastScenario, ...]]:
    """Load the results that tested the build, including those marked as invalid, and those that share only some binaries.

    A result without runs has no binaries to match, so it belongs to the build whose invocation planned that scenario.
    """
    candidates = {(one.invocation, one.scenario): one for one in by_commit}
    if policy.match == "digest" and scenarios:
        since = _lookback_start(policy, now)
        recent = reader.results(
            ResultQuery(scenarios=scenarios, since=since, newest=MAX_DIGEST_RESULTS * policy.cluster_count, invalidated=True)
        )
        candidates |= {(one.invocation, one.scenario): one for one in (*recent, *failing)}
    own = {one.invocation for one in candidates.values() if subject.tested_by(one, policy.match)}
    announced = {one.invocation for one in by_commit} | own
    found, sharing = [], []
    for one in candidates.values():
        if subject.tested_by(one, policy.match) or (not one.runs and one.invocation in announced):
            found.append(one)
        elif policy.match == "digest" and any(subject.other_programs(run.binaries) != run.binaries for run in one.runs):
            sharing.append(one)
    return tuple(found), tuple(sorted(sharing, key=lambda one: one.at, reverse=True))


def _find_vanished_results(
    reader: HistoryReader, subject: Subject, recent: tuple[PastInvocation, ...], *, found: tuple[PastScenario, ...]
) -> dict[str, tuple[PastInvocation, ...]]:
    """Return, by scenario, the build's invocations that planned to run the scenario but have no stored result for it."""
    own = {one.invocation for one in found}
    have = {(one.invocation, one.scenario) for one in found}
    gone: dict[str, tuple[PastInvocation, ...]] = {}
    for invocation in recent:
        if invocation.invocation not in own and not subject.announced_by(invocation):
            continue
        for name in invocation.announced:
            if (invocation.invocation, name) not in have and not _has_stored_result(reader, invocation, name):
                gone[name] = (*gone.get(name, ()), invocation)
    return gone


def _has_stored_result(reader: HistoryReader, invocation: PastInvocation, scenario: str) -> bool:
    """Return whether an invocation has a result for a scenario, even one that deployed another build's binaries."""
    stored = reader.results(ResultQuery(scenarios=(scenario,), since=invocation.at, before=invocation.at + 1, invalidated=True))
    return any(one.invocation == invocation.invocation for one in stored)


def _load_baseline(
    reader: HistoryReader,
    policy: Policy,
    subject: Subject,
    *,
    selections: tuple[SelectedScenarios, ...],
    renamed: Mapping[str, tuple[str, ...]],
    now: int,
) -> dict[str, tuple[PastScenario, ...]]:
    """Load, by scenario, the results of other builds that can serve as the baseline for a regression check."""
    compared = tuple(dict.fromkeys(name for one in selections if one.requirement.regression for name in one.scenarios))
    if policy.regression is None or not compared:
        return {}
    rules = policy.regression.baseline
    before = now - rules.lag.ns if rules.until is None else min(rules.until, now - rules.lag.ns)
    every = _with_other_ids(compared, renamed)
    query = ResultQuery(
        scenarios=every, subject=rules.subject, verdicts=("pass", "fail"), before=before, newest=MAX_BASELINE_RESULTS
    )
    queries = (
        query,
        *(
            restrict_to_cluster(name, structs.replace(query, newest=MAX_CLUSTER_BASELINE_RESULTS))
            for name in policy.compared_clusters
        ),
    )
    found = {(one.invocation, one.scenario): one for each in queries for one in reader.results(each)}.values()
    others = [one for one in found if not subject.tested_by(one, policy.match)]
    return _group_by_scenario(one for name in every for one in results_under_id(name, others, (name, *renamed.get(name, ()))))


def _last_exercised_times(
    reader: HistoryReader, policy: Policy, known: tuple[PastScenario, ...], *, now: int
) -> dict[str, int | None]:
    """Return, for each code module that the policy lists, when a scenario last tested it with a fault.

    Only results that passed or failed count, and results dated in the future are ignored.
    """
    found = {}
    for module in policy.exercised_within:
        scenarios = tuple(one.scenario for one in known if have_common_name([module], one.modules))
        found[module] = _last_exercised_at(reader, scenarios, policy, before=now + CLOCK_TOLERANCE.ns) if scenarios else None
    return found


def _last_exercised_at(reader: HistoryReader, scenarios: tuple[str, ...], policy: Policy, *, before: int) -> int | None:
    """Return when any of the scenarios last injected a fault in an environment that the policy accepts.

    Only the newest results are searched. Returns None if none of them qualifies.
    """
    wanted = policy.environment_class
    query = ResultQuery(
        scenarios=scenarios,
        environment_class="" if is_glob(wanted) else wanted,
        verdicts=("pass", "fail"),
        before=before,
        newest=MAX_EXERCISE_RESULTS if wanted else 1,
    )
    decided = reader.results(query)
    if not wanted and not all(counts_as_exercise(policy, one) for one in decided):
        decided = reader.results(structs.replace(query, newest=MAX_EXERCISE_RESULTS))
    return max((one.at for one in decided if counts_as_exercise(policy, one)), default=None)


def _load_nightly_invocations(reader: HistoryReader, policy: Policy, due: int | None, *, now: int) -> list[PastInvocation]:
    """Load the invocations that count as the nightly run that was due at ``due``.

    Later runs count too: a delayed run, a manual run or the next night's run is equally good evidence.
    """
    if policy.nightly is None or due is None:
        return []
    invocations = reader.invocations(since=due - CLOCK_TOLERANCE.ns, before=now + CLOCK_TOLERANCE.ns)
    return [one for one in invocations if policy.nightly.counts(one.subject)]


CLOCK_TOLERANCE: Final = Duration.parse("5m")
"""The largest expected difference between the clocks of a scheduler and a runner."""
