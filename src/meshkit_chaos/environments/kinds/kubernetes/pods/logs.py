"""Collection of each member's log, its log before the last restart, and its events, before the namespace is deleted."""

from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.commands.tools import output_tail
from meshkit_chaos.environments.kinds.kubernetes.actions.context import ActionContext, fail_after
from meshkit_chaos.environments.kinds.kubernetes.client.resources import EVENTS, PODS, KubeObject, dig
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod
from meshkit_chaos.environments.members.logs import LOGS
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.journal.events import LogCollected, ProblemNoted

_MAX_LINES: Final = 10_000
_TIMEOUT: Final = Duration(30 * 10**9)
_TAIL_TIMEOUT: Final = Duration(2 * 10**9)


async def collect_pod_logs(scope: ActionContext, into: Path, redactor: Redactor) -> list[LogCollected | ProblemNoted]:
    """Write each member's redacted logs and events to ``into``. Failures are reported in the result, not raised."""
    collected: list[LogCollected | ProblemNoted] = []

    def save_file(member: str, name: str, data: bytes) -> None:
        if data:
            (into / member).mkdir(parents=True, exist_ok=True)
            size, truncated = (into / member / name).write_bytes(redactor.data(data)), data.count(b"\n") >= _MAX_LINES
            collected.append(LogCollected(member=member, path=f"{LOGS}/{member}/{name}", bytes=size, truncated=truncated))

    try:
        async with fail_after(_TIMEOUT, "the logs were not read"):
            events = await scope.api.items(EVENTS.path(scope.namespace))
            for member, pod in (await scope.pods.fetch_pods()).items():
                path, query = PODS.path(scope.namespace, pod.name), {"container": pod.container, "tailLines": str(_MAX_LINES)}
                save_file(member, "container.log", await scope.api.log(path, query))
                save_file(member, "previous.log", await scope.api.log(path, {**query, "previous": "true"}))
                save_file(
                    member,
                    "events.log",
                    b"".join(_format_event(event) for event in events if dig(event, "involvedObject.name") == pod.name),
                )
    except (EnvironmentProblem, OSError) as error:
        collected.append(ProblemNoted(where="logs", message=str(error)))
    return collected


async def fetch_log_tail(scope: ActionContext, pod: MemberPod, redactor: Redactor, *, previous: bool = False) -> str:
    """Return the redacted end of a member's log for an error hint, or an empty string if it cannot be read."""
    path, query = PODS.path(scope.namespace, pod.name), {"container": pod.container, "tailLines": "200"}
    try:
        async with fail_after(_TAIL_TIMEOUT, "the log was not read"):
            current = b"" if previous else await scope.api.log(path, query)
            output = current or await scope.api.log(path, {**query, "previous": "true"})
    except EnvironmentProblem:
        return ""
    return output_tail(redactor.data(output))


def _format_event(event: KubeObject) -> bytes:
    when = event.get("lastTimestamp") or dig(event, "metadata.creationTimestamp")
    return f"{when} {event.get('type')} {event.get('reason')}: {event.get('message')}\n".encode()
