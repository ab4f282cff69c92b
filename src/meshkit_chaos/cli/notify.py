"""The ``notify`` command group, and its ``status``, ``resolve`` and ``lint`` commands."""

from __future__ import annotations

import dataclasses
import getpass
from pathlib import Path
from typing import Final

import click

from meshkit_chaos.cli.app import USAGE
from meshkit_chaos.cli.ci_log_command_escaping import print_ci_commands
from meshkit_chaos.cli.command_group import CommandGroup
from meshkit_chaos.cli.history_options import add_history_options
from meshkit_chaos.cli.notify_init import init_command
from meshkit_chaos.cli.notify_listen import listen_command
from meshkit_chaos.cli.notify_options import ROUTES_OPTION, format_next_attempt, serialize_outbox_entry
from meshkit_chaos.cli.notify_preview import preview_command
from meshkit_chaos.cli.notify_send import flush_command, send_command, test_command, watch_command
from meshkit_chaos.cli.options import FORMAT, format_json
from meshkit_chaos.errors import UsageError
from meshkit_chaos.history.project_store_opener import open_history
from meshkit_chaos.input_files import load_sibling_labels, read_document
from meshkit_chaos.json_codec import to_plain_data
from meshkit_chaos.logs import logger
from meshkit_chaos.notify.operations import EXIT_UNDELIVERED
from meshkit_chaos.notify.outbox import Outbox, OutboxRow, Resolution
from meshkit_chaos.notify.pending_message_delivery import store_delivery_records
from meshkit_chaos.notify.routes_loader import load_routing
from meshkit_chaos.project.lookup import current_project
from meshkit_chaos.report.history_text import align_columns, format_utc_minute
from meshkit_chaos.text_formatting import format_count
from meshkit_chaos.yaml_loading.problem_formatting import github_annotations, render_problems

_MORE_COMMANDS: Final = (
    send_command,
    flush_command,
    watch_command,
    test_command,
    preview_command,
    listen_command,
    init_command,
)


@click.group(
    "notify",
    cls=CommandGroup,
    commands=_MORE_COMMANDS,
    epilog="Example: meshkit-chaos notify send results --routes chaos-notify.yaml",
)
def notify_command() -> None:
    """Send notifications and open tickets, as configured in the routes file. Each message is sent once, and undelivered
    messages are kept for a retry.
    """


@notify_command.command("status", epilog="Example: meshkit-chaos notify status --all")
@add_history_options
@click.option("--all", "every", is_flag=True, help="Also list messages that were delivered, replaced or given up.")
@FORMAT
def status_command(history: str, artifacts: str | None, every: bool, form: str) -> int:
    """List messages that are pending, that failed, or whose delivery is uncertain.

    Exits with code 2 if a message that was due has not been delivered.
    """
    with open_history(history, artifacts=artifacts) as opened:
        outbox = Outbox(opened.database)
        now, entries = outbox.current_time(), outbox.entries()
    shown = [row for row in entries if every or row.needs_attention(now) or row.delivery.state == "pending"]
    wrong = sum(row.needs_attention(now) for row in entries)
    if form == "json":
        click.echo(format_json([serialize_outbox_entry(row, now) for row in shown]))
    else:
        for line in _format_outbox_table(shown, now):
            click.echo(line)
        delivered = sum(row.delivery.state == "delivered" for row in entries)
        logger.info(f"{delivered} delivered, {format_count(len(shown), 'row')} shown, {wrong} overdue, uncertain or failed")
    return EXIT_UNDELIVERED if wrong else 0


def _format_outbox_table(entries: list[OutboxRow], now: int) -> list[str]:
    rows = [
        (
            format_utc_minute(row.delivery.action.at),
            "held" if row.held else row.delivery.display_state,
            row.delivery.action.channel,
            row.delivery.action.occasion,
            str(row.delivery.attempts),
            row.delivery.action.message.title,
            row.delivery.action.key,
            row.delivery.error + format_next_attempt(row, now),
        )
        for row in entries
    ]
    header = ("when (UTC)", "state", "channel", "occasion", "tried", "title", "key", "why")
    return align_columns([header, *rows]) if rows else []


@notify_command.command("resolve", epilog="Example: meshkit-chaos notify resolve v1:9f2c01 --sent")
@click.argument("key")
@add_history_options
@click.option("--sent", "how", flag_value="sent", help="Mark the message as delivered, so that it is never sent again.")
@click.option(
    "--again",
    "how",
    flag_value="again",
    help="Send the message again at the next flush. Use this if it did not arrive, or if a duplicate is acceptable.",
)
@click.option("--drop", "how", flag_value="drop", help="Drop the message without sending it.")
@click.option(
    "--reference", default="", metavar="ID", help="With --sent: the id of the message in the channel, such as a ticket number."
)
@click.option("--by", help="The person who resolves the message.  [default: the current user]")
def resolve_command(
    key: str, history: str, artifacts: str | None, how: Resolution | None, reference: str, by: str | None
) -> int:
    """Mark the notification KEY as sent, send it again, or drop it. Use this if its delivery is uncertain, has failed or is
    still pending.
    """
    if how is None:
        raise UsageError("specify how to resolve the message", hint="add --sent, --again or --drop")
    if reference and how != "sent":
        raise UsageError("--reference needs --sent")
    with open_history(history, artifacts=artifacts) as opened:
        later = Outbox(opened.database).resolve(key, how, by=by or _get_user_name(), reference=reference)
        store_delivery_records(opened, frozenset({key}))
    again = f"is outdated and will not be sent, because {later} has arrived" if later else "will be sent at the next flush"
    outcome = {"sent": "arrived", "again": again, "drop": "was dropped"}[how]
    logger.info(f"{key} {outcome}")
    return 0


def _get_user_name() -> str:
    """Return the current user's login name, or a placeholder if it cannot be determined."""
    try:
        return getpass.getuser()
    except (KeyError, OSError):
        return "somebody"


@notify_command.command("lint", epilog="Example: meshkit-chaos notify lint --routes chaos-notify.yaml")
@ROUTES_OPTION
@click.option("--format", "form", type=click.Choice(["text", "json", "github"]), default="text", show_default=True)
def lint_command(routes: Path, form: str) -> int:
    """Check the routes file for errors in channels and owners, and for events that no route would deliver. The command makes no
    network requests and reads no secrets.
    """
    data = read_document(routes)
    loaded = load_routing(data, path=str(routes), labels=load_sibling_labels(routes), project=current_project().name)
    if form == "json":
        click.echo(format_json(to_plain_data([dataclasses.asdict(problem) for problem in loaded.problems])))
    elif form == "github":
        print_ci_commands(github_annotations(loaded.problems))
    elif loaded.problems:
        click.echo(render_problems(loaded.problems, {str(routes): data}), nl=False)
    logger.info(f"{routes}: {format_count(len(loaded.problems), 'finding')}")
    return USAGE if loaded.value is None else 0
