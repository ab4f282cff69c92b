"""The triggers of notifications: results, gate decisions, expiring overrides and a missing nightly run."""

import hashlib
import posixpath
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path

from msgspec import structs

from meshkit_chaos.base.errors import ChaosError, UsageError
from meshkit_chaos.base.git import directory_in_repository, read_committed_file
from meshkit_chaos.base.logs import logger
from meshkit_chaos.gate.check import try_store_decision
from meshkit_chaos.gate.evidence.commits import build_ancestry_check, full_hash
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.policy.model import Nightly
from meshkit_chaos.gate.reading import find_reverted_revocations, read_overrides_at, read_policy
from meshkit_chaos.history.model import HistoryReader, InvocationResults, PastInvocation, PastScenario, ResultQuery
from meshkit_chaos.history.store import History
from meshkit_chaos.history.timeline import commit_hash_of
from meshkit_chaos.history.views.clusters import cluster_of
from meshkit_chaos.history.views.renames import HistorySeenFrom, seen_from
from meshkit_chaos.notify.decisions import gate
from meshkit_chaos.notify.decisions.jobs import NO_JOBS, ProjectJobs
from meshkit_chaos.notify.decisions.missing_nightly import decide_nightly, describe_nightly_status
from meshkit_chaos.notify.decisions.results import decide_notifications, group_by_summary
from meshkit_chaos.notify.messages.parts import COMPLETE_CLONE, FreshClone
from meshkit_chaos.notify.model import Delivery, NotifyAction
from meshkit_chaos.notify.outbox.enqueue import Decider, DeciderFactory, EnqueueResult, enqueue_for_stored
from meshkit_chaos.notify.outbox.enqueue import enqueue_notifications as enqueue_decided
from meshkit_chaos.notify.outbox.workers import store_delivery_records
from meshkit_chaos.notify.routes.file import RoutesFile
from meshkit_chaos.notify.routes.model import Routing
from meshkit_chaos.report.files import render_reports
from meshkit_chaos.scenario.input_files import OVERRIDES, SCENARIOS, read_document
from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.scenario.project.lookup import current_project, find_project, project_or_defaults
from meshkit_chaos.scenario.project.settings import ProjectSettings, is_file_name, is_remote
from meshkit_chaos.scenario.selection import select_scenarios


def load_project_jobs(commit: str) -> ProjectJobs:
    """Return the jobs that a tested commit lists, because a release branch may run other jobs than the default branch.

    The working tree is read if it is a checkout of that commit, or if the commit's project file cannot be read.
    """
    project = project_or_defaults()
    if not project.found:
        return NO_JOBS
    ref = full_hash(commit, Path())
    if not ref or ref == full_hash("HEAD", Path()):
        return _list_jobs(project, None)
    try:
        tested = find_project(Path(), ref)
        return _list_jobs(tested, ref) if tested.found else NO_JOBS
    except ChaosError:
        return _list_jobs(project, None)


def _list_jobs(project: ProjectSettings, ref: str | None) -> ProjectJobs:
    """Return a project's jobs. A listed file that does not load still counts, because its results are missing."""
    files: dict[str, str] = {}
    scenarios: dict[str, frozenset[str]] = {}
    for name in map(posixpath.normpath, project.scenarios):
        data = _read(project.folder, name, ref)
        loaded = (
            load_scenarios(data, path=name, read_file=lambda other: _read(project.folder, other, ref)).value if data else None
        )
        if loaded is None:
            if data or project.scenarios != (SCENARIOS,):
                files[name] = ""
        elif selected := select_scenarios(loaded.scenarios, patterns=(), tags=project.tags):
            scenarios[name] = frozenset(one.id for one in selected)
            files[name] = posixpath.join(posixpath.dirname(name), loaded.environment) if loaded.environment else ""
    return ProjectJobs(
        files=files,
        scenarios=scenarios,
        environments=tuple(map(posixpath.normpath, project.environments)),
        clusters=tuple(one.id for one in project.clusters),
        cluster_files={
            one.id: posixpath.normpath(one.environment) for one in project.clusters if is_file_name(one.environment)
        },
        directory=directory_in_repository(project.folder),
    )


def _read(folder: Path, name: str, ref: str | None) -> bytes | None:
    """Return a file's content at a commit or in the working tree, or None if it cannot be read."""
    try:
        return read_committed_file(folder, ref, f"./{name}") if ref else read_document(folder / name)
    except ChaosError:
        return None


