"""A workload client that passes operations to the user's program as JSON lines, and restarts it if it crashes or hangs."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Mapping
from difflib import get_close_matches
from typing import IO, Any, Final

from meshkit_chaos.consistency.model_registry import MODELS
from meshkit_chaos.consistency.response_values import normalise_value
from meshkit_chaos.environments.subprocess_with_timeout import describe_last_output, start_interactive
from meshkit_chaos.environments.template_substitution import render
from meshkit_chaos.environments.workload_clients.access import ClientAccess
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.slo.workload import EXTRA_OUTPUT, UNREADABLE_VALUE, Reply, Request, Workload

_START_TIMEOUT_S: Final = 10.0
_MAX_LINE_BYTES: Final = 32 * 1024 * 1024
_QUOTED_BYTES: Final = 4096
_PORT_PREFIX: Final = "member.port."
_VALUE_SYNONYMS: Final = ("value", "token", "fence", "fencing_token", "result")


class _BrokenProgram(Exception):
    """The program has exited, or has written something other than a reply."""


class ProgramClient:
    """One process of a workload's program. It first gets the operation ``start``, so a slow start times out no real one."""

    def __init__(self, workload: Workload, access: ClientAccess) -> None:
        if workload.command not in access.may_run:
            raise CannotRun(f"the program of the workload {workload.name} was not allowed", hint="add --allow-commands")
        self._workload, self._access = workload, access
        self._members = {name: _describe_member(name, values) for name, values in access.values.items()}
        self._running: tuple[asyncio.subprocess.Process, IO[bytes]] | None = None
        self._cleanup = contextlib.AsyncExitStack()
        self._in_step = False
        """Whether the program has answered every line so far."""
        self._problem = ""

    async def prepare(self) -> None:
        """Start the program, unless it is running and in step. Raises EnvironmentProblem if it cannot be executed."""
        located = self._access.values
        if self._access.locate is not None:
            located = {name: await self._access.locate(name) for name in located}
            self._members = {name: _describe_member(name, values) for name, values in located.items()}
        if self._in_step:
            return
        await self.close()
        member, values = next(iter(located.items()))
        self._running = await self._cleanup.enter_async_context(
            start_interactive(
                tuple(self._access.secrets.reveal(render(text, values)) for text in self._workload.command),
                what=f"the program of the workload {self._workload.name}",
                env=self._access.env,
                folder=self._access.folder,
                ledger=self._access.ledger,
                reach=self._access.location(member),
                max_line=_MAX_LINE_BYTES,
            )
        )
        try:
            async with asyncio.timeout(_START_TIMEOUT_S):
                await self._exchange({"f": "start", "members": list(self._members.values())})
        except (TimeoutError, _BrokenProgram) as error:
            self._problem = str(error) or f"the program did not answer `start` within {_START_TIMEOUT_S:g} s"

    async def send(self, member: str, request: Request) -> Reply:
        """Pass an operation to the program, and return the outcome that it reports."""
        if self._in_step and (extra := await self._read_unrequested_output()):
            self._in_step, self._problem = False, f"{EXTRA_OUTPUT}: {extra}"
        if not self._in_step:
            return Reply("fail", error=self._problem)
        line = {"f": request.f, "key": request.key, "value": request.value, "client": request.client}
        try:
            answer = await self._exchange(line | {"member": self._members[member]})
        except _BrokenProgram as error:
            return Reply("unknown", error=str(error))
        value, error_text = answer.get("value"), str(answer.get("error") or "")
        if answer["type"] == "ok" and (stray := self._find_misnamed_value(request, answer)):
            return Reply("unknown", error=f"{UNREADABLE_VALUE}: the reply has the key {stray!r}, but expected 'value'")
        if answer["type"] == "ok":
            return Reply("ok", list(map(normalise_value, value)) if isinstance(value, list) else normalise_value(value))
        if answer["type"] == "fail":
            return Reply("fail", error=error_text, declined=not error_text and request.f in ("cas", "acquire", "claim"))
        return Reply("unknown", error=error_text)

    def _find_misnamed_value(self, request: Request, answer: Mapping[str, Any]) -> str:
        """Return the key of a reply that was probably meant to be ``value``, or "". A missing value would count as null."""
        if "value" in answer or request.f not in MODELS[self._workload.model].reads:
            return ""
        return next((key for key in answer if get_close_matches(key.lower(), _VALUE_SYNONYMS, cutoff=0.7)), "")

    async def _read_unrequested_output(self) -> str:
        """Return output that has arrived since the last answer. It would be taken for the outcome of the next operation."""
        assert self._running is not None
        stdout = self._running[0].stdout
        assert stdout is not None
        try:
            async with asyncio.timeout(0):
                return (await stdout.read(_QUOTED_BYTES)).decode(errors="replace")
        except TimeoutError:
            return ""

    async def _exchange(self, operation: Mapping[str, Any]) -> dict[str, Any]:
        """Write one line to the program, and read its answer. Raises _BrokenProgram."""
        assert self._running is not None
        process, errors = self._running
        assert process.stdin is not None
        assert process.stdout is not None
        self._in_step = False
        if not process.stdin.is_closing():
            process.stdin.write(json.dumps(operation).encode() + b"\n")
        line = b""
        try:
            line = await process.stdout.readline()
            answer = json.loads(line) if line else None
        except (ValueError, RecursionError):
            answer, line = None, line or b"a line that is too long"
        if not line:
            raise _BrokenProgram(f"the program exited; {describe_last_output(errors)}")
        if not isinstance(answer, dict) or answer.get("type") not in ("ok", "fail", "info", "unknown"):
            raise _BrokenProgram(
                f"expected a JSON object with a `type`, but the program wrote: {line[:_QUOTED_BYTES].decode(errors='replace')}"
            )
        self._in_step = True
        return answer

    async def close(self) -> None:
        """Kill the program with its process group."""
        self._in_step = False
        await self._cleanup.aclose()


def _describe_member(name: str, values: Mapping[str, str]) -> dict[str, Any]:
    ports = {
        key.removeprefix(_PORT_PREFIX): normalise_value(text) for key, text in values.items() if key.startswith(_PORT_PREFIX)
    }
    return {"name": name, "host": values["member.host"], "ports": ports}
