"""Collection of each container's output, events and ``inspect`` data for the record, size-limited and redacted."""

from __future__ import annotations

import asyncio
import json
from datetime import datetime
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.compose.containers import Container, ProjectContainers
from meshkit_chaos.environments.kinds.compose.engine_client import DockerEngine, strip_frame_headers
from meshkit_chaos.environments.member_log_collection import LOGS
from meshkit_chaos.environments.output_tail import output_tail
from meshkit_chaos.environments.process_lookup_by_marker import log_name
from meshkit_chaos.environments.secret_resolution_and_redaction import Redactor
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.run_journal.events import LogCollected, ProblemNoted

_MAX_LINES: Final = 20_000
_MAX_BYTES: Final = 5 * 1024 * 1024
_TIMEOUT_S: Final = 3
_EVENTS: Final = ("create", "start", "kill", "die", "oom", "stop", "restart", "pause", "unpause", "update", "health_status")


async def _fetch_output(engine: DockerEngine, container: Container, lines: int) -> bytes:
    """Return the last ``lines`` lines of a container's stdout and stderr."""
    response = await engine.request("GET", f"{container.path}/logs", stdout=1, stderr=1, tail=lines)
    return response.content if container.facts["Config"].get("Tty") else strip_frame_headers(response.content)


async def fetch_log_tail(engine: DockerEngine, container: Container, redactor: Redactor) -> str:
    """Return the redacted end of a container's log for an error hint, or "" if it cannot be read."""
    try:
        return output_tail(redactor.data(await _fetch_output(engine, container, 20)))
    except EnvironmentProblem:
        return ""


async def collect_container_logs(
    containers: ProjectContainers, into: Path, redactor: Redactor
) -> list[LogCollected | ProblemNoted]:
    """Write each container's log, events and ``inspect`` data to ``into/NAME/``, and return journal events.

    Failures and timeouts are reported in the result, not raised, because a teardown is waiting.
    """
    engine = containers.engine
    events: list[LogCollected | ProblemNoted] = []

    def save_file(name: str, file: str, data: bytes) -> None:
        kept = redactor.data(data)[-_MAX_BYTES:]
        (into / name).mkdir(parents=True, exist_ok=True)
        (into / name / file).write_bytes(kept)
        truncated = len(kept) == _MAX_BYTES or kept.count(b"\n") >= _MAX_LINES
        events.append(LogCollected(member=name, path=f"{LOGS}/{name}/{file}", bytes=len(kept), truncated=truncated))

    async def collect(name: str, container: Container, now: str) -> None:
        """Save one container's ``inspect`` data, its Docker events up to ``now``, and its log."""
        if container.exit_status and name not in containers.members:  # nothing else monitors it
            events.append(ProblemNoted(where=f"service {name}", message=f"it exited with code {container.exit_status}"))
        filters = json.dumps({"container": [container.id], "event": _EVENTS})
        try:
            save_file(name, "inspect.json", _redacted_inspect_json(container))
            save_file(
                name, "events.jsonl", (await engine.request("GET", "/events", since=1, until=now, filters=filters)).content
            )
            if container.facts["HostConfig"]["LogConfig"]["Type"] != "none":
                save_file(name, log_name(name), await _fetch_output(engine, container, _MAX_LINES))
        except (EnvironmentProblem, OSError) as error:
            events.append(ProblemNoted(where=f"logs of {name}", message=str(error)))

    try:
        async with asyncio.timeout(_TIMEOUT_S):
            now = await _fetch_engine_time(engine)
            await asyncio.gather(*(collect(name, container, now) for name, container in (await containers.all()).items()))
    except (EnvironmentProblem, TimeoutError) as error:
        events.append(ProblemNoted(where="logs", message=str(error) or f"not all logs could be read within {_TIMEOUT_S} s"))
    return events


async def _fetch_engine_time(engine: DockerEngine) -> str:
    """Return the Docker Engine's current time as a Unix timestamp.

    The local clock is not used, because a query for Docker events up to a future time would block.
    """
    return f"{datetime.fromisoformat((await engine.get('/info'))['SystemTime']).timestamp():.6f}"


def _redacted_inspect_json(container: Container) -> bytes:
    """Return a container's ``inspect`` data as JSON, without arguments or the values of environment variables.

    Compose files keep passwords there, which the environment file does not declare as secrets.
    """
    config = {key: value for key, value in container.facts["Config"].items() if key not in {"Cmd", "Entrypoint", "Healthcheck"}}
    config["Env"] = [entry.partition("=")[0] for entry in config["Env"] or ()]
    facts = {key: value for key, value in container.facts.items() if key != "Args"}
    return json.dumps(facts | {"Config": config}, indent=2).encode()
