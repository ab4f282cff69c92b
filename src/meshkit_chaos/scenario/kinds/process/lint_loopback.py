"""A lint rule for loopback addresses in an isolated network, where each member's loopback reaches only itself."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from meshkit_chaos.scenario.environment import ClientDescription, Described, EnvironmentDescription
from meshkit_chaos.scenario.findings import At

_LOOPBACK: Final = re.compile(r"(?:127\.0\.0\.1|localhost|\[::1\]):(\d+)\b")
_PORT: Final = re.compile(r":(\d{2,5})\b")


def lint_loopback(description: EnvironmentDescription, at: At) -> None:
    """Warn about the first program that connects to its own loopback on a port that only another program serves."""
    everyone = description.everyone
    at_home = {one.name: set(_LOOPBACK.findall(_text(one))) for one in everyone}
    served = {one.name: set(_PORT.findall(_LOOPBACK.sub("", _text(one)))) for one in everyone}
    for one in everyone:
        for port in sorted(at_home[one.name] - served[one.name]):
            other = next((name for name, ports in served.items() if port in ports), "")
            if other:
                message = (
                    f"{one.name} connects to port {port} on its own loopback, but in an isolated network that port belongs "
                    f"to {other}"
                )
                return at.say("MC137", message, hint=f"write {other}:{port}", severity="warning", of_key=True)
    return None


def _text(one: Described) -> str:
    """Return a program's arguments, environment values and file contents as one string."""
    return "\n".join(_texts(one))


def _texts(one: Described) -> Iterator[str]:
    """Yield a program's arguments, environment values and file contents."""
    yield from one.command
    yield from one.env.values()
    if not isinstance(one, ClientDescription):
        yield from one.files.values()
