"""The triggers of notifications: results, gate decisions, expiring overrides and a missing nightly run."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Sequence
from functools import cache
from pathlib import Path

from msgspec import structs

from meshkit_chaos.errors import ChaosError, UsageError
from meshkit_chaos.execution.report_file_writer import render_reports
from meshkit_chaos.gate.commit_name_resolution import build_ancestry_check, full_hash
from meshkit_chaos.gate.decision_data_model import Decision
from meshkit_chaos.gate.policy_and_override_reading import find_reverted_revocations, read_overrides_at, read_policy
from meshkit_chaos.gate.policy_data_model import Nightly
from meshkit_chaos.gate.release_check_workflow import try_store_decision
from meshkit_chaos.git import directory_in_repository, read_committed_file
from meshkit_chaos.history.data_model import HistoryReader, PastInvocation, PastScenario
from meshkit_chaos.history.result_import_and_storage import History
from meshkit_chaos.history.timeline import commit_hash_of
from meshkit_chaos.history.working_directory_view import HistorySeenFrom, seen_from
from meshkit_chaos.input_files import OVERRIDES
from meshkit_chaos.logs import logger
from meshkit_chaos.notify.delivery_types import Delivery, NotifyAction
from meshkit_chaos.notify.failure_commands import COMPLETE_CLONE, FreshClone
from meshkit_chaos.notify.pending_message_delivery import store_delivery_records
from meshkit_chaos.notify.project_jobs import NO_JOBS
from meshkit_chaos.notify.result_import_and_enqueue import Decider, DeciderFactory, EnqueueResult
from meshkit_chaos.notify.routes_file import RoutesFile
from meshkit_chaos.notify.routing_config_model import Routing
from meshkit_chaos.project.lookup import current_project, project_or_defaults
from meshkit_chaos.project.settings import is_remote


def build_results_trigger(
    routing: Routing, *, use_project_file: bool = False, decisions: Sequence[Decision] = ()
) -> DeciderFactory:
    """Return a factory that creates, for one invocation's results, the function that decides its notifications."""
    from meshkit_chaos.notify.project_jobs_loader import load_project_jobs  # noqa: PLC0415  # start-up time
    from meshkit_chaos.notify.result_notification_decisions import decide_notifications  # noqa: PLC0415  # start-up time

    is_ancestor = build_ancestry_check(Path())
    load_jobs, directory = cache(load_project_jobs), directory_in_repository(Path())

    def trigger_for(invocation: PastInvocation, scenarios: tuple[PastScenario, ...]) -> Decider:
        """Return the function that decides which notifications to send about this invocation's results."""
        jobs = load_jobs(invocation.subject.get("commit", "")) if use_project_file else NO_JOBS
        clone = _inspect_clone(invocation, seen_from(directory, scenarios)) if use_project_file else COMPLETE_CLONE
        return _with_project(
            routing,
            lambda history, deliveries, now: decide_notifications(
                invocation,
                seen_from(directory, scenarios),
                history=HistorySeenFrom(history, directory),
                deliveries=deliveries,
                routing=routing,
                now=now,
                is_ancestor=is_ancestor,
                clone=clone,
                decisions=decisions,
                jobs=jobs,
            ),
        )

    return trigger_for


def _inspect_clone(invocation: PastInvocation, scenarios: Sequence[PastScenario]) -> FreshClone:
    """Return what a fresh clone lacks to reproduce an invocation's failures."""
    if all(one.verdict == "pass" for one in scenarios):
        return COMPLETE_CLONE
    commit, context = full_hash(commit_hash_of(invocation), Path()), scenarios[0].context
    own = read_committed_file(Path(), commit, f"./{context.file}") if commit else None
    is_own = own is not None and hashlib.sha256(own).hexdigest() == invocation.file_digest
    # `run --build` reads the scenarios from git, which does not have a generated file.
    is_tracked = bool(commit) and (own is not None or read_committed_file(Path(), "HEAD", f"./{context.file}") is not None)
    return FreshClone(lacks_history=is_remote(project_or_defaults().history), lacks_scenarios=is_tracked and not is_own)


def build_gate_triggers(
    routing: Routing, decisions: Sequence[Decision], overrides: Path | None, *, override_decisions: Sequence[Decision] = ()
) -> tuple[Decider, ...]:
    """Return functions that decide which notifications to send about gate decisions and overrides that expire soon.

    Of ``override_decisions``, only the overrides that they used are reported. The overrides file is read immediately.
    Raises UsageError and DocumentError.
    """
    from meshkit_chaos.notify import gate_notification_decisions as gate  # noqa: PLC0415  # start-up time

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
    from meshkit_chaos.notify.missing_nightly_notifications import decide_nightly, describe_nightly_status  # noqa: PLC0415  # start-up time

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


def _enqueue_result(history: History, result: str, decide: DeciderFactory) -> EnqueueResult:
    """Enqueue the notifications for one result, which is a results directory to import or an invocation id."""
    from meshkit_chaos.notify.result_import_and_enqueue import enqueue_for_stored, ingest_and_enqueue  # noqa: PLC0415  # start-up time

    if Path(result).is_dir():
        _, decided = ingest_and_enqueue(history, Path(result), decide, documents=render_reports)
        return decided
    return history.database.retry(enqueue_for_stored, history, result, decide)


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
    from meshkit_chaos.notify.result_import_and_enqueue import enqueue_notifications as enqueue_decided  # noqa: PLC0415  # start-up time

    return history.database.retry(enqueue_decided, history, decide)


def enqueue_notifications(
    history: History, routes: RoutesFile, *, results: Sequence[str], decisions: Sequence[Decision], triggers: Sequence[Decider]
) -> tuple[EnqueueResult, int]:
    """Store results and gate decisions in the history, and put their messages in the outbox.

    ``results`` are directories or invocation ids. Returns the new messages and the number of results that were rejected.
    """
    decided, rejected = EnqueueResult(), 0
    results_trigger = build_results_trigger(routes.routing, use_project_file=True, decisions=decisions)
    for result in [result if Path(result).is_dir() else resolve_invocation(history, result) for result in results]:
        try:
            decided += _enqueue_result(history, result, results_trigger)
        except UsageError:
            raise
        except ChaosError as error:
            rejected += 1
            logger.warning(f"{result}: rejected: {error.message}\nhint: {error.hint}")
    for decision in decisions:
        try_store_decision(history.store, decision)
    for decide in triggers:
        decided += enqueue(history, decide)
    store_delivery_records(history, decided.changed_keys)
    return decided, rejected
