"""Collection of each member's log, its log before the last restart, and its events, before the namespace is deleted."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.client.resources import EVENTS, PODS, Object, at
from meshkit_chaos.environments.kinds.kubernetes.levers.scope import MeshScope, in_time
from meshkit_chaos.environments.logs import LOGS
from meshkit_chaos.environments.secrets import Redactor
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.journal.events import LogCollected, ProblemNoted
from meshkit_chaos.slo import Duration

_MOST_LINES: Final = 10_000
_WITHIN: Final = Duration(30 * 10**9)


async def collect_pod_logs(scope: MeshScope, into: Path, redactor: Redactor) -> list[LogCollected | ProblemNoted]:
    """Write each member's redacted logs and events to ``into``. Failures are reported in the result, not raised."""
    facts: list[LogCollected | ProblemNoted] = []

    def keep(member: str, name: str, data: bytes) -> None:
        if data:
            (into / member).mkdir(parents=True, exist_ok=True)
            size, cut = (into / member / name).write_bytes(redactor.data(data)), data.count(b"\n") >= _MOST_LINES
            facts.append(LogCollected(member=member, path=f"{LOGS}/{member}/{name}", bytes=size, truncated=cut))

    try:
        async with in_time(_WITHIN, "the logs were not read"):
            events = await scope.api.items(EVENTS.path(scope.namespace))
            for member, pod in (await scope.pods.look()).items():
                path, query = PODS.path(scope.namespace, pod.name), {"container": pod.container, "tailLines": str(_MOST_LINES)}
                keep(member, "container.log", await scope.api.log(path, query))
                keep(member, "previous.log", await scope.api.log(path, {**query, "previous": "true"}))
                keep(member, "events.log", b"".join(_line(one) for one in events if at(one, "involvedObject.name") == pod.name))
    except (EnvironmentProblem, OSError) as error:
        facts.append(ProblemNoted(where="logs", message=str(error)))
    return facts


def _line(event: Object) -> bytes:
    when = event.get("lastTimestamp") or at(event, "metadata.creationTimestamp")
    return f"{when} {event.get('type')} {event.get('reason')}: {event.get('message')}\n".encode()
