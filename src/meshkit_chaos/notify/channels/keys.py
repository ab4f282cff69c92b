"""The keys that all channels share in the routes file, and their lint checks.

A literal secret in place of a secret reference is rejected, without being repeated in the error.
"""

import ipaddress
import re
from abc import abstractmethod
from typing import Annotated, Any, Final

from pydantic import AfterValidator, BeforeValidator, Field
from pydantic_core import PydanticCustomError

from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.channels.transport import DEFAULT_TIMEOUT, ServerReach
from meshkit_chaos.scenario.environment.settings import SecretRef, TlsFiles
from meshkit_chaos.scenario.schema.metrics import ReferenceText, TlsText
from meshkit_chaos.scenario.yaml.field_types import Line, PositiveDuration, optional_key
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.scenario.yaml.strict_model import StrictModel

_USERINFO: Final = re.compile(r"[a-zA-Z][a-zA-Z0-9+.-]*://[^/?#]*@")
_HTTP_URL: Final = re.compile(r"(?P<scheme>https?)://(?P<host>\[[0-9a-fA-F:.]+\]|[^/?#:@\s]+)(:[0-9]+)?([/?#]\S*)?$")


def reject_literal_secret(value: Any) -> Any:
    """Reject a string given in place of a secret reference, without repeating it, because it may be the secret."""
    if not isinstance(value, str):
        return value
    message = (
        "expected a reference to a secret, not a string; if the string is a real secret, rotate it now, because it was "
        "stored in a file"
    )
    raise PydanticCustomError("secret", "{said}", {"said": message, "hint": "write {env: NAME} or {file: PATH}"})


def _reject_userinfo(value: str) -> str:
    """Reject a URL that contains a user name or password."""
    if not _USERINFO.match(value):
        return value
    message = "the URL contains a user name or password"
    raise PydanticCustomError("secret", "{said}", {"said": message, "hint": "use the channel's keys for credentials instead"})


Url = Annotated[Line, AfterValidator(_reject_userinfo)]
Names = Annotated[list[Line], Field(min_length=1)]
Secret = Annotated[ReferenceText, BeforeValidator(reject_literal_secret)]


class ChannelKeys(StrictModel):
    """The base model for a channel's keys in the routes file. Each kind of channel adds its own keys."""

    timeout: PositiveDuration | None = optional_key("The timeout of one request.", default=DEFAULT_TIMEOUT)
    tls: TlsText | None = optional_key("TLS certificates, with paths relative to this file.")

    @abstractmethod
    def settings(self, name: str) -> Channel:
        """Convert the parsed keys to the settings of the channel ``name``, with defaults filled in."""

    def lint(self, *, at: Location) -> None:
        """Report problems in a channel's YAML keys that schema validation misses, such as a certificate without its key.

        ``at`` is the position of the keys in the routes file.
        """
        if self.tls is not None and (self.tls.certificate is None) != (self.tls.key_file is None):
            at.child("tls").report("MC403", "a client certificate and its key must be set together", hint="set both")

    def connection_settings(self) -> ServerReach:
        """Return the channel's timeout and TLS settings, with defaults filled in."""
        return ServerReach(timeout=self.timeout or ServerReach().timeout, tls=_to_tls_files(self.tls))


def to_secret_ref(text: ReferenceText) -> SecretRef:
    """Convert a parsed ``{env: …}`` or ``{file: …}`` mapping to a secret reference."""
    return SecretRef(env=text.env or "", file=text.file or "")


def to_base_url(url: str) -> str:
    """Strip trailing slashes from a URL, so that paths can be appended."""
    return url.rstrip("/")


def lint_url(url: str | None, *, at: Location) -> None:
    """Report a URL that is malformed, or that uses plain HTTP to reach another machine."""
    if url is None:
        return
    parsed = _HTTP_URL.match(url)
    if parsed is None:
        at.report("MC126", "expected a URL that starts with https://", hint="for example, https://chat.example.com")
    elif parsed["scheme"] == "http" and not is_loopback(parsed["host"].strip("[]")):
        at.report(
            "MC401",
            f"{parsed['host']} is contacted without TLS, so others can read the messages and the token",
            hint="write https://",
        )


def lint_login(user: str | None, password: object, *, at: Location) -> None:
    """Report a lint error at the file position ``at`` if only one of a channel's ``user`` and ``password`` is set."""
    if (user is None) != (password is None):
        at.report("MC403", "`user` needs `password`, and `password` needs `user`", hint="set both")


def is_loopback(host: str) -> bool:
    """Return whether a host name or IP address refers to this machine, without resolving it."""
    if host == "localhost" or host.endswith(".localhost"):
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def _to_tls_files(text: TlsText | None) -> TlsFiles | None:
    """Convert the parsed ``tls`` keys to TLS file settings."""
    if text is None:
        return None
    return TlsFiles(ca=text.ca or "", certificate=text.certificate or "", key=text.key_file or "", insecure=bool(text.insecure))
