"""The keys, defaults and lint checks of an Alertmanager channel in the routes file."""

from __future__ import annotations

from meshkit_chaos.deliver.channels.alertmanager.sender import LASTING, Alertmanager
from meshkit_chaos.deliver.channels.keys import (
    Address,
    ChannelKeys,
    Secret,
    base_address,
    lint_address,
    lint_login,
    reference,
)
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_values import Line, Span, key, needed
from meshkit_chaos.slo import Duration


class AlertmanagerText(ChannelKeys):
    """An Alertmanager, which can forward alerts to PagerDuty, Opsgenie and its other receivers."""

    url: Address = needed(
        "The URL of the Alertmanager, without a user name or password.", examples=["https://alerts.example.com"]
    )
    user: Line | None = key("The user name for basic authentication. Requires `password`.")
    password: Secret | None = key(
        "A reference to the password for basic authentication.", examples=[{"env": "ALERTS_PASSWORD"}]
    )
    bearer: Secret | None = key("A reference to a bearer token, instead of basic authentication.")
    lasting: Span | None = key("How long an alert stays active if it is not sent again.", default=LASTING)

    def settings(self, name: str) -> Alertmanager:
        """Convert the parsed keys to the settings of the Alertmanager channel ``name``, with defaults filled in."""
        return Alertmanager(
            id=name,
            reach=self.reach(),
            url=base_address(self.url),
            user=self.user or "",
            password=reference(self.password) if self.password else None,
            bearer=reference(self.bearer) if self.bearer else None,
            lasting=self.lasting or Duration.parse(LASTING),
        )

    def lint(self, *, at: At) -> None:
        """Report an invalid or unencrypted URL, and incomplete or conflicting credentials."""
        super().lint(at=at)
        lint_address(self.url, at=at.below("url"))
        lint_login(self.user, self.password, at=at)
        if self.bearer is not None and self.user is not None:
            message = "`user` and `bearer` both set the Authorization header"
            at.below("bearer").say("MC403", message, hint="use only one of them", of_key=True)
