"""Ports, a readiness check and the first scenario file for a system that has no pack."""

import re
from collections.abc import Collection
from typing import Final

from meshkit_chaos.authoring.from_compose.draft import ENVIRONMENT_FILE, Draft, format_flow
from meshkit_chaos.authoring.from_compose.layout import HEALTH_URL, container_names, find_port
from meshkit_chaos.authoring.from_compose.services import Service
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.scenario.input_files import SCENARIOS, parse_scenarios
from meshkit_chaos.scenario.lint.queries import only_checks_open_ports

_HEADER: Final = """\
# First scenarios for your {system}. They only check that members {checked}.
# Next, add an indicator for what your users need, such as a successful write.
#   meshkit-chaos run --tag smoke
version: 1
environment: {environment}

defaults:
  steady_state: {{for: 3s, within: {steady_s}s, indicators: [{steady}]}}
  rollback: {{within: {rollback_s}s}}

indicators:
  all-up:
    probe:
      {check}
      every: 250ms
      timeout: 1s
      need: all
    description: all members {respond}
"""
_READY_INDICATOR: Final = """\
  all-ready:
    probe: {{ready: {ready}, need: all}}
    description: all members pass their own health checks
"""
_OTHERS_INDICATOR: Final = """\
  others-{state}:
    promql: count(probe_success{{probe="all-{state}"}}) - sum(probe_success{{probe="all-{state}"}})
    good: "<= 1"
    description: all members but one are {state}
"""
_SCENARIO: Final = """
  - id: {group}-{outcome}
    title: When one {group} container is {outcome}, {promise}
{tags}\
    steps:
      - {{fault: {fault}, target: {{names: {names}, count: 1}}, hold: 10s}}
"""


def add_scenario_file(
    draft: Draft,
    *,
    system: str,
    check: str,
    path: str,
    answering: Collection[str],
    recover_s: int,
    ready_s: int,
    ready_lag_s: int = 0,
) -> None:
    """Add scenarios that probe each member with ``check``, which is YAML. ``path`` is empty unless the check uses HTTP.

    ``ready_s`` is the time within which the platform must report a member as ready again, or 0 to ignore that status.
    ``ready_lag_s`` is how long a health check can fail before that status changes. ``answering`` are the members whose health
    check is known to read an answer. Any other status can fail a scenario, but cannot open the release gate.
    """
    respond = f"respond at {path}" if path else "accept connections"
    checked = f"{respond} and pass their health checks" if ready_s else respond
    draft.notes.append(f"the scenarios only check that members {checked}; add a probe for a real request to {SCENARIOS}")
    limits = {"up": recover_s, "ready": ready_s} if ready_s else {"up": recover_s}
    text = _HEADER.format(
        system=system,
        checked=checked,
        environment=ENVIRONMENT_FILE,
        steady_s=max(60, ready_s),
        steady=", ".join(f"all-{state}" for state in limits),
        rollback_s=max(limits.values()) + 60,
        check=check,
        respond=respond,
    )
    is_verified = all(member.name in answering for member in draft.layout.members)
    text += _READY_INDICATOR.format(ready="true" if path or is_verified else "unverified") if ready_s else ""
    promise = "it is " + " and ".join(f"{state} within {limit}s" for state, limit in limits.items())
    objectives = [f"{{recover: all-up, within: {recover_s}s}}"]
    if ready_s:  # a short pause may end before the platform notices it
        onset = f", onset_within: {ready_s + ready_lag_s}s" if ready_lag_s else ""
        objectives.append(f"{{recover: all-ready, within: {ready_s}s{onset}, disturbance: optional}}")
    requirements = _format_list("objectives", objectives)
    if len(container_names(draft.layout.members)) > 1:
        text += "".join(_OTHERS_INDICATOR.format(state=state) for state in limits)
        promise = f"all members but one stay up, and {promise}"
        requirements += _format_list("invariants", [f"{{always: others-{state}, tolerate: 5s}}" for state in limits])
    # The kernel accepts connections for a frozen process, so only a request can observe a pause.
    faults = {"kill": "killed", "pause": "frozen"} if path else {"kill": "killed"}
    draft.files[SCENARIOS] = f"{text}\nscenarios:{_format_scenarios(draft, faults, promise, requirements)}"


def _format_list(key: str, items: list[str]) -> str:
    return f"    {key}:\n" + "".join(f"      - {item}\n" for item in items)


