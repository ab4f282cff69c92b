"""The keys of a custom webhook channel in the routes file."""

from __future__ import annotations

from meshkit_chaos.deliver.channels.keys import ChannelKeys, Secret, reference
from meshkit_chaos.deliver.channels.webhook.sender import Webhook
from meshkit_chaos.scenario.grammar_values import needed


class WebhookText(ChannelKeys):
    """A custom webhook, which receives JSON signed with a shared secret."""

    url: Secret = needed("A reference to the webhook URL.", examples=[{"env": "CHAOS_WEBHOOK"}])
    secret: Secret = needed(
        "A reference to the secret with which requests are signed.", examples=[{"env": "CHAOS_WEBHOOK_SECRET"}]
    )

    def settings(self, name: str) -> Webhook:
        """Convert the parsed keys to the settings of the webhook channel ``name``."""
        return Webhook(id=name, reach=self.reach(), url=reference(self.url), secret=reference(self.secret))
