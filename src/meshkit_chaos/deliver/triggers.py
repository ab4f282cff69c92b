"""The triggers of notifications: results, gate decisions, expiring overrides and a missing nightly run."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path

from meshkit_chaos.deliver.action import Action, Delivery
from meshkit_chaos.deliver.flush_outbox import keep_records
from meshkit_chaos.deliver.ingesting import Decide, Decided, DecideResults
from meshkit_chaos.deliver.routes_file import RoutesFile
from meshkit_chaos.deliver.settings import Routing
from meshkit_chaos.errors import ChaosError, UsageError
from meshkit_chaos.execution.reports import derived_documents
from meshkit_chaos.gate.decision import Decision
from meshkit_chaos.gate.files import read_file, read_policy
from meshkit_chaos.gate.release_check import keep_decision
from meshkit_chaos.history.index import History
from meshkit_chaos.history.model import HistoryReader, PastInvocation, PastScenario
from meshkit_chaos.logs import logger


def by_results(routing: Routing) -> DecideResults:
    """Decides by one invocation."""
    from meshkit_chaos.deliver.deciding import decide  # noqa: PLC0415  # start-up time

    def of(invocation: PastInvocation, scenarios: tuple[PastScenario, ...]) -> Decide:
        return lambda history, deliveries, now: decide(
            invocation, scenarios, history=history, deliveries=deliveries, routing=routing, now=now
        )

    return of


def by_decisions(routing: Routing, decisions: Sequence[Decision], overrides: Path | None) -> tuple[Decide, ...]:
    """Decides by the gate's decisions and overrides that end soon. Reads the file now. Raises UsageError and DocumentError."""
    from meshkit_chaos.deliver.deciding_gate import decide_gate, decide_overrides  # noqa: PLC0415  # start-up time

    def of(decision: Decision) -> Decide:
        return lambda history, deliveries, now: decide_gate(
            decision, history=history, deliveries=deliveries, routing=routing, now=now
        )

    entries = read_file(overrides, None)

    def ending(history: HistoryReader, deliveries: Sequence[Delivery], now: int) -> tuple[Action, ...]:
        return decide_overrides(entries, history=history, deliveries=deliveries, routing=routing, now=now)

    return (*map(of, decisions), *([ending] if entries.entries else []))


def missing_nightly(routing: Routing, policy: Path, *, say: Callable[[str], None]) -> Decide:
    """Decides whether a nightly is missing, and says how it stands. Raises UsageError where the policy has no schedule,
    DocumentError where it is wrong.
    """
    from meshkit_chaos.deliver.deciding_nightly import decide_nightly, nightly_standing  # noqa: PLC0415  # start-up time

    nightly = read_policy(policy, None).nightly
    if nightly is None:
        raise UsageError(f"{policy} has no schedule for the nightly run", hint="add `nightly: {cron: …}` to it")

    def decide(history: HistoryReader, deliveries: Sequence[Delivery], now: int) -> tuple[Action, ...]:
        say(nightly_standing(nightly, history=history, deliveries=deliveries, now=now))
        return decide_nightly(nightly, history=history, deliveries=deliveries, routing=routing, now=now)

    return decide


def _taken(opened: History, one: str, ways: RoutesFile) -> Decided:
    from meshkit_chaos.deliver.ingesting import tell_known, tell_results  # noqa: PLC0415  # start-up time

    decide = by_results(ways.routing)
    if Path(one).is_dir():
        _, decided = tell_results(opened, Path(one), decide, documents=derived_documents)
        return decided
    return opened.database.retry(tell_known, opened, one, decide)


def known_invocation(opened: History, name: str) -> str:
    """An invocation by its own ULID, by that of one of its runs, or the newest. Raises UsageError."""
    if name == "latest":
        newest = opened.invocations()
        name = newest[0].invocation if newest else name
    found = opened.invocation_of_run(name) or name
    if opened.invocation(found) is None:
        raise UsageError(f"{name} is neither a results directory nor an invocation in this history", hint="check the path")
    return found


def enqueue(opened: History, decide: Decide) -> Decided:
    from meshkit_chaos.deliver.ingesting import tell  # noqa: PLC0415  # start-up time

    return opened.database.retry(tell, opened, decide)


def enqueue_notifications(
    opened: History, ways: RoutesFile, *, results: Sequence[str], decisions: Sequence[Decision], triggers: Sequence[Decide]
) -> tuple[Decided, int]:
    """Store results and gate decisions in the history, and put their messages in the outbox.

    ``results`` are directories or invocation ids. Returns the new messages and the number of results that were rejected.
    """
    decided, refused = Decided(), 0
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
    keep_records(opened, decided.touched)
    return decided, refused
