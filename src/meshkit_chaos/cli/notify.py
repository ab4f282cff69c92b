"""``notify``: who is told what. Here the group, looking at what waits, and settling what the program must not decide alone."""

from __future__ import annotations

import getpass
import importlib
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from meshkit_chaos.cli.app import USAGE
from meshkit_chaos.cli.groups import CommandGroup
from meshkit_chaos.cli.histories import placed
from meshkit_chaos.cli.notify_channels import ROUTES_OPTION, UNDELIVERED, entry_data
from meshkit_chaos.cli.options import FORMAT, json_text
from meshkit_chaos.deliver.flush_outbox import keep_records
from meshkit_chaos.errors import UsageError
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.input_files import labels_beside, read_document
from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.logs import logger

if TYPE_CHECKING:
    from meshkit_chaos.deliver.outbox import How, OutboxRow


class _Group(CommandGroup):
    """The commands of this module, and those that send or show what would be sent, which stand in modules of their own."""

    _more: Final = {
        **dict.fromkeys(("send", "flush", "watch", "test"), "notify_sending"),
        "preview": "notify_preview",
        "listen": "notify_listen",
        "init": "notify_init",
    }

    def list_commands(self, ctx: click.Context) -> list[str]:
        return [*self._more, *super().list_commands(ctx)]

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in self._more:
            return super().get_command(ctx, cmd_name)
        command = getattr(importlib.import_module(f"meshkit_chaos.cli.{self._more[cmd_name]}"), f"{cmd_name}_command")
        assert isinstance(command, click.Command)
        return command


@click.group("notify", cls=_Group, epilog="Example: meshkit-chaos notify send results --routes chaos-notify.yaml")
def notify_command() -> None:
    """Send notifications and open tickets, as configured in the routes file. Each message is sent once, and undelivered
    messages are kept for a retry.
    """


@notify_command.command("status", epilog="Example: meshkit-chaos notify status --all")
@placed
@click.option("--all", "every", is_flag=True, help="Also list messages that were delivered, replaced or given up.")
@FORMAT
def status_command(history: str, artifacts: str | None, every: bool, form: str) -> int:
    """List messages that are pending, that failed, or whose delivery is uncertain.

    Exits with code 2 if a message that was due has not been delivered.
    """
    from meshkit_chaos.deliver.outbox import Outbox  # noqa: PLC0415  # start-up time

    with open_history(history, artifacts=artifacts) as opened:
        outbox = Outbox(opened.database)
        now, entries = outbox.instant(), outbox.entries()
    shown = [one for one in entries if every or one.undelivered(now) or one.delivery.state == "pending"]
    wrong = sum(one.undelivered(now) for one in entries)
    if form == "json":
        click.echo(json_text([entry_data(one, now) for one in shown]))
    else:
        for line in _lines(shown):
            click.echo(line)
        delivered = sum(one.delivery.state == "delivered" for one in entries)
        logger.info(f"{delivered} delivered, {counted(len(shown), 'row')} shown, {wrong} overdue, uncertain or failed")
    return UNDELIVERED if wrong else 0


def _lines(entries: list[OutboxRow]) -> list[str]:
    from meshkit_chaos.report.past import columns, when  # noqa: PLC0415  # start-up time

    rows = [
        (
            when(one.delivery.action.at),
            "held" if one.held else one.delivery.became,
            one.delivery.action.channel,
            one.delivery.action.occasion,
            str(one.delivery.attempts),
            one.delivery.action.message.title,
            one.delivery.action.key,
            one.delivery.error,
        )
        for one in entries
    ]
    head = ("when (UTC)", "state", "channel", "occasion", "tried", "title", "key", "why")
    return columns([head, *rows]) if rows else []


@notify_command.command("resolve", epilog="Example: meshkit-chaos notify resolve v1:9f2c01 --sent")
@click.argument("key")
@placed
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
def resolve_command(key: str, history: str, artifacts: str | None, how: How | None, reference: str, by: str | None) -> int:
    """Mark the notification KEY as sent, send it again, or drop it. Use this if its delivery is uncertain, has failed or is
    still pending.
    """
    from meshkit_chaos.deliver.outbox import Outbox  # noqa: PLC0415  # start-up time

    if how is None:
        raise UsageError("specify how to resolve the message", hint="add --sent, --again or --drop")
    if reference and how != "sent":
        raise UsageError("--reference needs --sent")
    with open_history(history, artifacts=artifacts) as opened:
        later = Outbox(opened.database).resolve(key, how, by=by or _user(), reference=reference)
        keep_records(opened, frozenset({key}))
    again = f"is outdated and will not be sent, because {later} has arrived" if later else "will be sent at the next flush"
    outcome = {"sent": "arrived", "again": again, "drop": "was dropped"}[how]
    logger.info(f"{key} {outcome}")
    return 0


def _user() -> str:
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
    from meshkit_chaos.deliver.load import load_routing  # noqa: PLC0415  # start-up time
    from meshkit_chaos.scenario.render import github_annotations, render_problems  # noqa: PLC0415  # start-up time
    from meshkit_chaos.slo.codec import builtins  # noqa: PLC0415  # start-up time

    data = read_document(routes)
    loaded = load_routing(data, path=str(routes), labels=labels_beside(routes))
    if form == "json":
        import dataclasses  # noqa: PLC0415  # start-up time

        click.echo(json_text(builtins([dataclasses.asdict(problem) for problem in loaded.problems])))
    elif loaded.problems:
        text = (
            github_annotations(loaded.problems) if form == "github" else render_problems(loaded.problems, {str(routes): data})
        )
        click.echo(text, nl=False)
    logger.info(f"{routes}: {counted(len(loaded.problems), 'finding')}")
    return USAGE if loaded.value is None else 0
