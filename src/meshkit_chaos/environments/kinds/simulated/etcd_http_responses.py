"""The HTTP responses of simulated members, which imitate etcd so that the same YAML files work for both."""

from __future__ import annotations

import json
from functools import lru_cache
from typing import TYPE_CHECKING, Final

import httpx2

if TYPE_CHECKING:
    from meshkit_chaos.environments.kinds.simulated.cluster_model import Mesh, SimulatedMember

PUT_PATH: Final = "/v3/kv/put"


def build_response(mesh: Mesh, member: SimulatedMember, path: str) -> httpx2.Response:
    """Return the HTTP response of a running simulated member for a request path."""
    return cached_response(*_response_parts(mesh, member, path))


@lru_cache(maxsize=1024)
def cached_response(status: int, content_type: str, content: bytes) -> httpx2.Response:
    """Build an HTTP response, cached because members send the same few responses repeatedly."""
    return httpx2.Response(status, headers={"content-type": content_type} if content_type else {}, content=content)


def _response_parts(mesh: Mesh, member: SimulatedMember, path: str) -> tuple[int, str, bytes]:
    """Return the status, content type (possibly empty) and body with which a simulated member serves a path."""
    has_leader = mesh.leader is not None
    match path:
        case "/metrics":
            return 200, "text/plain; version=0.0.4", _render_metrics(mesh, member).encode()
        case "/health":
            return (200 if has_leader else 503), "", json.dumps({"health": "true" if has_leader else "false"}).encode()
        case "/v3/maintenance/status":
            leader = str(mesh.members[mesh.leader].number) if mesh.leader is not None else "0"
            return 200, "", json.dumps({"header": {"member_id": str(member.number)}, "leader": leader}).encode()
        case "/v3/kv/put" if mesh.accepts_writes:
            return 200, "", b"{}"
        case "/v3/kv/put":
            return 503, "", b'{"error":"etcdserver: request timed out"}'
        case _:
            return 404, "", b""


def _render_metrics(mesh: Mesh, member: SimulatedMember) -> str:
    return (
        "# TYPE etcd_server_is_leader gauge\n"
        f"etcd_server_is_leader {int(mesh.is_leader(member.name))}\n"
        "# TYPE etcd_server_has_leader gauge\n"
        f"etcd_server_has_leader {int(mesh.leader is not None)}\n"
        "# TYPE etcd_server_leader_changes_seen_total counter\n"
        f"etcd_server_leader_changes_seen_total {mesh.changes}\n"
    )
