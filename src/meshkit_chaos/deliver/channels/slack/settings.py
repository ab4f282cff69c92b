"""The keys, defaults and lint checks of a Slack bot channel in the routes file."""

from __future__ import annotations

from meshkit_chaos.deliver.channels.keys import Address, ChannelKeys, Secret, base_address, lint_address, reference
from meshkit_chaos.deliver.channels.slack.sender import API, SlackBot
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_values import Line, key, needed


class SlackText(ChannelKeys):
    """A Slack bot with the ``chat:write`` scope.

    It can reply in threads, edit messages, and check whether a message was posted.
    """

    channel: Line = needed("The id of the Slack channel, not its name.", examples=["C0123456789"])
    token: Secret = needed("A reference to the bot token.", examples=[{"env": "SLACK_TOKEN"}])
    api: Address | None = key("The URL of the Slack API.", default=API)

    def settings(self, name: str) -> SlackBot:
        """Convert the parsed keys to the settings of the Slack bot channel ``name``, with defaults filled in."""
        return SlackBot(
            id=name,
            reach=self.reach(),
            channel=self.channel,
            token=reference(self.token),
            api=base_address(self.api or API),
        )

    def lint(self, *, at: At) -> None:
        """Report incomplete TLS settings, and an invalid or unencrypted API URL."""
        super().lint(at=at)
        lint_address(self.api, at=at.below("api"))
