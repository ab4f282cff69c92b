"""The two kinds of workload client: the user's program, and HTTP or TCP requests."""

import asyncio
import base64
import contextlib
import json
from collections.abc import Mapping
from difflib import get_close_matches
from typing import IO, Any, Final

import httpx2
from msgspec import structs

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.commands.helper_timeouts import helper_timeout
from meshkit_chaos.environments.commands.subprocess import describe_last_output, start_interactive
from meshkit_chaos.environments.members.checks import check_json_body
from meshkit_chaos.environments.network.http_clients import SEND_ONCE_REQUEST
from meshkit_chaos.environments.network.isolated.client import Streams
from meshkit_chaos.environments.protocol import WorkloadClient
from meshkit_chaos.environments.templates import map_check_strings, render
from meshkit_chaos.environments.workload_clients.access import ClientAccess
from meshkit_chaos.environments.workload_clients.load_client import LoadClient
from meshkit_chaos.slo import HttpCheck, TcpCheck
from meshkit_chaos.slo.consistency.registry import MODELS
from meshkit_chaos.slo.consistency.response_values import compile_pattern, extract_value, normalise_value
from meshkit_chaos.slo.workload import EXTRA_OUTPUT, UNREADABLE_VALUE, Reply, Request, RequestTemplate, Workload

_MAX_RESPONSE_BYTES: Final = 32 * 1024 * 1024
_CHUNK_BYTES: Final = 65536
_QUOTED_RESPONSE_BYTES: Final = 4096
"""How much of a response becomes the error. It is shortened further only after secrets have been redacted."""
_DECLINING_STATUSES: Final = frozenset({404, 409, 412, 423})
"""The HTTP statuses with which a working system answers no: Not Found, Conflict, Precondition Failed and Locked."""
_BROKEN_REQUEST: Final = tuple(b"status %d:" % status for status in (400, 401, 403, 405, 500))
"""The HTTP errors that do not show whether a member holds a lock. Followers use others, such as 307 and 503, to say no."""


class _NotSent(Exception):
    """No connection could be opened, so the operation certainly did not happen."""


