"""The keys, defaults and lint checks of an email channel in the routes file."""

from typing import Annotated, Final

from pydantic import BeforeValidator, Field

from meshkit_chaos.base.errors import Severity
from meshkit_chaos.notify.channels.keys import (
    ChannelKeys,
    Names,
    Secret,
    Url,
    is_loopback,
    lint_login,
    lint_url,
    reject_literal_secret,
    to_secret_ref,
)
from meshkit_chaos.notify.channels.mail.address import parse_mail_address
from meshkit_chaos.notify.channels.mail.sender import DEFAULT_SECURITY, Email, Security
from meshkit_chaos.scenario.yaml.field_types import Line, optional_key, required_key
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.scenario.yaml.strict_model import StrictModel

_DEFAULT_PORTS: Final[dict[Security, int]] = {"starttls": 587, "tls": 465, "none": 25}


class Oauth2Text(StrictModel):
    """An OAuth 2 login (XOAUTH2): either `token_url`, `client_id` and `client_secret`, or `access_token` alone."""

    token_url: Url | None = optional_key("The token endpoint.", examples=["https://oauth2.googleapis.com/token"])
    client_id: Line | None = optional_key("The application's client ID.")
    client_secret: Secret | None = optional_key("A reference to the client secret.", examples=[{"env": "SMTP_CLIENT_SECRET"}])
    scope: Line | None = optional_key(
        "The scopes to request, separated by spaces.", examples=["https://outlook.office365.com/.default"]
    )
    refresh_token: Secret | None = optional_key(
        "A reference to a refresh token. Without one, the client credentials grant is used.",
        examples=[{"env": "SMTP_REFRESH_TOKEN"}],
    )
    access_token: Secret | None = optional_key(
        "A reference to an existing access token.", examples=[{"env": "SMTP_ACCESS_TOKEN"}]
    )

    def lint(self, *, at: Location) -> None:
        """Report a lint error unless the OAuth 2 keys give exactly one complete way to get a token.

        ``at`` is the position of the keys in the routes file.
        """
        lint_url(self.token_url, at=at.child("token_url"))
        required = ("token_url", "client_id", "client_secret")
        if self.access_token is not None:
            for name in (*required, "scope", "refresh_token"):
                if getattr(self, name) is not None:
                    at.child(name).report("MC403", f"`{name}` is not used with `access_token`", hint="remove one", of_key=True)
        elif missing := [f"`{name}`" for name in required if getattr(self, name) is None]:
            hint = "set `token_url`, `client_id` and `client_secret`, or only `access_token`"
            at.report("MC403", f"`oauth2` lacks {', '.join(missing)}", hint=hint)


class EmailText(ChannelKeys):
    """Email, sent over SMTP."""

    sender: Line = required_key("The sender's address.", examples=["chaos@example.com"])
    to: Names = required_key("The recipients' addresses.", examples=[["mesh-team@example.com"]])
    server: Line = required_key("The host name of the SMTP server.", examples=["smtp.example.com"])
    port: Annotated[int, Field(ge=1, le=65535)] | None = optional_key(
        "The SMTP port. The default is 587, or 465 with `security: tls`, or 25 with `security: none`."
    )
    security: Security | None = optional_key(
        "How to encrypt the connection: implicit TLS, mandatory STARTTLS, or none. Credentials are never sent without TLS.",
        default=DEFAULT_SECURITY,
    )
    user: Line | None = optional_key(
        "The account that logs in. Needs `password` or `oauth2`; with `oauth2`, the default is `sender`."
    )
    password: Secret | None = optional_key("A reference to the password.", examples=[{"env": "SMTP_PASSWORD"}])
    oauth2: Annotated[Oauth2Text, BeforeValidator(reject_literal_secret)] | None = optional_key(
        "Log in with OAuth 2 instead of a password."
    )

    def settings(self, name: str) -> Email:
        """Convert the parsed keys to the settings of the email channel ``name``, with defaults filled in."""
        security = self.security or DEFAULT_SECURITY
        oauth2 = self.oauth2 or Oauth2Text()
        return Email(
            id=name,
            reach=self.connection_settings(),
            sender=self.sender,
            to=tuple(self.to),
            server=self.server,
            port=self.port or _DEFAULT_PORTS[security],
            security=security,
            user=self.user or "",
            password=to_secret_ref(self.password) if self.password else None,
            access_token=to_secret_ref(oauth2.access_token) if oauth2.access_token else None,
            token_url=oauth2.token_url or "",
            client_id=oauth2.client_id or "",
            client_secret=to_secret_ref(oauth2.client_secret) if oauth2.client_secret else None,
            refresh_token=to_secret_ref(oauth2.refresh_token) if oauth2.refresh_token else None,
            scope=oauth2.scope or "",
        )

    def lint(self, *, at: Location) -> None:
        """Report incomplete or conflicting credentials, missing TLS, and invalid email addresses."""
        super().lint(at=at)
        if self.oauth2 is None:
            lint_login(self.user, self.password, at=at)
        else:
            self.oauth2.lint(at=at.child("oauth2"))
            if self.password is not None:
                at.child("password").report("MC403", "`password` is not used with `oauth2`", hint="remove one", of_key=True)
        self._lint_security(at=at.child("security"))
        lint_mail_address(self.sender, at=at.child("sender"))
        for number, text in enumerate(self.to):
            lint_mail_address(text, at=at.child("to", number))

    def _lint_security(self, *, at: Location) -> None:
        """Report mail or credentials that would be sent to the SMTP server without TLS."""
        if self.security != "none" or (is_loopback(self.server) and self.oauth2 is None):
            return
        hint = "write starttls or tls"
        if self.oauth2 is not None:
            at.report("MC401", f"the access token would be sent to {self.server} without TLS", hint=hint)
        elif self.password is not None:
            at.report("MC401", f"the password would be sent to {self.server} without TLS", hint=hint)
        else:
            at.report("MC401", f"mail is sent to {self.server} without TLS", hint=hint, severity="warning")


def lint_mail_address(text: str, *, at: Location, severity: Severity = "error") -> None:
    """Report a lint problem at the file position ``at`` if ``text`` is not a valid email address."""
    try:
        parse_mail_address(text)
    except ValueError as error:
        at.report(
            "MC403", f"{text!r} is not a valid email address: {error}", hint="for example, chaos@example.com", severity=severity
        )
