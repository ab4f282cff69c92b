"""The ``notify`` command group, and its commands for setting up routes and inspecting the outbox."""

import asyncio
import dataclasses
import getpass
import importlib.resources
import json
from collections.abc import Callable
from pathlib import Path
from typing import Final

import click
import msgspec

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.escaping import escape_unprintable, one_line
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.logs import logger
from meshkit_chaos.cli.app import USAGE
from meshkit_chaos.cli.escaping import print_ci_commands
from meshkit_chaos.cli.group import CommandGroup
from meshkit_chaos.cli.history.options import add_history_options
from meshkit_chaos.cli.notify.options import ROUTES_OPTION, format_next_attempt, serialize_outbox_entry
from meshkit_chaos.cli.notify.preview import preview_command
from meshkit_chaos.cli.notify.send import flush_command, send_command, test_command, watch_command
from meshkit_chaos.cli.options import FORMAT, format_json
from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request, serve_on_loopback
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.history.projects.identity import PLACEHOLDER_NAME, origin_repository
from meshkit_chaos.notify.channels.webhook.sender import Document, Webhook
from meshkit_chaos.notify.operations import EXIT_UNDELIVERED
from meshkit_chaos.notify.outbox.table import Outbox, OutboxRow, Resolution
from meshkit_chaos.notify.outbox.workers import store_delivery_records
from meshkit_chaos.notify.routes.file import read_routes
from meshkit_chaos.notify.routes.loader import load_routing
from meshkit_chaos.notify.signing import HEADER, verified
from meshkit_chaos.report.history import align_columns, format_utc_minute
from meshkit_chaos.scenario.input_files import ROUTES, load_sibling_labels, read_document
from meshkit_chaos.scenario.project.lookup import current_project
from meshkit_chaos.scenario.yaml.problem_formatting import github_annotations, render_problems
from meshkit_chaos.slo.json_codec import to_plain_data


@click.command("listen", epilog="Example: meshkit-chaos notify listen own --address address.txt")
@click.argument("channel")
@ROUTES_OPTION
@click.option("--address", type=click.Path(path_type=Path), help="Write the URL that the receiver listens on to this file.")
@click.option("--count", type=click.IntRange(1), help="Exit after this many messages.  [default: run until interrupted]")
@FORMAT
def listen_command(channel: str, routes: Path, address: Path | None, count: int | None, form: str) -> int:
    """Run a local test receiver for the webhook CHANNEL, and print each message that has a valid signature.

    The receiver listens on a free loopback port. It rejects and reports messages with an invalid signature.
    """
    routes_file = read_routes(routes)
    found = next((configured for configured in routes_file.routing.channels if configured.id == channel), None)
    if not isinstance(found, Webhook):
        names = (
            ", ".join(configured.id for configured in routes_file.routing.channels if isinstance(configured, Webhook)) or "none"
        )
        raise UsageError(f"{routes} has no webhook {channel!r}", hint=f"available: {names}")
    secret = routes_file.secrets.read(found.secret, purpose=f"the secret of {channel}")
    try:
        asyncio.run(_WebhookReceiver(secret=secret, form=form, count=count).serve(lambda url: _announce_url(url, address)))
    except KeyboardInterrupt:
        return 0
    return 0


def _announce_url(url: str, address_file: Path | None) -> None:
    """Log the receiver's URL, and write it to ``address_file`` if given. Raises UsageError if that fails."""
    if address_file is not None:
        try:
            address_file.write_text(f"{url}\n", encoding="utf-8")
        except OSError as error:
            raise UsageError(
                f"--address {address_file} cannot be written: {error.strerror}", hint="choose another file"
            ) from error
    logger.info(f"listening on {url}")


class _WebhookReceiver:
    """A webhook receiver that verifies signatures and prints each message once per idempotency key."""

    def __init__(self, *, secret: str, form: str, count: int | None) -> None:
        self._secret = secret
        self._output_format = form
        self._count = count
        self._seen_keys: set[str] = set()
        self._done = asyncio.Event()

    async def serve(self, on_listening: Callable[[str], None]) -> None:
        """Listen on loopback, pass the URL to ``on_listening``, and return once the requested number of messages arrived."""
        async with serve_on_loopback(self) as url:
            on_listening(url)
            await self._done.wait()

    async def __call__(self, request: Request) -> HttpResponse:
        """Handle a webhook request: reject it with 401 unless it is a correctly signed POST, and print a new message."""
        header = request.headers.get(HEADER.lower(), "")
        if request.method != "POST" or not verified(self._secret, request.body, header, now_s=SystemClock().wall_ns() // 10**9):
            logger.warning(
                f"rejected a {request.method} request: its signature is too old, or was not made with this channel's secret"
            )
            return HttpResponse.from_json({"error": "the signature is invalid"}, status=401)
        key = request.headers.get("idempotency-key", "")
        if key not in self._seen_keys:
            self._seen_keys.add(key)
            click.echo(self._format_message(request.body))
            if self._count is not None and len(self._seen_keys) >= self._count:
                self._done.set()
        return HttpResponse.from_json({"taken": key})

    def _format_message(self, body: bytes) -> str:
        """Format a webhook body for printing, as the raw JSON or as a one-line summary."""
        if self._output_format == "json":
            return body.decode("utf-8")
        document = msgspec.json.decode(body, type=Document)
        return escape_unprintable(one_line(f"{document.occasion}: {document.message.title}"))


@click.command("init", epilog="Example: meshkit-chaos notify init && meshkit-chaos notify preview")
@click.argument("folder", metavar="[DIR]", required=False, type=click.Path(path_type=Path), default=Path())
@FORMAT
def init_command(folder: Path, form: str) -> int:
    """Create an example chaos-notify.yaml in DIR (default: the current directory). It sends all events to a chat channel, and
    opens tickets for failures.

    Exits with code 4 if the file already exists.
    """
    place = folder / ROUTES
    text = (importlib.resources.files("meshkit_chaos") / "starter" / ROUTES).read_text(encoding="utf-8")
    if repository := origin_repository(folder if folder.is_dir() else Path()):
        text = text.replace(f"project: {PLACEHOLDER_NAME}", f"project: {json.dumps('/'.join(repository.split('/')[-2:]))}")
    try:
        folder.mkdir(parents=True, exist_ok=True)
        with place.open("x", encoding="utf-8", newline="\n") as file:
            file.write(text)
    except FileExistsError as error:
        raise UsageError(
            f"nothing was written, because {place} already exists", hint="edit that file, or choose another directory"
        ) from error
    except OSError as error:
        raise UsageError(f"{place} cannot be written: {error.strerror}", hint="choose another directory") from error
    click.echo(format_json([str(place)]) if form == "json" else str(place))
    logger.info("next: configure your channels in this file; `meshkit-chaos notify preview RESULTS` shows what would be sent")
    return 0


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
    except KeyError, OSError:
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
