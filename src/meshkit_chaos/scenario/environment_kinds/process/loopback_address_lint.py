"""A lint rule for loopback addresses in an isolated network, where each member's loopback reaches only itself."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from meshkit_chaos.scenario.environment_file_model import ClientDescription, EnvironmentDescription, ProgramDescription
from meshkit_chaos.yaml_loading.problem_collector import Location

_LOOPBACK: Final = re.compile(r"(?:127\.0\.0\.1|localhost|\[::1\]):(\d+)\b")
_PORT: Final = re.compile(r":(\d{2,5})\b")


def lint_loopback(description: EnvironmentDescription, at: Location) -> None:
    """Warn about the first program that connects to its own loopback on a port that only another program serves."""
    programs = description.all_programs
    loopback_ports = {program.name: set(_LOOPBACK.findall(_configuration_text(program))) for program in programs}
    served = {program.name: set(_PORT.findall(_LOOPBACK.sub("", _configuration_text(program)))) for program in programs}
    for program in programs:
        for port in sorted(loopback_ports[program.name] - served[program.name]):
            other = next((name for name, ports in served.items() if port in ports), "")
            if other:
                message = (
                    f"{program.name} connects to port {port} on its own loopback, but in an isolated network that port belongs "
                    f"to {other}"
                )
                return at.report("MC137", message, hint=f"write {other}:{port}", severity="warning", of_key=True)
    return None


def _configuration_text(program: ProgramDescription) -> str:
    """Return a program's arguments, environment values and file contents as one string."""
    return "\n".join(_configuration_strings(program))


def _configuration_strings(program: ProgramDescription) -> Iterator[str]:
    """Yield a program's arguments, environment values and file contents."""
    yield from program.command
    yield from program.env.values()
    if not isinstance(program, ClientDescription):
        yield from program.files.values()
