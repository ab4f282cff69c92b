"""The immutable settings from ``chaos-notify.yaml``: channels, routes, owners and rules, with defaults filled in.

A secret appears only as a reference to an environment variable or a file, which the sender reads.
"""

from msgspec import Struct, structs

from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.model import Occasion
from meshkit_chaos.notify.routes.settings import NotifyRules, Owner
from meshkit_chaos.scenario.environment.settings import SecretRef


class Route(Struct, frozen=True, kw_only=True):
    """A rule that selects which notifications go to the channels in ``to``.

    Every condition that is set must match, and within one condition any of its globs. Empty ``occasions`` matches all events.
    ``severity`` matches this or a higher one. ``subject`` holds globs by label, such as ``branch: main``.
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


class LinkTemplates(Struct, frozen=True, kw_only=True):
    """The URL templates for links in messages. An empty template means no link.

    The placeholders are ``{invocation}``, ``{run}``, ``{commit}``, ``{first}`` and ``{last}``.
    """

    invocation: str = ""
    compare: str = ""
    dashboard: str = ""


class Routing(Struct, frozen=True, kw_only=True):
    """The complete notification settings from ``chaos-notify.yaml``.

    ``project``: the display name of the project under test. ``nightly``: the subject labels that identify a nightly run; if
    empty, every invocation is summarised.
    """

    path: str
    digest: str
    project: str
    channels: tuple[Channel, ...]
    routes: tuple[Route, ...]
    owners: tuple[Owner, ...] = ()
    rules: NotifyRules = NotifyRules()
    links: LinkTemplates = LinkTemplates()
    nightly: dict[str, str] = {}

    def channel(self, name: str) -> Channel:
        """Return the settings of the channel with this id."""
        return next(channel for channel in self.channels if channel.id == name)

    def variables(self) -> tuple[str, ...]:
        """Return the names of the environment variables that hold the channels' secrets, without duplicates."""
        found = (value for channel in self.channels for value in structs.astuple(channel))
        return tuple(dict.fromkeys(value.env for value in found if isinstance(value, SecretRef) and value.env))
