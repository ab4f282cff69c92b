"""What ``notify`` decides from: results, decisions of the gate, overrides, a schedule. Files in; functions that decide out."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from meshkit_chaos.cli.gate_reading import read_file, read_policy
from meshkit_chaos.cli.reading import OVERRIDES
from meshkit_chaos.errors import UsageError

if TYPE_CHECKING:
    from meshkit_chaos.deliver.action import Action, Delivery
    from meshkit_chaos.deliver.ingesting import Decide, DecideResults
    from meshkit_chaos.deliver.settings import Routing
    from meshkit_chaos.gate.decision import Decision
    from meshkit_chaos.history.model import HistoryReader, PastInvocation, PastScenario

DECISION = click.option(
    "--decision",
    "decisions",
    metavar="FILE",
    multiple=True,
    type=click.Path(path_type=Path),
    help="Also notify about the release gate decision in FILE. Pass the JSON output of `gate check`, or the gate's audit log "
    "to use its last decision. Can be repeated.",
)
OVERRIDES_OPTION = click.option(
    "--overrides",
    type=click.Path(path_type=Path),
    help=f"Also notify about overrides in this file that expire soon.  [default: {OVERRIDES}, if it exists]",
)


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
