"""Ports, a readiness check and first scenarios for a system that has no pack."""

from __future__ import annotations

import re
from typing import Final

from meshkit_chaos.authoring.from_compose.draft import ENVIRONMENT_FILE, Draft, format_flow
from meshkit_chaos.authoring.from_compose.known_servers import server_ports
from meshkit_chaos.authoring.from_compose.service_layout import container_names
from meshkit_chaos.authoring.from_compose.services import Service
from meshkit_chaos.errors import UsageError
from meshkit_chaos.input_files import SCENARIOS

_ADDRESS: Final = "${member.host}:${member.port.main}"
_LOOPBACK: Final = r"(?:localhost|127\.0\.0\.1|0\.0\.0\.0)"
_HEALTH_URL: Final = re.compile(rf"""(?:curl|wget)\b.*?[\s"'](?:http://)?{_LOOPBACK}(?::(\d+))?(/[\w./-]*)?(?![^\s"';|])""")
"""Matches no URL with a user or a query, because either may contain a password."""
_REQUEST_OPTIONS: Final = re.compile(r" (-[a-zA-Z]*[uHXd]|--(user|header|http-user|request|data|post))")
_PIPE: Final = re.compile(r"(?<!\|)\|(?!\|)")
_GREP: Final = re.compile(r"""\s*grep(?: -[qsF]+)* (?:'([\w": =-]+)'|"([\w: =-]+)"|(\w+))\s*(?:\|\| *exit 1)?\s*""")
"""Matches a search for literal text."""
_USUAL_HEADERS: Final = (
    "HTTP/1.1 200 OK Service Unavailable Server Date Content-Type text/plain application/json Content-Length Connection close "
    "keep-alive Set-Cookie Access-Control-Allow-Credentials true Upgrade x-envoy-upstream"
)
"""A TCP check also searches the response's headers, so it cannot expect text that often occurs there."""
_HEALTH_PORT: Final = re.compile(rf"{_LOOPBACK}[: /](\d+)")
_PORT_SETTINGS: Final = r"port|listen|listen-addr(?:ess)?|(?:HTTP_|SERVER_)?PORT|(?!\w*ADVERTISED)\w*LISTEN(?:ERS|_ADDR|_PORT)?"
_HEADER: Final = """\
# First scenarios for your {system}. They only check that members {respond}.
# Next, add an indicator for what your users need, such as a successful write.
#   meshkit-chaos run --tag smoke
version: 1
environment: {environment}

defaults:
  steady_state: {{for: 2s, within: 60s, indicators: [all-up]}}
  rollback: {{within: {rollback_s}s, verify: [all-up]}}

indicators:
  all-up:
    probe:
      {check}
      every: 250ms
      timeout: 1s
      need: all
    description: all members {respond}
"""
_OTHERS_INDICATOR: Final = """\
  others-up:
    promql: count(probe_success{{probe="all-up"}}) - sum(probe_success{{probe="all-up"}})
    good: "<= 1"
    description: all members but one {respond}
"""
_SCENARIO: Final = """
  - id: {group}-{outcome}
    title: When one {group} container is {outcome}, {others}it recovers within {recover_s} seconds
{tags}\
    steps:
      - {{fault: {fault}, target: {{names: {names}, count: 1}}, hold: 10s}}
    objectives:
      - {{recover: all-up, within: {recover_s}s}}
"""
_OTHERS_OBJECTIVE: Final = "      - {stay: others-up, during: hold, tolerate: 5s}\n"


def add_starter_scenarios(draft: Draft) -> None:
    """Add the members' ports, their readiness check and a scenario file. Raises UsageError if a member has no known port."""
    members = draft.layout.members
    draft.ports = {one.name: {"main": _guess_port(one)} for one in members}
    paths = {_health_path(one) for one in members}
    path = paths.pop() if len(paths) == 1 else ""
    kind, request = ("http", {"url": f"http://{_ADDRESS}{path}"}) if path else ("tcp", {"address": _ADDRESS})
    if path and (expected := _expected_text(members)):
        send = f"GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n"
        kind, request = "tcp", {"address": _ADDRESS, "send": send, "expect": expected}
        draft.notes.append(f"as in the health check, a response must contain {expected!r}")
    elif names := ", ".join(one.name for one in members if _PIPE.search(one.health_check)):
        draft.notes.append(
            f"the health check of {names} examines the response, but the probe all-up does not, so a scenario can pass while "
            "a member is unhealthy; add `path` and `equals` to an `http` check, or `send` and `expect` to a `tcp` check"
        )
    if all(one.health_check for one in members):
        draft.notes.append("a member is ready when its Compose health check passes")
    else:
        draft.keys["ready"] = {kind: request, "within": "60s"}
        draft.notes.append("a member is ready when it accepts connections, because not every member has a health check")
    add_scenario_file(draft, system="Compose project", check=f"{kind}: {format_flow(request)}", path=path, recover_s=30)


def add_scenario_file(draft: Draft, *, system: str, check: str, path: str, recover_s: int) -> None:
    """Add scenarios that probe each member with ``check``, which is YAML. ``path`` is empty unless the check uses HTTP."""
    members, respond = draft.layout.members, f"respond at {path}" if path else "accept connections"
    draft.notes.append(f"the scenarios only check that members {respond}; add a probe for a real request to {SCENARIOS}")
    text = _HEADER.format(respond=respond, environment=ENVIRONMENT_FILE, check=check, system=system, rollback_s=recover_s + 60)
    has_others = len(container_names(members)) > 1
    text += _OTHERS_INDICATOR.format(respond=respond) if has_others else ""
    # The kernel accepts connections for a frozen process, so only a request can observe a pause.
    faults = {"kill": "killed", "pause": "frozen"} if path else {"kill": "killed"}
    draft.files[SCENARIOS] = (
        f"{text}\nscenarios:{_format_scenarios(members, faults, has_others=has_others, recover_s=recover_s)}"
    )


def _format_scenarios(members: list[Service], faults: dict[str, str], *, has_others: bool, recover_s: int) -> str:
    """Return one scenario for each fault and each group of members whose names differ only in a number."""
    groups: dict[str, list[str]] = {}
    for member in members:
        groups.setdefault(member.name[:50].rstrip("-0123456789") or "member", []).extend(member.member_names)
    text, others = "", "the other members stay up, and " if has_others else ""
    for group, names in groups.items():
        for fault, outcome in faults.items():
            tags = "" if text else "    tags: [smoke]\n"
            text += _SCENARIO.format(
                group=group,
                outcome=outcome,
                others=others,
                tags=tags,
                fault=fault,
                names=format_flow(names),
                recover_s=recover_s,
            )
            text += _OTHERS_OBJECTIVE if has_others else ""
    return text


def _health_path(service: Service) -> str:
    """Return the path that a service's health check requests, or "" unless that is a plain GET request."""
    found = _HEALTH_URL.search(service.health_check)
    return found[2] or "/" if found and not _REQUEST_OPTIONS.search(service.health_check) else ""


def _expected_text(members: list[Service]) -> str:
    """Return the text that all health checks search their response for with ``grep``, or "" if a probe cannot do the same."""
    searches = (_GREP.fullmatch(_PIPE.split(one.health_check, maxsplit=1)[-1]) for one in members)
    texts = {"".join(found.groups("")) if found else "" for found in searches}
    text = texts.pop() if len(texts) == 1 else ""
    return "" if text in _USUAL_HEADERS or text.isdigit() else text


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
