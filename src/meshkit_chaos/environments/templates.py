"""Fill in ``${…}`` placeholders in an environment's strings. An unknown name is an error, never an empty string."""

from __future__ import annotations

import difflib
import ipaddress
import re
from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.slo import Check, CommandCheck, HttpCheck, TcpCheck

_PLACE: Final = re.compile(r"\$\{([^{}]*)\}")
_PORT: Final = re.compile(r":(?:\d|\$\{)")


def render(text: str, values: Mapping[str, str]) -> str:
    """Replace every ``${name}`` with its value. An unknown name raises EnvironmentProblem with the closest match."""

    def value(found: re.Match[str]) -> str:
        name = found[1].strip()
        if name not in values:
            near = difflib.get_close_matches(name, values, n=1)
            raise EnvironmentProblem(
                f"unknown template ${{{name}}} in {text!r}", hint=f"did you mean ${{{near[0]}}}?" if near else ""
            )
        return f"[{values[name]}]" if _needs_brackets(values[name], found) else values[name]

    return _PLACE.sub(value, text)


def _needs_brackets(value: str, place: re.Match[str]) -> bool:
    """Return whether the value is an IPv6 address that is used as the host of a URL or before a port (RFC 3986)."""
    text = place.string
    if ":" not in value or not (text.endswith("://", 0, place.start()) or _PORT.match(text, place.end())):
        return False
    try:
        ipaddress.IPv6Address(value)
    except ValueError:
        return False
    return True


def render_check(check: Check, values: Mapping[str, str]) -> Check:
    """Return a copy of a check with all its templates filled in."""
    return each_text(check, lambda text: render(text, values))


def each_text(check: Check, change: Callable[[str], str]) -> Check:
    """Return a copy of a check with ``transform`` applied to each string that may contain a template."""
    match check:
        case HttpCheck():
            return msgspec.structs.replace(
                check,
                url=change(check.url),
                body=None if check.body is None else change(check.body),
                headers={name: change(text) for name, text in check.headers.items()},
                equals=change(check.equals) if isinstance(check.equals, str) else check.equals,
            )
        case TcpCheck():
            return msgspec.structs.replace(
                check,
                address=change(check.address),
                send=None if check.send is None else change(check.send),
                expect=None if check.expect is None else change(check.expect),
                until=None if check.until is None else change(check.until),
            )
        case CommandCheck():
            return CommandCheck(argv=tuple(map(change, check.argv)))
