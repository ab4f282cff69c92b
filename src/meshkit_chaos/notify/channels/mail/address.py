"""Parsing and validation of email addresses.

Accepted forms are ``bo@example.com``, ``Bo Müller <bo@example.com>`` and ``mailto:bo@example.com``. The domain is converted to
ASCII (IDNA). Forms that some mail servers do not accept raise ValueError.
"""

import re
from email.headerregistry import Address
from typing import Final

import idna

_IN_BRACKETS: Final = re.compile(r"(?P<name>[^<>]*)<(?P<address>[^<>]+)>\s*")
_LOCAL_PART: Final = re.compile(r"[A-Za-z0-9.!#$%&'*+/=?^_`{|}~-]+")


def parse_mail_address(text: str) -> Address:
    """Parse an email address with an optional display name. Raises ValueError with the reason as a phrase."""
    bracketed = _IN_BRACKETS.fullmatch(text)
    name = " ".join(bracketed["name"].strip().strip('"').split()) if bracketed else ""
    local, at, domain = (bracketed["address"] if bracketed else text).strip().removeprefix("mailto:").rpartition("@")
    if not at:
        raise ValueError("it has no @")
    try:
        ascii_domain = domain if domain.isascii() else idna.encode(domain, uts46=True).decode("ascii")
    except idna.IDNAError as error:
        raise ValueError(str(error)) from error
    if not _LOCAL_PART.fullmatch(local) or not re.fullmatch(r"[A-Za-z0-9.-]+", ascii_domain):
        raise ValueError("some mail servers reject this form")
    return Address(display_name=name, username=local, domain=ascii_domain)


def strip_display_name(text: str) -> str:
    """Return the bare email address in a text, or the text unchanged if it is not a valid address."""
    try:
        return parse_mail_address(text).addr_spec
    except ValueError:
        return text
