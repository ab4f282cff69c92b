"""The options and the delivery status output that the ``notify`` commands share."""

from pathlib import Path
from typing import Any

import click

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.cli.options import from_project
from meshkit_chaos.notify.operations import DEFAULT_LEASE, DEFAULT_WAIT
from meshkit_chaos.notify.outbox.table import OutboxRow
from meshkit_chaos.scenario.input_files import OVERRIDES, ROUTES
from meshkit_chaos.scenario.project.lookup import existing_overrides
from meshkit_chaos.slo.json_codec import to_plain_data

DECISION = click.option(
    "--decision",
    "decisions",
    metavar="FILE",
    multiple=True,
    type=click.Path(path_type=Path),
    help="Also notify about the release gate decision in FILE. Pass the JSON output of `gate check`, or the gate's audit log "
    "to use this project's last decision. Overrides that earlier decisions in the log used are reported too. Can be repeated.",
)
OVERRIDES_OPTION = click.option(
    "--overrides",
    type=click.Path(path_type=Path),
    callback=from_project(existing_overrides),
    help=f"Also notify about overrides in this file that expire soon.  [default: {OVERRIDES}, if it exists]",
)

ROUTES_OPTION = click.option(
    "--routes",
    "routes",
    type=click.Path(path_type=Path),
    default=Path(ROUTES),
    callback=from_project(lambda project: project.routes_file),
    show_default=True,
    help="The routes file, which defines the notification channels and the events that each channel receives.",
)
WAIT = click.option(
    "--wait",
    default=str(DEFAULT_WAIT),
    show_default=True,
    metavar="DURATION",
    help="How long to keep retrying messages that are not delivered immediately.",
)

LEASE = click.option(
    "--lease",
    default=str(DEFAULT_LEASE),
    show_default=True,
    metavar="DURATION",
    help="If this process is killed while it sends a message, let other processes take over the message after DURATION.",
)


def format_next_attempt(entry: OutboxRow, now: int) -> str:
    """Return the note that follows the error of a message in backoff, or an empty string."""
    waiting = entry.delivery.state == "pending" and entry.delivery.error and entry.not_before > now
    return f" (next retry: {format_utc_minute(entry.not_before)})" if waiting else ""


def serialize_outbox_entry(entry: OutboxRow, now: int) -> dict[str, Any]:
    """Return the JSON object for an outbox message and its delivery state at the time ``now``."""
    delivery = entry.delivery
    return {
        "key": delivery.action.key,
        "channel": delivery.action.channel,
        "thread": delivery.action.thread,
        "occasion": delivery.action.occasion,
        "title": delivery.action.message.title,
        "reason": delivery.action.reason,
        "state": delivery.state,
        "held": entry.held,
        "undelivered": entry.needs_attention(now),
        "attempts": delivery.attempts,
        "tried_at": delivery.tried_at,
        "settled_at": delivery.settled_at,
        "not_before": None if entry.held else entry.not_before,
        "error": delivery.error,
        "receipt": to_plain_data(delivery.receipt),
    }
