"""The ``notify send``, ``flush``, ``watch`` and ``test`` commands, which deliver messages to channels."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from meshkit_chaos.cli.history_options import add_history_options
from meshkit_chaos.cli.notify_options import (
    DECISION,
    DEFAULT_LEASE,
    EXIT_UNDELIVERED,
    LEASE,
    OVERRIDES_OPTION,
    ROUTES_OPTION,
    WAIT,
    report_deliveries,
    serialize_outbox_entry,
)
from meshkit_chaos.cli.options import FORMAT, format_json, parse_duration_option
from meshkit_chaos.cli.project_defaults import POLICY_FILE
from meshkit_chaos.errors import UsageError
from meshkit_chaos.gate.policy_and_override_reading import read_decision_file, read_override_decisions
from meshkit_chaos.history.current_project import detect_project
from meshkit_chaos.history.project_store_opener import open_history
from meshkit_chaos.input_files import POLICY
from meshkit_chaos.logs import logger
from meshkit_chaos.notify.delivery_types import Delivered, MaybeDelivered, Rejected, RetryLater
from meshkit_chaos.notify.pending_message_delivery import (
    build_test_action,
    earlier_rejections,
    send_pending,
    store_delivery_records,
)
from meshkit_chaos.notify.routes_file import RoutesFile, open_channel, read_routes
from meshkit_chaos.notify.trigger_event_builders import (
    build_gate_triggers,
    build_missing_nightly_trigger,
    enqueue,
    enqueue_notifications,
)

if TYPE_CHECKING:
    from meshkit_chaos.history.result_import_and_storage import History
    from meshkit_chaos.notify.delivery_types import SendOutcome
    from meshkit_chaos.notify.result_import_and_enqueue import EnqueueResult


_OUTCOMES: Final = {Delivered: "delivered", RetryLater: "again", MaybeDelivered: "unsure", Rejected: "refused"}
"""The values of ``outcome`` in the JSON output of ``notify test``."""


@click.command("send", epilog="Example: meshkit-chaos notify send results --decision decision.json --routes chaos-notify.yaml")
@click.argument("results", metavar="[RESULTS|INVOCATION]...", nargs=-1)
@DECISION
@OVERRIDES_OPTION
@ROUTES_OPTION
@add_history_options
@WAIT
@FORMAT
def send_command(
    results: tuple[str, ...],
    decisions: tuple[Path, ...],
    overrides: Path | None,
    routes: Path,
    history: str,
    artifacts: str | None,
    wait: str,
    form: str,
) -> int:
    """Import results into the history, and send the notifications and tickets that the routes file defines. Running the command
    twice sends no duplicates.

    RESULTS is a directory that you used as --out. INVOCATION is the id of an invocation in the history, or `latest`. Pending
    messages from earlier commands are sent too.

    Exits with code 0 if every message was delivered, whatever the verdict, and with code 2 if a message was not delivered or a
    directory was rejected. Undelivered messages are kept, and the next `send` or `flush` retries them.
    """

    if not results and not decisions:
        raise UsageError("there is nothing to notify about", hint="pass results directories, invocation ids or --decision")
    parse_duration_option(wait, option="--wait")
    routes_file = read_routes(routes)
    project = detect_project(routes_file.routing.project)
    made = [read_decision_file(file, project) for file in decisions]
    used = read_override_decisions(decisions, project)
    triggers = build_gate_triggers(routes_file.routing, made, overrides, override_decisions=used)
    with open_history(history, artifacts=artifacts, make=True, project=project) as opened:
        decided, refused = enqueue_notifications(opened, routes_file, results=results, decisions=made, triggers=triggers)
        return max(
            _flush_outbox(opened, routes_file, decided, wait=wait, output_format=form), EXIT_UNDELIVERED if refused else 0
        )


def _flush_outbox(
    history: History,
    routes_file: RoutesFile,
    decided: EnqueueResult,
    *,
    wait: str,
    lease: str = DEFAULT_LEASE,
    output_format: str,
) -> int:
    """Send the pending notifications and report the outcome. Return exit code 0 if all due ones were delivered, or else 2.

    ``decided`` holds the notifications that were just queued. ``wait`` is how long to keep retrying, and ``lease`` is the time
    after which other processes take over a message if this one is killed.
    """
    from meshkit_chaos.notify.outbox import Outbox  # noqa: PLC0415  # start-up time

    for action in decided.new:
        logger.info(f"{action.channel}: {action.occasion}: {action.message.title}\n  why   {action.reason}")
    outbox = Outbox(history.database)
    entries = send_pending(
        history,
        routes_file,
        wait=parse_duration_option(wait, option="--wait"),
        lease=parse_duration_option(lease, option="--lease"),
    )
    entries += earlier_rejections(outbox, decided.about, {one.delivery.action.key for one in entries})
    now = history.database.retry(outbox.current_time) if entries else 0
    if output_format == "json":
        click.echo(format_json([serialize_outbox_entry(one, now) for one in entries]))
    return report_deliveries(entries, now)


@click.command("flush", epilog="Example: meshkit-chaos notify flush --wait 5m")
@ROUTES_OPTION
@add_history_options
@WAIT
@LEASE
@FORMAT
def flush_command(routes: Path, history: str, artifacts: str | None, wait: str, lease: str, form: str) -> int:
    """Send pending messages, and check whether messages with an uncertain delivery have arrived.

    Exits with code 2 if a message that was due has not been delivered.
    """
    from meshkit_chaos.notify.result_import_and_enqueue import EnqueueResult  # noqa: PLC0415  # start-up time

    for text, option in ((wait, "--wait"), (lease, "--lease")):
        parse_duration_option(text, option=option)
    routes_file = read_routes(routes)
    with open_history(history, artifacts=artifacts, project=detect_project(routes_file.routing.project)) as opened:
        return _flush_outbox(opened, routes_file, EnqueueResult(), wait=wait, lease=lease, output_format=form)


@click.command("watch", epilog="Example: meshkit-chaos notify watch --policy chaos-gate.yaml")
@click.option(
    "--policy",
    "policy",
    type=click.Path(path_type=Path),
    default=Path(POLICY),
    callback=POLICY_FILE,
    show_default=True,
    help="The gate policy that contains the schedule of the nightly run.",
)
@ROUTES_OPTION
@add_history_options
@WAIT
@FORMAT
def watch_command(policy: Path, routes: Path, history: str, artifacts: str | None, wait: str, form: str) -> int:
    """Send a notification if a scheduled nightly run is missing, according to the policy. Pending messages are sent too.

    Run this command on its own schedule, after the grace period of the nightly run. The command fails only if the notification
    cannot be delivered, not because a nightly run is missing.
    """
    parse_duration_option(wait, option="--wait")
    routes_file = read_routes(routes)
    decide = build_missing_nightly_trigger(routes_file.routing, policy, report=logger.info)
    with open_history(history, artifacts=artifacts, make=True, project=detect_project(routes_file.routing.project)) as opened:
        decided = enqueue(opened, decide)
        store_delivery_records(opened, decided.changed_keys)
        return _flush_outbox(opened, routes_file, decided, wait=wait, output_format=form)


@click.command("test", epilog="Example: meshkit-chaos notify test chat --routes chaos-notify.yaml")
@click.argument("channel")
@ROUTES_OPTION
@FORMAT
def test_command(channel: str, routes: Path, form: str) -> int:
    """Send one test message to CHANNEL, and print the channel's response. In an issue tracker, this opens a ticket that you
    should close afterwards.
    """
    from meshkit_chaos.json_codec import to_plain_data  # noqa: PLC0415  # start-up time
    from meshkit_chaos.notify.delivery_types import Delivered  # noqa: PLC0415  # start-up time
    from meshkit_chaos.notify.sender_result_checks import call_channel  # noqa: PLC0415  # start-up time

    routes_file = read_routes(routes)
    names = [one.id for one in routes_file.routing.channels]
    if channel not in names:
        raise UsageError(f"{routes} has no channel {channel!r}", hint=f"available: {', '.join(names)}")
    sender = open_channel(routes_file, channel)
    try:
        outcome = call_channel(channel, "send", lambda: sender.send(build_test_action(routes_file, channel), ()))
    finally:
        sender.close()
    answer = {"channel": channel, "outcome": _OUTCOMES[type(outcome)], **to_plain_data(outcome)}
    if form == "json":
        click.echo(routes_file.secrets.redact(format_json(answer)))
    else:
        logger.warning(_describe_outcome(channel, outcome))
    return 0 if isinstance(outcome, Delivered) else EXIT_UNDELIVERED


def _describe_outcome(channel: str, outcome: SendOutcome) -> str:
    """Describe, for the user, the outcome of sending a test message to a channel."""
    from meshkit_chaos.notify.delivery_types import Delivered, MaybeDelivered, Rejected, RetryLater  # noqa: PLC0415  # start-up time

    match outcome:
        case Delivered(receipt=receipt):
            where = f": {receipt.url or receipt.reference}" if receipt.url or receipt.reference else ""
            caveat = (
                "" if receipt.shown else "; check that the message is shown, because the channel's response does not confirm it"
            )
            return f"{channel}: {receipt.did}{where}{caveat}"
        case Rejected(why=why, hint=hint):
            return f"{channel}: rejected: {why}" + (f"\nhint: {hint}" if hint else "")
        case RetryLater(why=why):
            return f"{channel}: temporarily unavailable: {why}"
        case MaybeDelivered(why=why):
            return f"{channel}: delivery is uncertain: {why}"
