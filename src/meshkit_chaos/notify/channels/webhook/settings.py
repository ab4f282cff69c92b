"""The keys of a custom webhook channel in the routes file."""

from meshkit_chaos.notify.channels.keys import ChannelKeys, Secret, to_secret_ref
from meshkit_chaos.notify.channels.webhook.sender import Webhook
from meshkit_chaos.scenario.yaml.field_types import required_key


class WebhookText(ChannelKeys):
    """A custom webhook, which receives JSON signed with a shared secret."""

    url: Secret = required_key("A reference to the webhook URL.", examples=[{"env": "CHAOS_WEBHOOK"}])
    secret: Secret = required_key(
        "A reference to the secret with which requests are signed.", examples=[{"env": "CHAOS_WEBHOOK_SECRET"}]
    )

    def settings(self, name: str) -> Webhook:
        """Convert the parsed keys to the settings of the webhook channel ``name``."""
        return Webhook(
            id=name, reach=self.connection_settings(), url=to_secret_ref(self.url), secret=to_secret_ref(self.secret)
        )
