"""Decide on notifications and deliver them, for the ``notify`` commands and for CI jobs."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.logs import logger
from meshkit_chaos.gate.reading import read_decision_file, read_override_decisions
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.history.projects.identity import detect_project
from meshkit_chaos.history.store import History
from meshkit_chaos.notify.outbox.enqueue import EnqueueResult
from meshkit_chaos.notify.outbox.table import Outbox, OutboxRow
from meshkit_chaos.notify.outbox.workers import earlier_rejections, send_pending, store_delivery_records
from meshkit_chaos.notify.routes.file import RoutesFile, read_routes
from meshkit_chaos.notify.triggers import (
    build_gate_triggers,
    build_missing_nightly_trigger,
    enqueue,
    enqueue_notifications,
)
from meshkit_chaos.slo import Duration

EXIT_UNDELIVERED: Final = 2
DEFAULT_WAIT: Final = Duration.parse("2m")
DEFAULT_LEASE: Final = Duration.parse("30s")
"""With a tracker's default ``lag``, this is shorter than the default wait, so a job can finish a killed job's message."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OutboxOptions:
    """The routes file, and the history that holds the outbox."""

    routes: Path
    history: str
    artifacts: str | None
    wait: Duration = DEFAULT_WAIT
    """How long to keep retrying."""
    lease: Duration = DEFAULT_LEASE
    """The time after which other processes take over a message if this one is killed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Flushed:
    """The messages that were due, as they are at the time ``now``."""

    entries: Sequence[OutboxRow]
    now: int
    exit_code: int


def send_notifications(
    options: OutboxOptions, results: Sequence[str], decisions: Sequence[Path], overrides: Path | None
) -> Flushed:
    """Import results, and notify about them, about the gate decisions in these files, and about expiring overrides."""
    routes = read_routes(options.routes)
    project = detect_project(routes.routing.project)
    made = [read_decision_file(file, project) for file in decisions]
    used = read_override_decisions(decisions, project)
    triggers = build_gate_triggers(routes.routing, made, overrides, override_decisions=used)
    with open_history(options.history, artifacts=options.artifacts, make=True, project=project) as history:
        queued, refused = enqueue_notifications(history, routes, results=results, decisions=made, triggers=triggers)
        flushed = _deliver(history, routes, queued, options)
    return replace(flushed, exit_code=EXIT_UNDELIVERED) if refused else flushed


def watch_nightly_run(options: OutboxOptions, policy: Path) -> Flushed:
    """Notify if the policy's scheduled run is missing, and send pending messages."""
    routes = read_routes(options.routes)
    decide = build_missing_nightly_trigger(routes.routing, policy, report=logger.info)
    project = detect_project(routes.routing.project)
    with open_history(options.history, artifacts=options.artifacts, make=True, project=project) as history:
        queued = enqueue(history, decide)
        store_delivery_records(history, queued.changed_keys)
        return _deliver(history, routes, queued, options)


def flush_outbox(options: OutboxOptions) -> Flushed:
    """Send pending messages, and look up those whose delivery is uncertain."""
    routes = read_routes(options.routes)
    with open_history(options.history, artifacts=options.artifacts, project=detect_project(routes.routing.project)) as history:
        return _deliver(history, routes, EnqueueResult(), options)


def _deliver(history: History, routes: RoutesFile, queued: EnqueueResult, options: OutboxOptions) -> Flushed:
    for action in queued.new:
        logger.info(f"{action.channel}: {action.occasion}: {action.message.title}\n  why   {action.reason}")
    outbox = Outbox(history.database)
    entries = send_pending(history, routes, wait=options.wait, lease=options.lease)
    entries += earlier_rejections(outbox, queued.about, {entry.delivery.action.key for entry in entries})
    now = history.database.retry(outbox.current_time) if entries else 0
    return Flushed(entries=entries, now=now, exit_code=report_deliveries(entries, now))


def report_deliveries(entries: Sequence[OutboxRow], now: int) -> int:
    """Log undelivered notifications and a summary. Return exit code 0 if every due one was delivered, and 2 otherwise."""
    undelivered = [entry for entry in entries if entry.needs_attention(now)]
    for delivery in (entry.delivery for entry in undelivered):
        logger.warning(
            f"{delivery.action.key}: {delivery.state} for {delivery.action.channel}: {delivery.error or 'not tried yet'}"
        )
    delivered = sum(entry.delivery.state == "delivered" for entry in entries)
    logger.info(
        f"{format_count(delivered, 'message')} delivered" + (f", {len(undelivered)} not delivered" if undelivered else "")
    )
    return EXIT_UNDELIVERED if undelivered else 0
