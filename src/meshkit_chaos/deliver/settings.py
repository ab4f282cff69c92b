"""``chaos-notify.yaml`` as frozen values, every default filled in: which channels there are, who owns what, what goes where.

Pure. A secret is only ever a reference to a variable or a file; whoever sends reads it.
"""

from __future__ import annotations

from msgspec import Struct, structs

from meshkit_chaos.deliver.action import Occasion
from meshkit_chaos.deliver.channels.channel import Channel
from meshkit_chaos.deliver.owner import Owner
from meshkit_chaos.deliver.rules import NotifyRules
from meshkit_chaos.scenario.metric_sources import SecretRef


class Route(Struct, frozen=True, kw_only=True):
    """What goes to which channels. Every condition that is given must hold; within one, any of its values (globs).

    ``occasions`` empty: all. ``severity``: this or a higher one. ``subject``: globs by key, such as ``branch: main``.
    """

    id: str
    to: tuple[str, ...]
    occasions: tuple[Occasion, ...] = ()
    severity: str = ""
    scenarios: tuple[str, ...] = ()
    owners: tuple[str, ...] = ()
    modules: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    environment_class: str = ""
    subject: dict[str, str] = {}


class Links(Struct, frozen=True, kw_only=True):
    """Addresses with ``{invocation}``, ``{run}``, ``{commit}``, ``{first}`` and ``{last}`` in them; empty: no such link."""

    invocation: str = ""
    compare: str = ""
    dashboard: str = ""


class Routing(Struct, frozen=True, kw_only=True):
    """The whole of ``chaos-notify.yaml``. ``project``: what people call what is tested.

    ``nightly``: pairs in the subject of what is summed up; empty: of every invocation.
    """

    path: str
    digest: str
    project: str
    channels: tuple[Channel, ...]
    routes: tuple[Route, ...]
    owners: tuple[Owner, ...] = ()
    rules: NotifyRules = NotifyRules()
    links: Links = Links()
    nightly: dict[str, str] = {}

    def channel(self, name: str) -> Channel:
        return next(channel for channel in self.channels if channel.id == name)

    def variables(self) -> tuple[str, ...]:
        """The environment variables that hold the channels' secrets, each once, in their order."""
        found = (value for channel in self.channels for value in structs.astuple(channel))
        return tuple(dict.fromkeys(value.env for value in found if isinstance(value, SecretRef) and value.env))
