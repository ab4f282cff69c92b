"""The keys of a Microsoft Teams channel in the routes file."""

from meshkit_chaos.notify.channels.keys import ChannelKeys, Secret, to_secret_ref
from meshkit_chaos.notify.channels.teams.sender import Teams
from meshkit_chaos.scenario.yaml.field_types import required_key


class TeamsText(ChannelKeys):
    """A Microsoft Teams Workflows webhook. A successful response does not prove that the card was displayed."""

    url: Secret = required_key("A reference to the workflow URL, which is a secret.", examples=[{"env": "TEAMS_WEBHOOK"}])

    def settings(self, name: str) -> Teams:
        """Convert the parsed keys to the settings of the Teams channel ``name``."""
        return Teams(id=name, reach=self.connection_settings(), url=to_secret_ref(self.url))
