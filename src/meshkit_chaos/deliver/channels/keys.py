"""The keys that channels have in common in the routes file, and what is checked of them. Pure.

Refuses a secret that is written where a reference to one belongs, without repeating it.
"""

from __future__ import annotations

import ipaddress
import re
from abc import abstractmethod
from typing import Annotated, Any, Final

from pydantic_core import PydanticCustomError

from meshkit_chaos.deliver.channels.channel import Channel
from meshkit_chaos.deliver.channels.reach import TIMEOUT, ServerReach
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_marks import AfterValidator, BeforeValidator, Field
from meshkit_chaos.scenario.grammar_metrics import ReferenceText, TlsText
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_values import Line, Span, key
from meshkit_chaos.scenario.metric_sources import SecretRef, TlsFiles

_USERINFO: Final = re.compile(r"[a-zA-Z][a-zA-Z0-9+.-]*://[^/?#]*@")
_ADDRESS: Final = re.compile(r"(?P<scheme>https?)://(?P<host>\[[0-9a-fA-F:.]+\]|[^/?#:@\s]+)(:[0-9]+)?([/?#]\S*)?$")


def no_secret(value: Any) -> Any:
    """A text where a mapping belongs may well be the secret itself: it is refused without being repeated."""
    if not isinstance(value, str):
        return value
    said = (
        "expected a reference to a secret, not a string; if the string is a real secret, rotate it now, because it was "
        "stored in a file"
    )
    raise PydanticCustomError("secret", "{said}", {"said": said, "hint": "write {env: NAME} or {file: PATH}"})


def _no_userinfo(value: str) -> str:
    if not _USERINFO.match(value):
        return value
    said = "the URL contains a user name or password"
    raise PydanticCustomError("secret", "{said}", {"said": said, "hint": "use the channel's keys for credentials instead"})


Address = Annotated[Line, AfterValidator(_no_userinfo)]
Names = Annotated[list[Line], Field(min_length=1)]
Secret = Annotated[ReferenceText, BeforeValidator(no_secret)]


class ChannelKeys(Strict):
    """What stands below the name of a kind of channel. Each kind adds its own keys, and turns them into its value."""

    timeout: Span | None = key("The timeout of one request.", default=TIMEOUT)
    tls: TlsText | None = key("TLS certificates, with paths relative to this file.")

    @abstractmethod
    def settings(self, name: str) -> Channel:
        """The channel of this id, every default filled in."""

    def lint(self, *, at: At) -> None:
        """Find what is wrong with keys that the grammar admits. ``at``: where they stand."""
        if self.tls is not None and (self.tls.certificate is None) != (self.tls.key_file is None):
            at.below("tls").say("MC403", "a client certificate and its key must be set together", hint="set both")

    def reach(self) -> ServerReach:
        return ServerReach(timeout=self.timeout or ServerReach().timeout, tls=_tls(self.tls))


def reference(text: ReferenceText) -> SecretRef:
    return SecretRef(env=text.env or "", file=text.file or "")


def base_address(url: str) -> str:
    """An address that paths are appended to."""
    return url.rstrip("/")


def lint_address(url: str | None, *, at: At) -> None:
    """An address must be one, and what is sent to another machine must travel encrypted."""
    if url is None:
        return
    found = _ADDRESS.match(url)
    if found is None:
        at.say("MC126", "expected a URL that starts with https://", hint="for example, https://chat.example.com")
    elif found["scheme"] == "http" and not loopback(found["host"].strip("[]")):
        at.say(
            "MC401",
            f"{found['host']} is contacted without TLS, so others can read the messages and the token",
            hint="write https://",
        )


def lint_login(user: str | None, password: object, *, at: At) -> None:
    if (user is None) != (password is None):
        at.say("MC403", "`user` needs `password`, and `password` needs `user`", hint="set both")


def loopback(host: str) -> bool:
    """Whether a host is this machine itself, as far as its name tells."""
    if host == "localhost" or host.endswith(".localhost"):
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def _tls(text: TlsText | None) -> TlsFiles | None:
    if text is None:
        return None
    return TlsFiles(ca=text.ca or "", certificate=text.certificate or "", key=text.key_file or "", insecure=bool(text.insecure))
