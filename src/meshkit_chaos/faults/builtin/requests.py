"""Faults on the connections and requests to a member or dependency. Its proxy injects them, so they need no privileges."""

import zlib
from collections.abc import Callable
from typing import Final

lazy import re2

from meshkit_chaos.faults.builders import make_condition_inject, make_condition_revert
from meshkit_chaos.faults.conditions import REQUEST_ACTIONS, Figure, ProxyAction, ProxyFault, Reading
from meshkit_chaos.faults.kind import Aim, Effect, Fault, States
from meshkit_chaos.faults.parameters import Parameter, headers_in
from meshkit_chaos.slo import Duration

_GRPC_STATUSES: Final = (
    *("cancelled", "unknown", "invalid-argument", "deadline-exceeded", "not-found", "already-exists", "permission-denied"),
    *("resource-exhausted", "failed-precondition", "aborted", "out-of-range", "unimplemented", "internal", "unavailable"),
    *("data-loss", "unauthenticated"),
)
"""The error statuses of gRPC, in the order of their codes from 1."""
_DELAY: Final = Parameter(
    name="delay", type="duration", minimum=0.001, maximum=3600, doc="How much later the response arrives."
)
_STATUS: Final = Parameter(name="status", type="status", default=503.0, doc="The status of the response to an HTTP request.")
_GRPC_STATUS: Final = Parameter(
    name="grpc_status", type="choice", choices=_GRPC_STATUSES, default="unavailable", doc="The status of a gRPC call."
)
_RESPONSE: Final = (
    Parameter(
        name="response_headers",
        type="headers",
        optional=True,
        doc="Headers of the response, one on each line, such as `Retry-After: 2`. A gRPC call gets them as trailing metadata.",
    ),
    Parameter(
        name="response_body",
        type="text",
        optional=True,
        doc="The body of the response, or the status message of a gRPC call.",
    ),
)
_MAX_RESPONSE_BYTES: Final = 16_384
"""The size of an HTTP/2 frame that every caller accepts."""
_FRAMING_HEADERS: Final = ("connection", "content-length", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade")
_SELECTION: Final = (
    Parameter(
        name="share",
        type="ratio",
        default="100%",
        minimum=0.0001,
        maximum=1,
        doc="The share of the matching requests that is affected. They are chosen at random.",
    ),
    Parameter(
        name="method",
        type="choice",
        choices=("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"),
        optional=True,
        doc="Match only requests with this method.",
    ),
    Parameter(
        name="path",
        type="pattern",
        optional=True,
        doc="Match only requests whose path and query contain this regular expression (RE2), such as `^/orders`. The path of "
        "a gRPC call is `/PACKAGE.SERVICE/METHOD`.",
    ),
    Parameter(
        name="header",
        type="pattern",
        optional=True,
        doc="Match only requests with a header line that contains this regular expression (RE2), ignoring case, such as "
        "`^x-tenant: blue$`.",
    ),
)


def _build_rule(action: ProxyAction, aim: Aim) -> ProxyFault:
    given = aim.parameters
    return ProxyFault(
        action=action,
        delay=aim.duration("delay") if "delay" in given else Duration(0),
        status=aim.integer("status") if action == "error" else 0,
        grpc_status=_GRPC_STATUSES.index(aim.text("grpc_status")) + 1 if action == "error" else 0,
        share=aim.ratio("share").value if "share" in given else 1.0,
        method=str(given.get("method", "")),
        path=str(given.get("path", "")),
        header=str(given.get("header", "")),
        seed=zlib.crc32(f"{aim.seed}/{aim.node}".encode()),
        response_headers=headers_in(str(given.get("response_headers", ""))),
        response_body=str(given.get("response_body", "")),
    )


def _check_request_fault(aim: Aim) -> None:
    _check_patterns(aim)
    for name in (parameter.name for parameter in _RESPONSE if parameter.name in aim.parameters):
        if (size := len(aim.text(name).encode())) > _MAX_RESPONSE_BYTES:
            raise ValueError(f"{name} has {size:,} bytes; expected at most {_MAX_RESPONSE_BYTES:,}")
    for name, _ in headers_in(str(aim.parameters.get("response_headers", ""))):
        if name.lower() in _FRAMING_HEADERS:
            raise ValueError(f"response_headers: remove {name}, because the proxy manages the connection and the body's length")


def _check_patterns(aim: Aim) -> None:
    """Raise ValueError for a pattern that RE2 rejects. The proxy uses RE2, so that no request can make matching slow."""
    options = re2.Options()
    options.log_errors = False
    for name in aim.parameters.keys() & {"path", "header"}:
        try:
            re2.compile(aim.text(name), options)
        except re2.error:
            raise ValueError(
                f"{name}: {aim.text(name)!r} is not valid in RE2, which has no lookaround or backreferences"
            ) from None


def _with_reading(check: Callable[[Aim, str, Reading], str | None]) -> Effect:
    """Return an effect that checks the proxy's counters, which work whether or not its service is up."""

    def effect(aim: Aim, member: str, before: States, after: States) -> str | None:
        del before
        reading = after[member].conditions.get(aim.node)
        return "the fault is not active in the proxy" if reading is None else check(aim, member, reading)

    return effect


def _check_all_traffic_passes(aim: Aim, member: str, reading: Reading) -> str | None:
    del aim, member
    return reading.unmeasured or None


def _check_traffic_was_met(aim: Aim, member: str, reading: Reading) -> str | None:
    if reading.measured[Figure.REQUESTS_AFFECTED]:
        return None
    if reading.measured.get(Figure.REQUESTS_HELD):
        return (
            f"no caller had waited out the delay of {aim.text('delay')}, or given up, when the fault was reverted; make `hold` "
            "longer than `delay`"
        )
    if seen := reading.measured[Figure.REQUESTS_SEEN]:
        given = " and ".join(f"`{parameter.name}`" for parameter in _SELECTION if parameter.name in aim.parameters)
        return f"the fault affected none of the {seen:g} requests that reached the proxy; check {given or 'the service'}"
    return (
        "no request reached the proxy during the fault; check that the callers get requests (a load runs only if an objective "
        f"or indicator of the scenario names it), and that they use ${{proxy.{member}.host}} and ${{proxy.{member}.port}}"
    )


def _proxy_fault(kind: str, action: ProxyAction, summary: str, *parameters: Parameter, example: str = "") -> Fault:
    on_requests = action in REQUEST_ACTIONS
    return Fault(
        kind=kind,
        summary=summary,
        inject=make_condition_inject(lambda aim: _build_rule(action, aim)),
        revert=make_condition_revert("proxy-fault"),
        pulls=("proxy-fault",),
        undone_by=("lift",),
        effect=_with_reading(_check_all_traffic_passes),
        effect_doc="the fault is active in the proxy, and no caller bypasses the proxy",
        toll=_with_reading(_check_traffic_was_met),
        toll_doc="at least one caller waited out the delay, or gave up"
        if _DELAY in parameters
        else f"the proxy applied the fault to at least one {'request' if on_requests else 'connection'}",
        example=f"- fault: {kind}\n  target: {{count: 1}}\n{example and f'  with: {example}{chr(10)}'}  hold: 10s",
        parameters=(*parameters, *(_SELECTION if on_requests else ())),
        check=_check_request_fault if on_requests else None,
        silences=False,
    )


REQUEST_FAULTS: Final = (
    _proxy_fault(
        "connection-delay",
        "delay",
        "Delay everything that the target sends to its callers, in any TCP protocol.",
        _DELAY,
        example="{delay: 500ms}",
    ),
    _proxy_fault("connection-reset", "reset", "Reset every connection to the target as soon as it carries data."),
    _proxy_fault("connection-refused", "refuse", "Close the target's port, and reset its open connections."),
    _proxy_fault(
        "connection-hang", "hang", "Accept connections to the target, but hold back all its answers until the revert."
    ),
    _proxy_fault(
        "request-delay",
        "delay-response",
        "Delay the target's responses to HTTP requests and gRPC calls.",
        _DELAY,
        example="{delay: 2s, share: 10%}",
    ),
    _proxy_fault(
        "request-error",
        "error",
        "Answer HTTP requests and gRPC calls with an error status, without passing them on to the target.",
        _STATUS,
        _GRPC_STATUS,
        *_RESPONSE,
        example="{status: 503, share: 20%}",
    ),
    _proxy_fault(
        "response-cut",
        "cut",
        "Break off the target's responses to HTTP requests and gRPC calls, after it has processed the requests.",
        example="{share: 10%}",
    ),
)
