"""The registry of all kinds of notification channels, each with its key in the routes file.

Everything else about a kind is in its own package, so that no other code has to check a channel's kind.
"""

import inspect
from typing import Annotated, Any, Final

from pydantic import BeforeValidator, create_model, model_validator
from pydantic_core import PydanticCustomError

from meshkit_chaos.base.entry_points import is_installed, load_all_plugins, load_plugin
from meshkit_chaos.base.errors import PluginError
from meshkit_chaos.notify.channels.alertmanager.settings import AlertmanagerText
from meshkit_chaos.notify.channels.github.settings import GitHubText
from meshkit_chaos.notify.channels.jira.settings import JiraText
from meshkit_chaos.notify.channels.keys import ChannelKeys
from meshkit_chaos.notify.channels.mail.settings import EmailText
from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.channels.slack.settings import SlackText
from meshkit_chaos.notify.channels.slack_webhook.settings import SlackWebhookText
from meshkit_chaos.notify.channels.teams.settings import TeamsText
from meshkit_chaos.notify.channels.webhook.settings import WebhookText
from meshkit_chaos.scenario.json_schema import model_schema
from meshkit_chaos.scenario.schema.metrics import require_exactly_one
from meshkit_chaos.scenario.yaml.field_types import Identifier, optional_key, required_key
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.scenario.yaml.strict_model import StrictModel


def _reject_literal_url(value: Any) -> Any:
    """Reject a string given in place of a channel's settings, without repeating it: a webhook URL is a secret."""
    if not isinstance(value, str):
        return value
    message = "expected the channel's settings, not a string; if the string is a URL with a token, rotate the token now"
    raise PydanticCustomError("secret", "{said}", {"said": message, "hint": "write {url: {env: NAME}}"})


_NOT_A_STRING: Final = BeforeValidator(_reject_literal_url)


class ChannelText(StrictModel):
    """A notification channel. Set ``id`` and exactly one of the other keys."""

    id: Identifier = required_key("The id of the channel, which routes refer to.", examples=["mesh-chat"])
    slack: Annotated[SlackText, _NOT_A_STRING] | None = optional_key("Send messages through a Slack bot.")
    slack_webhook: Annotated[SlackWebhookText, _NOT_A_STRING] | None = optional_key(
        "Send messages to a Slack incoming webhook."
    )
    teams: Annotated[TeamsText, _NOT_A_STRING] | None = optional_key("Send messages to a Microsoft Teams Workflows webhook.")
    email: Annotated[EmailText, _NOT_A_STRING] | None = optional_key("Mail.")
    webhook: Annotated[WebhookText, _NOT_A_STRING] | None = optional_key("Send signed JSON to your own URL.")
    github: Annotated[GitHubText, _NOT_A_STRING] | None = optional_key("Open GitHub issues.")
    jira: Annotated[JiraText, _NOT_A_STRING] | None = optional_key("Open work items in Jira Cloud.")
    alertmanager: Annotated[AlertmanagerText, _NOT_A_STRING] | None = optional_key("Send alerts to an Alertmanager.")

    @classmethod
    def kinds(cls) -> tuple[str, ...]:
        """Return the keys that select a kind of channel, such as ``slack`` and ``email``."""
        return tuple(name for name in cls.model_fields if name != "id")

    @model_validator(mode="after")
    def _require_one_kind(self) -> ChannelText:
        """Validate that exactly one kind of channel is set."""
        require_exactly_one(self, self.kinds())
        return self

    def settings(self) -> Channel:
        """Convert the parsed channel to its settings, with defaults filled in."""
        try:
            channel: Channel = getattr(self, self._kind()).settings(self.id)
        except (Exception, SystemExit) as error:
            message = f"the channel {self.id} ({self._kind()}) has a bug: its `settings` raised {error!r}"
            raise PluginError(message, hint="fix its plug-in") from error
        return channel

    def lint(self, *, at: Location) -> None:
        """Report problems in a channel's YAML keys that schema validation does not catch.

        ``at`` is the position of the channel in the routes file.
        """
        getattr(self, self._kind()).lint(at=at.child(self._kind()))

    def _kind(self) -> str:
        """Return the key of the kind of channel that is set, such as ``slack``."""
        return next(name for name in self.kinds() if getattr(self, name) is not None)


_RESERVED_NAMES: Final = frozenset({*ChannelText.model_fields, *dir(ChannelText)})


def plugin_channel_schemas() -> dict[str, dict[str, Any]]:
    """Return the JSON Schema of the keys of each working plug-in channel, by name."""

    def schema(name: str) -> dict[str, Any]:
        return model_schema(load_plugin("channels", name, _check_plugin_model), title=name)

    return load_all_plugins("channels", schema, built_in=_RESERVED_NAMES)


def channel_grammar(channels: object, *, at: Location) -> type[ChannelText] | None:
    """Return the model that validates a notification channel in the routes file, including plug-in channel kinds.

    A key is added for each installed plug-in that the unvalidated ``channels`` list uses. Returns None, after reporting the
    error at the file position ``at``, if a plug-in cannot be loaded.
    """
    plugins: dict[str, Any] = {}
    for number, channel in enumerate(channels if isinstance(channels, list) else ()):
        for name in channel if isinstance(channel, dict) else ():
            if isinstance(name, str) and name not in _RESERVED_NAMES and is_installed("channels", name):
                try:
                    plugins[name] = Annotated[load_plugin("channels", name, _check_plugin_model), _NOT_A_STRING] | None
                except PluginError as error:
                    at.child(number, name).report("MC143", error.message, hint=error.hint, of_key=True)
                    return None
    keys: dict[str, Any] = {name: (model, optional_key("A plug-in channel.")) for name, model in plugins.items()}
    return create_model("PluginChannelText", __base__=ChannelText, **keys) if plugins else ChannelText


def _check_plugin_model(model: object) -> type[ChannelKeys]:
    """Return the class that a channel plug-in exports, after checking that it can validate the channel's YAML keys.

    Raises TypeError unless it is a concrete subclass of ``ChannelKeys``.
    """
    if not (isinstance(model, type) and issubclass(model, ChannelKeys)) or inspect.isabstract(model):
        raise TypeError("expected a subclass of meshkit_chaos.plugins.channels.ChannelKeys with a `settings` method")
    model.model_rebuild()
    return model
