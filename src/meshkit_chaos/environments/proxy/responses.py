"""The error response with which a proxy answers a request in place of its service."""

from typing import Final

from meshkit_chaos.environments.proxy.active_faults import Headers
from meshkit_chaos.faults.conditions import ProxyFault

_MESSAGE: Final = b"injected by meshkit-chaos"


def error_response(rule: ProxyFault, request_headers: Headers) -> tuple[int, Headers]:
    """Return the status and the headers of the response, which has no body. A gRPC call gets a "Trailers-Only" response."""
    for name, value in request_headers:
        if name.lower() == b"content-type" and value.startswith(b"application/grpc"):
            return 200, [(b"content-type", value), (b"grpc-status", b"%d" % rule.grpc_status), (b"grpc-message", _MESSAGE)]
    return rule.status, [(b"meshkit-chaos-fault", _MESSAGE)]
