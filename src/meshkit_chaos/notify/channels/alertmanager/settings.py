"""The keys, defaults and lint checks of an Alertmanager channel in the routes file."""

from meshkit_chaos.notify.channels.alertmanager.sender import LASTING, Alertmanager
from meshkit_chaos.notify.channels.keys import (
    ChannelKeys,
    Secret,
    Url,
    lint_login,
    lint_url,
    to_base_url,
    to_secret_ref,
)
from meshkit_chaos.scenario.yaml.field_types import Line, PositiveDuration, optional_key, required_key
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.slo import Duration


class AlertmanagerText(ChannelKeys):
    """An Alertmanager, which can forward alerts to PagerDuty, Opsgenie and its other receivers."""

    url: Url = required_key(
        "The URL of the Alertmanager, without a user name or password.", examples=["https://alerts.example.com"]
    )
    user: Line | None = optional_key("The user name for basic authentication. Requires `password`.")
    password: Secret | None = optional_key(
        "A reference to the password for basic authentication.", examples=[{"env": "ALERTS_PASSWORD"}]
    )
    bearer: Secret | None = optional_key("A reference to a bearer token, instead of basic authentication.")
    lasting: PositiveDuration | None = optional_key("How long an alert stays active if it is not sent again.", default=LASTING)

    def settings(self, name: str) -> Alertmanager:
        """Convert the parsed keys to the settings of the Alertmanager channel ``name``, with defaults filled in."""
        return Alertmanager(
            id=name,
            reach=self.connection_settings(),
            url=to_base_url(self.url),
            user=self.user or "",
            password=to_secret_ref(self.password) if self.password else None,
            bearer=to_secret_ref(self.bearer) if self.bearer else None,
            lasting=self.lasting or Duration.parse(LASTING),
        )

    def lint(self, *, at: Location) -> None:
        """Report an invalid or unencrypted URL, and incomplete or conflicting credentials."""
        super().lint(at=at)
        lint_url(self.url, at=at.child("url"))
        lint_login(self.user, self.password, at=at)
        if self.bearer is not None and self.user is not None:
            message = "`user` and `bearer` both set the Authorization header"
            at.child("bearer").report("MC403", message, hint="use only one of them", of_key=True)