class RequestClient:
    """A client that keeps one TCP connection to each address, as a connection pool does."""

    def __init__(self, workload: Workload, access: ClientAccess) -> None:
        self._workload, self._access = workload, access
        self._connections: dict[str, Streams] = {}

    async def prepare(self) -> None:
        """Do nothing: a connection is opened as part of the operation that needs it."""

    async def send(self, member: str, request: Request) -> Reply:
        """Send the operation's request, and classify the response."""
        reply = await self._exchange(member, request)
        if reply.outcome == "unknown":  # the real response may still arrive
            await self.close()
        return reply

    async def _exchange(self, member: str, request: Request) -> Reply:
        template, values = self._workload.requests[request.f], {**self._access.values[member], **_template_values(request)}
        check = map_check_strings(template.check, lambda text: self._access.secrets.reveal(render(text, values)))
        try:
            if isinstance(check, HttpCheck):
                answered, succeeded, response = await self._send_http(check)
            else:
                assert isinstance(check, TcpCheck)
                response = await self._send_tcp(member, check)
                answered, succeeded = True, check.spoken(check.expect or "") in response
        except (_NotSent, httpx2.ConnectError, httpx2.InvalidURL, httpx2.UnsupportedProtocol) as error:
            return Reply("fail", error=str(error) or type(error).__name__)
        except (OSError, httpx2.HTTPError) as error:
            return Reply("unknown", error=str(error) or type(error).__name__)
        if succeeded:
            return self._read_result(request, template, response)
        text = response[:_QUOTED_RESPONSE_BYTES].decode(errors="replace").strip() or "an empty response"
        denies_claim = request.f == "claim" and (answered if isinstance(check, HttpCheck) else not template.fail)
        if denies_claim or (template.fail and compile_pattern(template.fail).search(response)):
            return Reply("fail", error=text, declined=answered and request.f in ("cas", "acquire", "claim"))
        is_standby = request.f == "claim" and not (answered or template.fail or response.startswith(_BROKEN_REQUEST))
        return Reply("fail" if is_standby else "unknown", error=text)

    def _read_result(self, request: Request, template: RequestTemplate, response: bytes) -> Reply:
        if template.value is None or (request.f == "dequeue" and not response):  # such as HTTP 204 from an empty queue
            return Reply("ok")
        source = structs.replace(template.value, pattern=template.value.pattern.replace("${key}", request.key))
        many = MODELS[self._workload.consistency_model].reads.get(request.f) == "list"
        try:
            return Reply("ok", extract_value(source, response, many=many))
        except (ValueError, RecursionError) as error:
            return Reply("unknown", error=f"{UNREADABLE_VALUE}: {error}")

    async def _send_http(self, check: HttpCheck) -> tuple[bool, bool, bytes]:
        """Return whether the status is a real answer, whether the whole check succeeded, and the body."""
        body = bytearray()
        async with self._access.http.stream(
            check.method, check.url, content=check.body, headers=check.headers, extensions=SEND_ONCE_REQUEST
        ) as response:
            async for chunk in response.aiter_bytes():
                _append_limited(body, chunk)
        if response.status_code not in check.status:
            return response.status_code in _DECLINING_STATUSES, False, b"status %d: %s" % (response.status_code, body)
        return True, check.path is None or check_json_body(check, bytes(body)).ok, bytes(body)

    async def _send_tcp(self, member: str, check: TcpCheck) -> bytes:
        """Send a request, and return the response up to ``until``. The connection is kept only after a clean exchange."""
        if check.address in self._connections and not await _is_idle(self._connections[check.address]):
            self._connections.pop(check.address)[1].close()
        streams = self._connections.pop(check.address, None)
        reader, writer = streams = streams or await self._connect(member, check.address)
        terminator, response, searched = check.spoken(check.until or ""), bytearray(), 0
        try:
            writer.write(check.spoken(check.send or ""))
            while (end := response.find(terminator, searched)) < 0:
                searched = max(0, len(response) - len(terminator))
                if not (chunk := await reader.read(_CHUNK_BYTES)):
                    raise ConnectionResetError("the member closed the connection" + _quote_incomplete(response))
                _append_limited(response, chunk)
            if end + len(terminator) == len(response):
                self._connections[check.address] = streams
        except asyncio.CancelledError as timeout:
            timeout.add_note(_quote_incomplete(response))
            raise
        finally:
            if check.address not in self._connections:
                writer.close()
        return bytes(response)

    async def _connect(self, member: str, address: str) -> Streams:
        host, _, port = address.rpartition(":")
        try:
            return await self._access.location(member).connect(host.strip("[]"), int(port))
        except (OSError, OverflowError, ValueError) as error:
            raise _NotSent(str(error)) from error

    async def close(self) -> None:
        """Close the TCP connections. The HTTP client belongs to the environment."""
        for _, writer in self._connections.values():
            writer.close()
        self._connections.clear()


async def _is_idle(streams: Streams) -> bool:
    """Return whether a connection is open and has no unread data, which the next request would take for its response."""
    try:
        async with asyncio.timeout(0):
            await streams[0].read(1)
    except TimeoutError:
        return not streams[1].is_closing()
    except OSError:
        pass
    return False


def _quote_incomplete(response: bytearray) -> str:
    """Return a clause that quotes a TCP response which did not end, or an empty string. It is often the member's error."""
    text = response[:_QUOTED_RESPONSE_BYTES].decode(errors="replace").strip()
    return text and f"; it sent this without the `until` text: {text}"


def _append_limited(response: bytearray, chunk: bytes) -> None:
    response += chunk
    if len(response) > _MAX_RESPONSE_BYTES:
        raise OSError(f"the response is larger than {_MAX_RESPONSE_BYTES} bytes")


def _template_values(request: Request) -> dict[str, str]:
    """Return the values of an operation's own templates, plain and in base64."""
    old, value = request.value if isinstance(request.value, tuple) else (None, request.value)
    named = {"key": request.key, "client": request.client, "old": old, "value": value}
    plain = {name: "" if one is None else str(one) for name, one in named.items()}
    return plain | {f"{name}.base64": base64.b64encode(text.encode()).decode() for name, text in plain.items()}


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
            async with helper_timeout(self._running[0].pid, _START_TIMEOUT_S):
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
        if "value" in answer or request.f not in MODELS[self._workload.consistency_model].reads:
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
        except ValueError, RecursionError:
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


def open_client(workload: Workload, access: ClientAccess) -> WorkloadClient:
    """Return a client that runs the workload's program if it has one, and otherwise sends its request templates."""
    if workload.load:
        return LoadClient(workload.load, access)
    return ProgramClient(workload, access) if workload.command else RequestClient(workload, access)
