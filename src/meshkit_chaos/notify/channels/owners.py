"""The accounts that scenario owners (people and teams) have in each notification channel."""

from collections.abc import Sequence

from meshkit_chaos.notify.channels.mail.sender import Email
from meshkit_chaos.notify.channels.mail.settings import lint_mail_address
from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.routes.settings import Owner
from meshkit_chaos.scenario.yaml.field_types import Line, optional_key
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.scenario.yaml.strict_model import StrictModel


class OwnerText(StrictModel):
    """The account of a person or team in each channel. Without an account, the owner is not mentioned or assigned there."""

    slack: Line | None = optional_key("The Slack id of a user or a user group.", examples=["S0123456789"])
    github: Line | None = optional_key(
        "A GitHub user, to whom issues are assigned, or a team, which is mentioned.", examples=["ann"]
    )
    jira: Line | None = optional_key("The Jira account id.")
    email: Line | None = optional_key("The email address.", examples=["ann@example.com"])
    teams: Line | None = optional_key("The email address that identifies the user in Teams.", examples=["ann@example.com"])

    def settings(self, name: str) -> Owner:
        """Convert the parsed YAML keys to an ``Owner``: the person or team ``name``, with an account for each channel."""
        return Owner(name=name, **{channel: account for channel, account in vars(self).items() if account})


def lint_owners(owners: Sequence[Owner], channels: Sequence[Channel], *, at: Location) -> None:
    """Report owners' invalid email addresses, as errors if there is an email channel and otherwise as warnings."""
    mailed = any(isinstance(channel, Email) for channel in channels)
    for owner in owners:
        if owner.email:
            lint_mail_address(owner.email, at=at.child(owner.name, "email"), severity="error" if mailed else "warning")
