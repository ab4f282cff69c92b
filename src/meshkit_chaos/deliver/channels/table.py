"""The registry of all kinds of notification channels, each with its key in the routes file.

Everything else about a kind is in its own package, so that no other code has to check a channel's kind.
"""

from __future__ import annotations

import inspect
from typing import Annotated, Any, Final

from pydantic_core import PydanticCustomError

from meshkit_chaos.deliver.channels.alertmanager.settings import AlertmanagerText
from meshkit_chaos.deliver.channels.channel import Channel
from meshkit_chaos.deliver.channels.github.settings import GitHubText
from meshkit_chaos.deliver.channels.jira.settings import JiraText
from meshkit_chaos.deliver.channels.keys import ChannelKeys
from meshkit_chaos.deliver.channels.mail.settings import EmailText
from meshkit_chaos.deliver.channels.slack.settings import SlackText
from meshkit_chaos.deliver.channels.slack_webhook.settings import SlackWebhookText
from meshkit_chaos.deliver.channels.teams.settings import TeamsText
from meshkit_chaos.deliver.channels.webhook.settings import WebhookText
from meshkit_chaos.entry_points import is_installed, load_plugin
from meshkit_chaos.errors import PluginError
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_marks import BeforeValidator, model_validator
from meshkit_chaos.scenario.grammar_metrics import exactly_one
from meshkit_chaos.scenario.grammar_model import Strict, schema_of
from meshkit_chaos.scenario.grammar_values import Identifier, key, needed


def _no_address(value: Any) -> Any:
    """Reject a string given in place of a channel's settings, without repeating it: a webhook URL is a secret."""
    if not isinstance(value, str):
        return value
    said = "expected the channel's settings, not a string; if the string is a URL with a token, rotate the token now"
    raise PydanticCustomError("secret", "{said}", {"said": said, "hint": "write {url: {env: NAME}}"})


_KEYS: Final = BeforeValidator(_no_address)


class ChannelText(Strict):
    """A notification channel. Set ``id`` and exactly one of the other keys."""

    id: Identifier = needed("The id of the channel, which routes refer to.", examples=["mesh-chat"])
    slack: Annotated[SlackText, _KEYS] | None = key("Send messages through a Slack bot.")
    slack_webhook: Annotated[SlackWebhookText, _KEYS] | None = key("Send messages to a Slack incoming webhook.")
    teams: Annotated[TeamsText, _KEYS] | None = key("Send messages to a Microsoft Teams Workflows webhook.")
    email: Annotated[EmailText, _KEYS] | None = key("Mail.")
    webhook: Annotated[WebhookText, _KEYS] | None = key("Send signed JSON to your own URL.")
    github: Annotated[GitHubText, _KEYS] | None = key("Open GitHub issues.")
    jira: Annotated[JiraText, _KEYS] | None = key("Open work items in Jira Cloud.")
    alertmanager: Annotated[AlertmanagerText, _KEYS] | None = key("Send alerts to an Alertmanager.")

    @classmethod
    def kinds(cls) -> tuple[str, ...]:
        """Return the keys that select a kind of channel, such as ``slack`` and ``email``."""
        return tuple(name for name in cls.model_fields if name != "id")

    @model_validator(mode="after")
    def _is_one(self) -> ChannelText:
        """Validate that exactly one kind of channel is set."""
        exactly_one(self, self.kinds())
        return self

    def settings(self) -> Channel:
        """Convert the parsed channel to its settings, with defaults filled in."""
        channel: Channel = getattr(self, self._kind()).settings(self.id)
        return channel

    def lint(self, *, at: At) -> None:
        """Report problems that schema validation does not catch. ``at`` is the position of the channel in the file."""
        getattr(self, self._kind()).lint(at=at.below(self._kind()))

    def _kind(self) -> str:
        """Return the key of the kind of channel that is set, such as ``slack``."""
        return next(name for name in self.kinds() if getattr(self, name) is not None)


def channel_grammar(channels: object, *, at: At) -> type[ChannelText] | None:
    """Return the grammar of a channel, extended with the plug-ins that the raw ``channels`` list uses as keys.

    Returns None, after reporting the error, if a plug-in cannot be loaded.
    """
    plugins: dict[str, Any] = {}
    for number, channel in enumerate(channels if isinstance(channels, list) else ()):
        for name in channel if isinstance(channel, dict) else ():
            if isinstance(name, str) and not hasattr(ChannelText, name) and is_installed("channels", name):
                try:
                    plugins[name] = Annotated[load_plugin("channels", name, _checked_keys), _KEYS] | None
                except PluginError as error:
                    at.below(number, name).say("MC143", error.message, hint=error.hint, of_key=True)
                    return None
    keys = {name: key("A plug-in channel.") for name in plugins}
    return type("PluginChannelText", (ChannelText,), {"__annotations__": plugins, **keys}) if plugins else ChannelText


def _checked_keys(keys: object) -> type[ChannelKeys]:
    if not (isinstance(keys, type) and issubclass(keys, ChannelKeys)) or inspect.isabstract(keys):
        raise TypeError("expected a subclass of meshkit_chaos.plugins.channels.ChannelKeys with a `settings` method")
    schema_of(keys)
    return keys
