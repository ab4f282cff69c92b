"""The keys of a Slack incoming webhook channel in the routes file."""

from __future__ import annotations

from meshkit_chaos.deliver.channels.keys import ChannelKeys, Secret, reference
from meshkit_chaos.deliver.channels.slack_webhook.sender import SlackWebhook
from meshkit_chaos.scenario.grammar_values import needed


class SlackWebhookText(ChannelKeys):
    """A Slack incoming webhook. It posts separate messages, without threads."""

    url: Secret = needed("A reference to the webhook URL, which is a secret.", examples=[{"env": "SLACK_WEBHOOK"}])

    def settings(self, name: str) -> SlackWebhook:
        """Convert the parsed keys to the settings of the Slack webhook channel ``name``."""
        return SlackWebhook(id=name, reach=self.reach(), url=reference(self.url))
