"""Collection of each container's output, events and ``inspect`` data for the record, size-limited and redacted."""

import asyncio
import contextlib
import json
from datetime import datetime
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.commands.processes import log_name
from meshkit_chaos.environments.commands.tools import output_tail
from meshkit_chaos.environments.kinds.compose.engine.client import DockerEngine, strip_frame_headers
from meshkit_chaos.environments.kinds.compose.engine.containers import Container, ProjectContainers
from meshkit_chaos.environments.kinds.compose.project.model import learn_container
from meshkit_chaos.environments.members.logs import LOGS
from meshkit_chaos.verdict.journal.events import LogCollected, ProblemNoted

_TAIL_LINES: Final = (250, 2_000, 20_000)
"""Ever longer ends of a log are read and saved, so that a huge log or a timeout does not lose the last lines."""
_DOCKER_LINE_BYTES: Final = 16 * 1024
_MAX_BYTES: Final = 5 * 1024 * 1024
_MAX_READ_BYTES: Final = 8 * _MAX_BYTES
_TIMEOUT_S: Final = 10
_EVENTS: Final = ("create", "start", "kill", "die", "oom", "stop", "restart", "pause", "unpause", "update", "health_status")


async def _fetch_output(engine: DockerEngine, container: Container, lines: int) -> bytes:
    """Return the last ``lines`` lines of a container's stdout and stderr. Docker splits lines of more than 16 KiB."""
    output = bytearray()
    async with engine.stream("GET", f"{container.path}/logs", stdout=1, stderr=1, tail=lines) as response:
        async for chunk in response.aiter_bytes():
            output += chunk
            if len(output) > _MAX_READ_BYTES:
                raise EnvironmentProblem("the log is too large, so only its end was kept")
    return bytes(output) if container.facts["Config"].get("Tty") else strip_frame_headers(bytes(output))


async def fetch_log_tail(engine: DockerEngine, container: Container, redactor: Redactor) -> str:
    """Return the redacted end of a container's log for an error hint, or "" if it cannot be read."""
    learn_container(redactor, container)
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            return output_tail(redactor.data(await _fetch_output(engine, container, 200)))
    except EnvironmentProblem, TimeoutError:
        return ""


async def keep_output(containers: ProjectContainers, name: str, container: Container) -> None:
    """Keep the end of a container's output for the run's logs, before the container is replaced."""
    with contextlib.suppress(EnvironmentProblem):
        output = await _fetch_output(containers.engine, container, _TAIL_LINES[1])
        containers.earlier_output[name] = containers.earlier_output.get(name, b"") + output


async def collect_container_logs(
    containers: ProjectContainers, into: Path, redactor: Redactor
) -> list[LogCollected | ProblemNoted]:
    """Write each container's log, events and ``inspect`` data to ``into/NAME/``, and return journal events.

    Failures and timeouts are reported in the result, not raised, because a teardown is waiting.
    """
    engine = containers.engine
    saved: dict[str, LogCollected] = {}
    problems: list[ProblemNoted] = []

    def save_file(name: str, file: str, data: bytes, *, truncated: bool = False) -> None:
        kept, path = redactor.data(data)[-_MAX_BYTES:], f"{LOGS}/{name}/{file}"
        (into / name).mkdir(parents=True, exist_ok=True)
        (into / name / file).write_bytes(kept)
        saved[path] = LogCollected(member=name, path=path, bytes=len(kept), truncated=truncated or len(kept) == _MAX_BYTES)

    async def collect(name: str, container: Container, now: str) -> None:
        """Save one container's ``inspect`` data, its Docker events up to ``now``, and its log."""
        filters = json.dumps({"container": [container.id], "event": _EVENTS})
        try:
            if name in containers.earlier_output:
                save_file(name, "previous.log", containers.earlier_output[name])
            save_file(name, "inspect.json", _redacted_inspect_json(container))
            save_file(
                name, "events.jsonl", (await engine.request("GET", "/events", since=1, until=now, filters=filters)).content
            )
            for lines in _TAIL_LINES if container.facts["HostConfig"]["LogConfig"]["Type"] != "none" else ():
                output = await _fetch_output(engine, container, lines)
                truncated = output.count(b"\n") + len(output) // _DOCKER_LINE_BYTES >= lines
                save_file(name, log_name(name), output, truncated=truncated)
                if not truncated or len(output) > _MAX_BYTES // 2:
                    break
        except (EnvironmentProblem, OSError) as error:
            problems.append(ProblemNoted(where=f"logs of {name}", message=str(error)))

    try:
        async with asyncio.timeout(_TIMEOUT_S):
            now = await fetch_engine_time(engine)
            found = await containers.all()
            for container in found.values():  # one service may print the password of another
                learn_container(redactor, container)
            await asyncio.gather(*(collect(name, container, now) for name, container in found.items()))
    except (EnvironmentProblem, TimeoutError) as error:
        problems.append(ProblemNoted(where="logs", message=str(error) or f"not all logs could be read within {_TIMEOUT_S} s"))
    return [*saved.values(), *problems]


async def fetch_engine_time(engine: DockerEngine) -> str:
    """Return the Docker Engine's current time as a Unix timestamp.

    The local clock is not used, because a query for Docker events up to a future time would block.
    """
    return f"{datetime.fromisoformat((await engine.get('/info'))['SystemTime']).timestamp():.6f}"


def _redacted_inspect_json(container: Container) -> bytes:
    """Return a container's ``inspect`` data as JSON, without arguments or the values of environment variables.

    These may hold a secret whose name does not show it, and no report needs them.
    """
    config = {key: value for key, value in container.facts["Config"].items() if key not in {"Cmd", "Entrypoint", "Healthcheck"}}
    config["Env"] = [entry.partition("=")[0] for entry in config["Env"] or ()]
    facts = {key: value for key, value in container.facts.items() if key != "Args"}
    return json.dumps(facts | {"Config": config}, indent=2).encode()
