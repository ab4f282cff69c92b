"""The keys, defaults and lint checks of a Slack bot channel in the routes file."""

from meshkit_chaos.notify.channels.keys import ChannelKeys, Secret, Url, lint_url, to_base_url, to_secret_ref
from meshkit_chaos.notify.channels.slack.sender import API, SlackBot
from meshkit_chaos.scenario.yaml.field_types import Line, optional_key, required_key
from meshkit_chaos.scenario.yaml.problems import Location


class SlackText(ChannelKeys):
    """A Slack bot with the ``chat:write`` scope.

    It can reply in threads, edit messages, and check whether a message was posted.
    """

    channel: Line = required_key("The id of the Slack channel, not its name.", examples=["C0123456789"])
    token: Secret = required_key("A reference to the bot token.", examples=[{"env": "SLACK_TOKEN"}])
    api: Url | None = optional_key("The URL of the Slack API.", default=API)

    def settings(self, name: str) -> SlackBot:
        """Convert the parsed keys to the settings of the Slack bot channel ``name``, with defaults filled in."""
        return SlackBot(
            id=name,
            reach=self.connection_settings(),
            channel=self.channel,
            token=to_secret_ref(self.token),
            api=to_base_url(self.api or API),
        )

    def lint(self, *, at: Location) -> None:
        """Report incomplete TLS settings, and an invalid or unencrypted API URL."""
        super().lint(at=at)
        lint_url(self.api, at=at.child("api"))