@dataclass(frozen=True, slots=True)
class _SharingReader(HistorySeenFrom):
    """A reader that shares its answers with the other readers of one transaction, except those about its own ``cluster``."""

    cluster: str
    answers: dict[str, tuple[PastScenario, ...]]

    def results(self, query: ResultQuery) -> tuple[PastScenario, ...]:
        if query.subject.get("cluster") == self.cluster:
            return HistorySeenFrom.results(self, query)
        if (key := repr(query)) not in self.answers:
            self.answers[key] = HistorySeenFrom.results(self, query)
        return self.answers[key]


def build_results_trigger(
    routing: Routing, *, use_project_file: bool = False, decisions: Sequence[Decision] = ()
) -> DeciderFactory:
    """Return a factory that creates, for each invocation of a command, the function that decides its notifications."""
    is_ancestor = build_ancestry_check(Path())
    load_jobs, directory = cache(load_project_jobs), directory_in_repository(Path())
    find_scenario_file = cache(_find_scenario_file)

    def triggers_for(stored: Sequence[InvocationResults]) -> list[Decider]:
        answers: dict[str, tuple[PastScenario, ...]] = {}
        nights = {night[-1].invocation: night for night in group_by_summary([one for one, _ in stored], routing)}

        def trigger_for(invocation: PastInvocation, results: Sequence[PastScenario]) -> Decider:
            scenarios = seen_from(directory, results)
            decide = partial(
                decide_notifications,
                invocation,
                scenarios,
                routing=routing,
                is_ancestor=is_ancestor,
                clone=_inspect_clone(invocation, scenarios, find_scenario_file) if use_project_file else COMPLETE_CLONE,
                decisions=decisions,
                jobs=load_jobs(invocation.subject.get("commit", "")) if use_project_file else NO_JOBS,
                summarised=nights.get(invocation.invocation, ()),
            )
            return lambda history, deliveries, now: decide(
                history=_SharingReader(history, directory, cluster_of(invocation), answers), deliveries=deliveries, now=now
            )

        return [_with_project(routing, trigger_for(*one)) for one in stored]

    return triggers_for


def _inspect_clone(
    invocation: PastInvocation,
    scenarios: Sequence[PastScenario],
    find_scenario_file: Callable[[str, str], tuple[bytes | None, bool]],
) -> FreshClone:
    """Return what a fresh clone lacks to reproduce an invocation's failures."""
    if all(one.verdict == "pass" for one in scenarios):
        return COMPLETE_CLONE
    own, is_tracked = find_scenario_file(commit_hash_of(invocation), scenarios[0].context.file)
    is_own = own is not None and hashlib.sha256(own).hexdigest() == invocation.file_digest
    # `run --build` reads the scenarios from git, which does not have a generated file.
    return FreshClone(lacks_history=is_remote(project_or_defaults().history), lacks_scenarios=is_tracked and not is_own)


def _find_scenario_file(commit: str, file: str) -> tuple[bytes | None, bool]:
    """Return a scenario file's content at a commit, and whether git tracks the file there or at HEAD."""
    if not (ref := full_hash(commit, Path())):
        return None, False
    own = read_committed_file(Path(), ref, f"./{file}")
    return own, own is not None or read_committed_file(Path(), "HEAD", f"./{file}") is not None


def build_gate_triggers(
    routing: Routing, decisions: Sequence[Decision], overrides: Path | None, *, override_decisions: Sequence[Decision] = ()
) -> tuple[Decider, ...]:
    """Return functions that decide which notifications to send about gate decisions and overrides that expire soon.

    Of ``override_decisions``, only the overrides that they used are reported. The overrides file is read immediately.
    Raises UsageError and DocumentError.
    """

    def trigger_for(decision: Decision) -> Decider:
        """Return the function that decides which notifications to send about this release gate decision."""
        return lambda history, deliveries, now: gate.decide_gate(
            decision, history=history, deliveries=deliveries, routing=routing, now=now
        )

    entries = read_overrides_at(overrides, None)

    def expiry_trigger(history: HistoryReader, deliveries: Sequence[Delivery], now: int) -> tuple[NotifyAction, ...]:
        """Return the notifications to send about release gate overrides that expire soon."""
        soon = any(now < one.expires <= now + routing.rules.expiring_within.ns for one in entries.entries)
        reverted = find_reverted_revocations(entries, overrides or Path(OVERRIDES)) if soon else {}
        current = structs.replace(entries, revoked=reverted | entries.revoked)
        return gate.decide_overrides(current, history=history, deliveries=deliveries, routing=routing, now=now)

    def use_trigger(history: HistoryReader, deliveries: Sequence[Delivery], now: int) -> tuple[NotifyAction, ...]:
        """Return the notifications to send about overrides that earlier decisions used."""
        earlier = [one for one in override_decisions if one not in decisions]
        return gate.decide_earlier_override_uses(earlier, history=history, deliveries=deliveries, routing=routing, now=now)

    triggers: list[Decider] = [use_trigger] if override_decisions else []
    triggers += (*map(trigger_for, decisions), *([expiry_trigger] if entries.entries else []))
    return tuple(_with_project(routing, one) for one in triggers)


