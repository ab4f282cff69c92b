"""Mail as the routes file describes it: keys, defaults and checks. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Final, Literal

from meshkit_chaos.deliver.channels.channel import Channel
from meshkit_chaos.deliver.channels.keys import ChannelKeys, Names, Secret, lint_login, loopback, reference
from meshkit_chaos.deliver.channels.mail_address import mail_address
from meshkit_chaos.errors import Severity
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_marks import Field
from meshkit_chaos.scenario.grammar_values import Line, key, needed
from meshkit_chaos.scenario.metric_sources import SecretRef

if TYPE_CHECKING:
    from meshkit_chaos.deliver.channels.sender_context import SenderContext
    from meshkit_chaos.deliver.sending import Sender

Security = Literal["tls", "starttls", "none"]
SECURITY: Final[Security] = "starttls"
_PORTS: Final[dict[Security, int]] = {"starttls": 587, "tls": 465, "none": 25}


class Email(Channel, frozen=True, kw_only=True, tag_field="kind", tag="email"):
    """Mail over SMTP. ``security``: TLS from the first byte, STARTTLS, or none (which sends no password)."""

    sender: str
    to: tuple[str, ...]
    server: str
    port: int
    security: Security = SECURITY
    user: str = ""
    password: SecretRef | None = None

    def open(self, context: SenderContext) -> Sender:
        from meshkit_chaos.deliver.channels.mail.sender import open_mail  # noqa: PLC0415  # only the kind that is asked for

        return open_mail(self, context)


class EmailText(ChannelKeys):
    """Mail over SMTP."""

    sender: Line = needed("From whom.", examples=["chaos@example.com"])
    to: Names = needed("To whom.", examples=[["mesh-team@example.com"]])
    server: Line = needed("The mail server.", examples=["smtp.example.com"])
    port: Annotated[int, Field(ge=1, le=65535)] | None = key("Its port. By default 587, with `tls` 465, with `none` 25.")
    security: Security | None = key(
        "TLS from the first byte, STARTTLS (which is then insisted on), or none: that sends no password.", default=SECURITY
    )
    user: Line | None = key("As whom. Needs `password`.")
    password: Secret | None = key("Where the password is.", examples=[{"env": "SMTP_PASSWORD"}])

    def settings(self, name: str) -> Email:
        security = self.security or SECURITY
        return Email(
            id=name,
            reach=self.reach(),
            sender=self.sender,
            to=tuple(self.to),
            server=self.server,
            port=self.port or _PORTS[security],
            security=security,
            user=self.user or "",
            password=reference(self.password) if self.password else None,
        )

    def lint(self, *, at: At) -> None:
        super().lint(at=at)
        lint_login(self.user, self.password, at=at)
        self._lint_security(at=at.below("security"))
        lint_mail_address(self.sender, at=at.below("sender"))
        for number, text in enumerate(self.to):
            lint_mail_address(text, at=at.below("to", number))

    def _lint_security(self, *, at: At) -> None:
        if self.security != "none" or loopback(self.server):
            return
        hint = "write starttls or tls"
        if self.password is not None:
            at.say("MC401", f"the password would go to {self.server} without TLS", hint=hint)
        else:
            at.say("MC401", f"mail goes to {self.server} without TLS", hint=hint, severity="warning")


def lint_mail_address(text: str, *, at: At, severity: Severity = "error") -> None:
    """An address that mail could not go to."""
    try:
        mail_address(text)
    except ValueError as wrong:
        at.say("MC403", f"{text!r} is no mail address: {wrong}", hint="such as chaos@example.com", severity=severity)
