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
from meshkit_chaos.slo.probe import ReadyCheck

_PLACEHOLDER: Final = re.compile(r"\$\{([^{}]*)\}")
_PORT: Final = re.compile(r":(?:\d|\$\{)")


def render(text: str, values: Mapping[str, str]) -> str:
    """Replace every ``${name}`` with its value. An unknown name raises EnvironmentProblem with the closest match."""

    def substitute(match: re.Match[str]) -> str:
        name = match[1].strip()
        if name not in values:
            near = difflib.get_close_matches(name, values, n=1)
            raise EnvironmentProblem(
                f"unknown template ${{{name}}} in {text!r}", hint=f"did you mean ${{{near[0]}}}?" if near else ""
            )
        return f"[{values[name]}]" if _needs_brackets(values[name], match) else values[name]

    return _PLACEHOLDER.sub(substitute, text)


def _needs_brackets(value: str, placeholder: re.Match[str]) -> bool:
    """Return whether the value is an IPv6 address that is used as the host of a URL or before a port (RFC 3986)."""
    text = placeholder.string
    if ":" not in value or not (text.endswith("://", 0, placeholder.start()) or _PORT.match(text, placeholder.end())):
        return False
    try:
        ipaddress.IPv6Address(value)
    except ValueError:
        return False
    return True


def render_check(check: Check, values: Mapping[str, str]) -> Check:
    """Return a copy of a check with all its templates filled in."""
    return map_check_strings(check, lambda text: render(text, values))


def map_check_strings(check: Check, transform: Callable[[str], str]) -> Check:
    """Return a copy of a check with ``transform`` applied to each string that may contain a template."""
    match check:
        case HttpCheck():
            return msgspec.structs.replace(
                check,
                url=transform(check.url),
                body=None if check.body is None else transform(check.body),
                headers={name: transform(text) for name, text in check.headers.items()},
                equals=transform(check.equals) if isinstance(check.equals, str) else check.equals,
            )
        case TcpCheck():
            return msgspec.structs.replace(
                check,
                address=transform(check.address),
                send=None if check.send is None else transform(check.send),
                expect=None if check.expect is None else transform(check.expect),
                until=None if check.until is None else transform(check.until),
            )
        case CommandCheck():
            return CommandCheck(argv=tuple(map(transform, check.argv)))
        case ReadyCheck():
            return check