def _with_project(routing: Routing, decide: Decider) -> Decider:
    """Return a function that decides like ``decide``, and records the project's name in each notification."""
    return lambda history, deliveries, now: tuple(
        structs.replace(one, project=routing.project) for one in decide(history, deliveries, now)
    )


def build_missing_nightly_trigger(routing: Routing, policy: Path, *, report: Callable[[str], None]) -> Decider:
    """Return a function that decides which notifications to send if the scheduled nightly run is missing.

    That function also passes the nightly run's status to ``report``. Raises UsageError if neither the policy nor a project
    file has a schedule, and DocumentError if either is invalid.
    """
    rules, project = read_policy(policy, None), current_project()
    scheduled = Nightly(
        cron=project.schedule,
        subject={"trigger": "nightly"},
        branches=rules.default_branches,
        clusters=tuple(cluster.id for cluster in project.clusters),
    )
    nightly = rules.nightly or (scheduled if project.found else None)
    if nightly is None:
        raise UsageError(f"{policy} has no schedule for the nightly run", hint="add `nightly: {cron: …}` to it")

    def decide(history: HistoryReader, deliveries: Sequence[Delivery], now: int) -> tuple[NotifyAction, ...]:
        """Report whether the scheduled nightly run is missing, and return the notifications to send about that."""
        report(describe_nightly_status(nightly, history=history, deliveries=deliveries, now=now))
        return decide_nightly(nightly, history=history, deliveries=deliveries, routing=routing, now=now)

    return _with_project(routing, decide)


def resolve_invocation(history: History, name: str) -> str:
    """Return the id of the invocation that ``name`` refers to: its own ULID, a run's ULID, or ``latest``.

    Raises UsageError if the history has no such invocation.
    """
    if name == "latest":
        newest = history.invocations()
        name = newest[0].invocation if newest else name
    found = history.invocation_of_run(name) or name
    if history.invocation(found) is None:
        raise UsageError(f"{name} is neither a results directory nor an invocation in this history", hint="check the path")
    return found


def enqueue(history: History, decide: Decider) -> EnqueueResult:
    """Call ``decide`` and put the notifications that it returns in the outbox, retrying if the database is unavailable."""
    return history.database.retry(enqueue_decided, history, decide)


def enqueue_notifications(
    history: History, routes: RoutesFile, *, results: Sequence[str], decisions: Sequence[Decision], triggers: Sequence[Decider]
) -> tuple[EnqueueResult, int]:
    """Store results and gate decisions in the history, and put their messages in the outbox.

    ``results`` are directories or invocation ids. Returns the new messages and the number of results that were rejected.
    """
    names, rejected = [resolve_invocation(history, one) for one in results if not Path(one).is_dir()], 0
    for result in filter(Path.is_dir, map(Path, results)):
        try:
            names.append(history.add(result, documents=render_reports).invocation)
        except UsageError:
            raise
        except ChaosError as error:
            rejected += 1
            logger.warning(f"{result}: rejected: {error.message}\nhint: {error.hint}")
    results_trigger = build_results_trigger(routes.routing, use_project_file=True, decisions=decisions)
    decided = history.database.retry(enqueue_for_stored, history, names, results_trigger)
    for decision in decisions:
        try_store_decision(history.store, decision)
    for decide in triggers:
        decided += enqueue(history, decide)
    store_delivery_records(history, decided.changed_keys)
    return decided, rejected
