"""Ports, a readiness check and first scenarios for a system that has no pack."""

from __future__ import annotations

import re
from typing import Final

from meshkit_chaos.authoring.from_compose.draft import Draft, format_flow
from meshkit_chaos.authoring.from_compose.known_servers import server_ports
from meshkit_chaos.authoring.from_compose.services import Service
from meshkit_chaos.authoring.from_compose.starter_file import add_scenario_file
from meshkit_chaos.errors import UsageError

_ADDRESS: Final = "${member.host}:${member.port.main}"
_LOOPBACK: Final = r"(?:localhost|127\.0\.0\.1|0\.0\.0\.0)"
_HEALTH_URL: Final = re.compile(rf"""(?:curl|wget)\b.*?[\s"'](?:http://)?{_LOOPBACK}(?::(\d+))?(/[\w./-]*)?(?![^\s"';|])""")
"""Matches no URL with a user or a query, because either may contain a password."""
_REQUEST_OPTIONS: Final = re.compile(r" (-[a-zA-Z]*[uHXd]|--(user|header|http-user|request|data|post))")
_HEALTH_PORT: Final = re.compile(rf"{_LOOPBACK}[: /](\d+)")
_PORT_SETTINGS: Final = r"port|listen|listen-addr(?:ess)?|(?:HTTP_|SERVER_)?PORT|(?!\w*ADVERTISED)\w*LISTEN(?:ERS|_ADDR|_PORT)?"
_RECOVER_S: Final = 30
_MAX_HEALTH_DELAY_S: Final = 300


def add_starter_scenarios(draft: Draft) -> None:
    """Add the members' ports, their readiness check and a scenario file. Raises UsageError if a member has no known port."""
    members = draft.layout.members
    draft.ports = {member.name: {"main": _guess_port(member)} for member in members}
    paths = {_health_path(member) for member in members}
    path = paths.pop() if len(paths) == 1 else ""
    kind, request = ("http", {"url": f"http://{_ADDRESS}{path}"}) if path else ("tcp", {"address": _ADDRESS})
    if all(member.health_check for member in members):
        draft.notes.append("a member is ready when its Compose health check passes")
    else:
        draft.keys["ready"] = {kind: request, "within": "60s"}
        draft.notes.append("a member is ready when it accepts connections, because not every member has a health check")
    delay_s = max((member.health_delay_s for member in members if member.health_check), default=None)
    if delay_s is not None and delay_s > _MAX_HEALTH_DELAY_S:
        draft.notes.append(
            f"a scenario can pass while a member is unhealthy, because Docker may take {delay_s}s to report that"
        )
        delay_s = None
    add_scenario_file(
        draft,
        system="Compose project",
        check=f"{kind}: {format_flow(request)}",
        path=path,
        recover_s=_RECOVER_S,
        ready_s=0 if delay_s is None else _RECOVER_S + delay_s,
    )


def _health_path(service: Service) -> str:
    """Return the path that a service's health check requests, or "" unless that is a plain GET request."""
    found = _HEALTH_URL.search(service.health_check)
    return found[2] or "/" if found and not _REQUEST_OPTIONS.search(service.health_check) else ""


def find_port(service: Service) -> int:
    """Return the port that a service most likely listens on, or 0."""
    if found := _HEALTH_URL.search(service.health_check) or _HEALTH_PORT.search(service.health_check):
        return int(found[1] or 80)
    return next(iter((*server_ports(service).values(), *service.ports)), 0) or service.port_setting(_PORT_SETTINGS)


def _guess_port(service: Service) -> int:
    if port := find_port(service):
        return port
    raise UsageError(
        f"the Compose file shows no port of the service {service.name}, so the scenarios could not probe it",
        hint="add `expose: [PORT]` to the service, or choose other members with --member SERVICE",
    )
