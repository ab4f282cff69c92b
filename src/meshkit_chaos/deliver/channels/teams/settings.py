"""The keys of a Microsoft Teams channel in the routes file."""

from __future__ import annotations

from meshkit_chaos.deliver.channels.keys import ChannelKeys, Secret, reference
from meshkit_chaos.deliver.channels.teams.sender import Teams
from meshkit_chaos.scenario.grammar_values import needed


class TeamsText(ChannelKeys):
    """A Microsoft Teams Workflows webhook. A successful response does not prove that the card was displayed."""

    url: Secret = needed("A reference to the workflow URL, which is a secret.", examples=[{"env": "TEAMS_WEBHOOK"}])

    def settings(self, name: str) -> Teams:
        """Convert the parsed keys to the settings of the Teams channel ``name``."""
        return Teams(id=name, reach=self.reach(), url=reference(self.url))