def _format_scenarios(draft: Draft, faults: dict[str, str], promise: str, requirements: str) -> str:
    """Return one scenario for each fault and each group of members whose names differ only in a number."""
    groups: dict[str, list[str]] = {}
    for member in draft.layout.members:
        groups.setdefault(member.name[:50].rstrip("-0123456789") or "member", []).extend(member.member_names)
    text = ""
    for group, names in groups.items():
        for fault, outcome in faults.items():
            tags = "" if text else "    tags: [smoke]\n"
            text += _SCENARIO.format(
                group=group, outcome=outcome, promise=promise, tags=tags, fault=fault, names=format_flow(names)
            )
            text += requirements
    return text


_CLIENTS: Final = (
    r"(curl|wget) (?!.*telnet://).*(https?://|localhost|127\.0\.0\.1)",
    r"(redis|valkey|keydb)-cli .*(?i:ping|info)",
    r"(mysqladmin|mariadb-admin) .*(ping|status)",
    r"(grpc[_-]health[_-]probe|grpcurl|pg_isready|psql|mysql|mariadb|mongosh|mongo|cqlsh|etcdctl)( |$)",
    r"(rabbitmq-diagnostics|kafka-(topics|broker-api-versions)(\.sh)?) ",
    r"(echo|printf) [^|]*\| *(nc|ncat|netcat) (?!.*-\w*[vz])[^|]*\| *grep ",
)
"""The commands that are known to fail unless a server answers."""
_WRAPPERS: Final = r"""(\S*sh( -\w+)+ ["']?|exec |timeout \S+ |\w+=\S* )*"""
_CLIENT_CALL: Final = re.compile(rf"{_WRAPPERS}(\S*/)?({'|'.join(_CLIENTS)})")
_FAILURE_EXIT: Final = re.compile(r"""\|\| *(exit [1-9]\d*|false)[\s;"']*$""")
_IGNORED_STATUS: Final = re.compile(r"[;\n]|\|(?! *(grep|jq|nc|ncat|netcat) )")
_CONNECT_LINE: Final = re.compile(r"^( +)tcp: ", re.MULTILINE)
_COMPLETION: Final = "add `send` and `expect`, or use `http: {url: …}`"


def reads_an_answer(health_check: str) -> bool:
    """Return whether a health check is known to fail without an answer. Any other command may only test a port or a file."""
    command = _FAILURE_EXIT.sub("", health_check).strip()
    return not _IGNORED_STATUS.search(command) and any(_CLIENT_CALL.match(part.strip()) for part in command.split("&&"))


def mark_incomplete_probes(draft: Draft) -> None:
    """Name the lines that the user must complete, if a scenario only connects. Call this when the file is finished."""
    file = parse_scenarios(draft.files[SCENARIOS].encode(), path=SCENARIOS).value
    if not (incomplete := [scenario.id for scenario in (file.scenarios if file else ()) if only_checks_open_ports(scenario)]):
        return
    comment = rf"\1# Complete this check, which only connects: {_COMPLETION}.\n\g<0>"
    draft.files[SCENARIOS] = text = _CONNECT_LINE.sub(comment, draft.files[SCENARIOS])
    lines = enumerate(text.split("\n"), 2)  # the comment that names the schema becomes the first line
    places = (f"{SCENARIOS}:{number}" for number, line in lines if _CONNECT_LINE.match(line))
    draft.notes.append(
        f"complete {format_list(places)}: {_COMPLETION}; a check that only connects cannot open the release gate for "
        f"{format_list(incomplete)}"
    )
    if "ready: unverified" in text:
        draft.notes.append(
            "if every member has a health check that reads an answer, change `ready: unverified` to `true` instead"
        )


_ADDRESS: Final = "${member.host}:${member.port.main}"
_REQUEST_OPTIONS: Final = re.compile(r" (-[a-zA-Z]*[uHXd]|--(user|header|http-user|request|data|post))")
_RECOVER_S: Final = 30
_MAX_HEALTH_DELAY_S: Final = 300


def add_starter_scenarios(draft: Draft) -> None:
    """Add the members' ports, their readiness check and a scenario file."""
    members = draft.layout.members
    draft.ports = {member.name: {"main": find_port(member)} for member in members}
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
        answering=[member.name for member in members if reads_an_answer(member.health_check)],
        recover_s=_RECOVER_S,
        ready_s=0 if delay_s is None else _RECOVER_S + delay_s,
    )


def _health_path(service: Service) -> str:
    """Return the path that a service's health check requests, or "" unless that is a plain GET request."""
    found = HEALTH_URL.search(service.health_check)
    return found[2] or "/" if found and not _REQUEST_OPTIONS.search(service.health_check) else ""
