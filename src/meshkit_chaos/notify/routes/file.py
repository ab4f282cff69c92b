"""Read the routes file, and open its channels with their secrets."""

import contextlib
import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from types import MappingProxyType

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun, UsageError
from meshkit_chaos.base.logs import add_redactor, logger
from meshkit_chaos.environments.sampling.servers.requests import SourceSecrets
from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.protocol import Sender, call_channel
from meshkit_chaos.notify.routes.loader import load_routing
from meshkit_chaos.notify.routes.model import Routing
from meshkit_chaos.scenario.input_files import build_document_error, read_document
from meshkit_chaos.scenario.project.lookup import current_project


@dataclass(frozen=True, slots=True, kw_only=True)
class RoutesFile:
    """A loaded routes file, with its directory and the secrets that its channels use."""

    routing: Routing
    secrets: SourceSecrets
    folder: Path


def read_routes(file: Path) -> RoutesFile:
    """Load the routes file. Raises UsageError if it is missing, and DocumentError with all problems if it is invalid."""
    if not file.exists():
        raise UsageError(
            f"the routes file {file} does not exist",
            hint="pass its path with --routes, or create it with `meshkit-chaos notify init`",
        )
    data = read_document(file)
    loaded = load_routing(data, path=str(file), project=current_project().name)
    if loaded.value is None:
        raise build_document_error(loaded.problems, {str(file): data})
    secrets = SourceSecrets(folder=file.parent)
    add_redactor(secrets.redact)
    return RoutesFile(routing=loaded.value, secrets=secrets, folder=file.parent)


def open_channel(routes: RoutesFile, channel: str, *, assumed_variables: Mapping[str, str] = MappingProxyType({})) -> Sender:
    """Open the sender of one notification channel. Raises CannotRun if one of its secrets is missing.

    ``assumed_variables`` are environment variables that are unset here, but will be set where the channel is used.
    """
    context = SenderContext(
        secrets=routes.secrets,
        clock=SystemClock(),
        folder=routes.folder,
        rules=routes.routing.rules,
        owners=routes.routing.owners,
        variables={**assumed_variables, **os.environ},
    )
    settings = routes.routing.channel(channel)
    return call_channel(channel, "open", lambda: settings.open(context))


@contextlib.contextmanager
def open_channels(routes: RoutesFile, names: frozenset[str]) -> Iterator[dict[str, Sender]]:
    """Provide the senders of the named channels, and close them afterwards.

    A channel that is unknown or cannot be opened is omitted with a warning.
    """
    opened: dict[str, Sender] = {}
    known = {channel.id for channel in routes.routing.channels}
    try:
        for name in sorted(names):
            if name not in known:
                logger.warning(
                    f"{name}: this channel is not in {routes.routing.path}; drop its pending messages with `notify resolve "
                    "KEY --drop`"
                )
                continue
            try:
                opened[name] = open_channel(routes, name)
            except CannotRun as error:
                logger.warning(f"{name}: {error.message}" + (f"\nhint: {error.hint}" if error.hint else ""))
        yield opened
    finally:
        for sender in opened.values():
            sender.close()
