"""The keys that all channels share in the routes file, and their lint checks.

A literal secret in place of a secret reference is rejected, without being repeated in the error.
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
    """Reject a string given in place of a secret reference, without repeating it, because it may be the secret."""
    if not isinstance(value, str):
        return value
    said = (
        "expected a reference to a secret, not a string; if the string is a real secret, rotate it now, because it was "
        "stored in a file"
    )
    raise PydanticCustomError("secret", "{said}", {"said": said, "hint": "write {env: NAME} or {file: PATH}"})


def _no_userinfo(value: str) -> str:
    """Reject a URL that contains a user name or password."""
    if not _USERINFO.match(value):
        return value
    said = "the URL contains a user name or password"
    raise PydanticCustomError("secret", "{said}", {"said": said, "hint": "use the channel's keys for credentials instead"})


Address = Annotated[Line, AfterValidator(_no_userinfo)]
Names = Annotated[list[Line], Field(min_length=1)]
Secret = Annotated[ReferenceText, BeforeValidator(no_secret)]


class ChannelKeys(Strict):
    """The base model for a channel's keys in the routes file. Each kind of channel adds its own keys."""

    timeout: Span | None = key("The timeout of one request.", default=TIMEOUT)
    tls: TlsText | None = key("TLS certificates, with paths relative to this file.")

    @abstractmethod
    def settings(self, name: str) -> Channel:
        """Convert the parsed keys to the settings of the channel ``name``, with defaults filled in."""

    def lint(self, *, at: At) -> None:
        """Report problems that schema validation does not catch. ``at`` is the position of the keys in the file."""
        if self.tls is not None and (self.tls.certificate is None) != (self.tls.key_file is None):
            at.below("tls").say("MC403", "a client certificate and its key must be set together", hint="set both")

    def reach(self) -> ServerReach:
        """Return the channel's timeout and TLS settings, with defaults filled in."""
        return ServerReach(timeout=self.timeout or ServerReach().timeout, tls=_tls(self.tls))


def reference(text: ReferenceText) -> SecretRef:
    """Convert a parsed ``{env: …}`` or ``{file: …}`` mapping to a secret reference."""
    return SecretRef(env=text.env or "", file=text.file or "")


def base_address(url: str) -> str:
    """Strip trailing slashes from a URL, so that paths can be appended."""
    return url.rstrip("/")


def lint_address(url: str | None, *, at: At) -> None:
    """Report a URL that is malformed, or that uses plain HTTP to reach another machine."""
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
    """Report a user without a password, or a password without a user."""
    if (user is None) != (password is None):
        at.say("MC403", "`user` needs `password`, and `password` needs `user`", hint="set both")


def loopback(host: str) -> bool:
    """Return whether a host name or IP address refers to this machine, without resolving it."""
    if host == "localhost" or host.endswith(".localhost"):
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def _tls(text: TlsText | None) -> TlsFiles | None:
    """Convert the parsed ``tls`` keys to TLS file settings."""
    if text is None:
        return None
    return TlsFiles(ca=text.ca or "", certificate=text.certificate or "", key=text.key_file or "", insecure=bool(text.insecure))
