"""The accounts that scenario owners (people and teams) have in each notification channel."""

from __future__ import annotations

from collections.abc import Sequence

from meshkit_chaos.deliver.channels.channel import Channel
from meshkit_chaos.deliver.channels.mail.sender import Email
from meshkit_chaos.deliver.channels.mail.settings import lint_mail_address
from meshkit_chaos.deliver.owner import Owner
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_values import Line, key


class OwnerText(Strict):
    """The account of a person or team in each channel. Without an account, the owner is not mentioned or assigned there."""

    slack: Line | None = key("The Slack id of a user or a user group.", examples=["S0123456789"])
    github: Line | None = key("A GitHub user, to whom issues are assigned, or a team, which is mentioned.", examples=["ann"])
    jira: Line | None = key("The Jira account id.")
    email: Line | None = key("The email address.", examples=["ann@example.com"])
    teams: Line | None = key("The email address that identifies the user in Teams.", examples=["ann@example.com"])

    def settings(self, name: str) -> Owner:
        """Convert the parsed accounts to the ``Owner`` with this name."""
        return Owner(name=name, **{channel: known for channel, known in vars(self).items() if known})


def lint_owners(owners: Sequence[Owner], channels: Sequence[Channel], *, at: At) -> None:
    """Report owners' invalid email addresses, as errors if there is an email channel and otherwise as warnings."""
    mailed = any(isinstance(channel, Email) for channel in channels)
    for owner in owners:
        if owner.email:
            lint_mail_address(owner.email, at=at.below(owner.name, "email"), severity="error" if mailed else "warning")
