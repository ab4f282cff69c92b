"""The triggers of notifications: results, gate decisions, expiring overrides and a missing nightly run."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path

from meshkit_chaos.errors import ChaosError, UsageError
from meshkit_chaos.execution.reports import derived_documents
from meshkit_chaos.gate.decision import Decision
from meshkit_chaos.gate.input_files import read_file, read_policy
from meshkit_chaos.gate.release_check import keep_decision
from meshkit_chaos.history.data_model import HistoryReader, PastInvocation, PastScenario
from meshkit_chaos.history.repository import History
from meshkit_chaos.logs import logger
from meshkit_chaos.notify.delivery_types import Delivery, NotifyAction
from meshkit_chaos.notify.flush_outbox import keep_records
from meshkit_chaos.notify.result_ingestion import Decider, DeciderFactory, EnqueueResult
from meshkit_chaos.notify.routes_file import RoutesFile
from meshkit_chaos.notify.settings import Routing


def by_results(routing: Routing) -> DeciderFactory:
    """Return a function that builds the notification trigger for the results of one invocation."""
    from meshkit_chaos.notify.invocation_decisions import decide_notifications  # noqa: PLC0415  # start-up time

    def of(invocation: PastInvocation, scenarios: tuple[PastScenario, ...]) -> Decider:
        return lambda history, deliveries, now: decide_notifications(
            invocation, scenarios, history=history, deliveries=deliveries, routing=routing, now=now
        )

    return of


def by_decisions(routing: Routing, decisions: Sequence[Decision], overrides: Path | None) -> tuple[Decider, ...]:
    """Return the notification triggers for gate decisions and for overrides that expire soon.

    The overrides file is read immediately. Raises UsageError and DocumentError.
    """
    from meshkit_chaos.notify.gate_decisions import decide_gate, decide_overrides  # noqa: PLC0415  # start-up time

    def of(decision: Decision) -> Decider:
        return lambda history, deliveries, now: decide_gate(
            decision, history=history, deliveries=deliveries, routing=routing, now=now
        )

    entries = read_file(overrides, None)

    def ending(history: HistoryReader, deliveries: Sequence[Delivery], now: int) -> tuple[NotifyAction, ...]:
        return decide_overrides(entries, history=history, deliveries=deliveries, routing=routing, now=now)

    return (*map(of, decisions), *([ending] if entries.entries else []))


def missing_nightly(routing: Routing, policy: Path, *, say: Callable[[str], None]) -> Decider:
    """Return the notification trigger for a missing nightly run, which also passes the status to ``report``.

    Raises UsageError if the policy has no schedule, and DocumentError if it is invalid.
    """
    from meshkit_chaos.notify.missing_nightly_decisions import decide_nightly, describe_nightly_status  # noqa: PLC0415  # start-up time

    nightly = read_policy(policy, None).nightly
    if nightly is None:
        raise UsageError(f"{policy} has no schedule for the nightly run", hint="add `nightly: {cron: …}` to it")

    def decide(history: HistoryReader, deliveries: Sequence[Delivery], now: int) -> tuple[NotifyAction, ...]:
        say(describe_nightly_status(nightly, history=history, deliveries=deliveries, now=now))
        return decide_nightly(nightly, history=history, deliveries=deliveries, routing=routing, now=now)

    return decide


def _taken(opened: History, one: str, ways: RoutesFile) -> EnqueueResult:
    """Enqueue the notifications for one result, which is a results directory to import or an invocation id."""
    from meshkit_chaos.notify.result_ingestion import enqueue_for_stored, ingest_and_enqueue  # noqa: PLC0415  # start-up time

    decide = by_results(ways.routing)
    if Path(one).is_dir():
        _, decided = ingest_and_enqueue(opened, Path(one), decide, documents=derived_documents)
        return decided
    return opened.database.retry(enqueue_for_stored, opened, one, decide)


def known_invocation(opened: History, name: str) -> str:
    """Return the id of the invocation that ``name`` refers to: its own ULID, a run's ULID, or ``latest``.

    Raises UsageError if the history has no such invocation.
    """
    if name == "latest":
        newest = opened.invocations()
        name = newest[0].invocation if newest else name
    found = opened.invocation_of_run(name) or name
    if opened.invocation(found) is None:
        raise UsageError(f"{name} is neither a results directory nor an invocation in this history", hint="check the path")
    return found


def enqueue(opened: History, decide: Decider) -> EnqueueResult:
    """Evaluate a notification trigger, and put its messages in the outbox, retrying if the database is unavailable."""
    from meshkit_chaos.notify.result_ingestion import enqueue_notifications as tell  # noqa: PLC0415  # start-up time

    return opened.database.retry(tell, opened, decide)


def enqueue_notifications(
    opened: History, ways: RoutesFile, *, results: Sequence[str], decisions: Sequence[Decision], triggers: Sequence[Decider]
) -> tuple[EnqueueResult, int]:
    """Store results and gate decisions in the history, and put their messages in the outbox.

    ``results`` are directories or invocation ids. Returns the new messages and the number of results that were rejected.
    """
    decided, refused = EnqueueResult(), 0
    for one in [one if Path(one).is_dir() else known_invocation(opened, one) for one in results]:
        try:
            decided += _taken(opened, one, ways)
        except UsageError:
            raise
        except ChaosError as error:
            refused += 1
            logger.warning(f"{one}: rejected: {error.message}\nhint: {error.hint}")
    for decision in decisions:
        keep_decision(opened.store, decision)
    for decide in triggers:
        decided += enqueue(opened, decide)
    keep_records(opened, decided.changed_keys)
    return decided, refused
