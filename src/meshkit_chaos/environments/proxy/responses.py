"""The error response with which a proxy answers a request in place of its service."""

from typing import Final
from urllib.parse import quote

from meshkit_chaos.environments.proxy.active_faults import Headers
from meshkit_chaos.faults.conditions import ProxyFault

_MESSAGE: Final = b"injected by meshkit-chaos"


def error_response(rule: ProxyFault, request_headers: Headers) -> tuple[int, Headers, bytes]:
    """Return the status, the headers and the body of the response. A gRPC call gets a "Trailers-Only" response."""
    headers = [(name.lower().encode(), value.encode()) for name, value in rule.response_headers]
    body = rule.response_body.encode()
    for name, value in request_headers:
        if name.lower() == b"content-type" and value.startswith(b"application/grpc"):
            message = quote(body, safe=" ").encode() or _MESSAGE
            own = {b"content-type": value, b"grpc-status": b"%d" % rule.grpc_status, b"grpc-message": message}
            return 200, [*own.items(), *(header for header in headers if header[0] not in own)], b""
    return rule.status, [*headers, (b"meshkit-chaos-fault", _MESSAGE), (b"content-length", b"%d" % len(body))], body
