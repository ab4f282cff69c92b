"""The ``notify send``, ``flush``, ``watch`` and ``test`` commands, which deliver messages to channels."""

from pathlib import Path
from typing import Final

import click

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.cli.history.options import add_history_options
from meshkit_chaos.cli.notify.options import DECISION, LEASE, OVERRIDES_OPTION, ROUTES_OPTION, WAIT, serialize_outbox_entry
from meshkit_chaos.cli.options import FORMAT, POLICY_FILE, format_json, parse_duration_option
from meshkit_chaos.notify.channels.protocol import call_channel
from meshkit_chaos.notify.model import Delivered, MaybeDelivered, Rejected, RetryLater, SendOutcome
from meshkit_chaos.notify.operations import (
    EXIT_UNDELIVERED,
    Flushed,
    OutboxOptions,
    flush_outbox,
    send_notifications,
    watch_nightly_run,
)
from meshkit_chaos.notify.outbox.workers import (
    build_test_action,
)
from meshkit_chaos.notify.routes.file import open_channel, read_routes
from meshkit_chaos.scenario.input_files import POLICY
from meshkit_chaos.slo.json_codec import to_plain_data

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
    outbox = OutboxOptions(
        routes=routes, history=history, artifacts=artifacts, wait=parse_duration_option(wait, option="--wait")
    )
    return _print_flush(send_notifications(outbox, results, decisions, overrides), form)


def _print_flush(flushed: Flushed, output_format: str) -> int:
    if output_format == "json":
        click.echo(format_json([serialize_outbox_entry(entry, flushed.now) for entry in flushed.entries]))
    return flushed.exit_code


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
    outbox = OutboxOptions(
        routes=routes,
        history=history,
        artifacts=artifacts,
        wait=parse_duration_option(wait, option="--wait"),
        lease=parse_duration_option(lease, option="--lease"),
    )
    return _print_flush(flush_outbox(outbox), form)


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
    outbox = OutboxOptions(
        routes=routes, history=history, artifacts=artifacts, wait=parse_duration_option(wait, option="--wait")
    )
    return _print_flush(watch_nightly_run(outbox, policy), form)


@click.command("test", epilog="Example: meshkit-chaos notify test chat --routes chaos-notify.yaml")
@click.argument("channel")
@ROUTES_OPTION
@FORMAT
def test_command(channel: str, routes: Path, form: str) -> int:
    """Send one test message to CHANNEL, and print the channel's response. In an issue tracker, this opens a ticket that you
    should close afterwards.
    """
    routes_file = read_routes(routes)
    names = [configured.id for configured in routes_file.routing.channels]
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
