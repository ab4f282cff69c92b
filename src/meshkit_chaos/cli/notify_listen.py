"""The ``notify listen`` command: a local webhook receiver for testing routes without an external server."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

import click
import msgspec

from meshkit_chaos.cli.notify_options import ROUTES_OPTION
from meshkit_chaos.cli.options import FORMAT
from meshkit_chaos.clock import SystemClock
from meshkit_chaos.errors import UsageError
from meshkit_chaos.logs import logger
from meshkit_chaos.metric_collection.loopback_http_server import HttpResponse, Request, serve_on_loopback
from meshkit_chaos.notify.channels.webhook.sender import Document, Webhook
from meshkit_chaos.notify.routes_file import read_routes
from meshkit_chaos.notify.signing import HEADER, verified
from meshkit_chaos.report.text_escaping import escape_unprintable, one_line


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
