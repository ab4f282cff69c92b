"""The keys of a Slack incoming webhook channel in the routes file."""

from meshkit_chaos.notify.channels.keys import ChannelKeys, Secret, to_secret_ref
from meshkit_chaos.notify.channels.slack_webhook.sender import SlackWebhook
from meshkit_chaos.scenario.yaml.field_types import required_key


class SlackWebhookText(ChannelKeys):
    """A Slack incoming webhook. It posts separate messages, without threads."""

    url: Secret = required_key("A reference to the webhook URL, which is a secret.", examples=[{"env": "SLACK_WEBHOOK"}])

    def settings(self, name: str) -> SlackWebhook:
        """Convert the parsed keys to the settings of the Slack webhook channel ``name``."""
        return SlackWebhook(id=name, reach=self.connection_settings(), url=to_secret_ref(self.url))
