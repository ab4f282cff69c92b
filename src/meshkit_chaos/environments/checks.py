"""Run one HTTP, TCP or command check against one member.

A failed check returns a result that describes what was received. Only bugs in this tool raise exceptions.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
import os
import re
import signal
from collections.abc import Iterator, Mapping
from typing import Final

import httpx2

from meshkit_chaos.environments.permission import Allowed
from meshkit_chaos.environments.processes import MARKER_VARIABLE
from meshkit_chaos.environments.reach import FROM_HERE, Reach
from meshkit_chaos.environments.secrets import Secrets
from meshkit_chaos.environments.templates import each_text, render_check
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.network.clients import ONLY_LOOKS
from meshkit_chaos.network.stopwatch import MemberTimeout, instrument_failed
from meshkit_chaos.slo import Check, CheckResult, CommandCheck, Duration, HttpCheck, TcpCheck
from meshkit_chaos.slo.json_path import ABSENT, dotted_key_hint, value_at

_LARGEST_ANSWER: Final = 1024 * 1024
_PIECE: Final = 65536
_QUOTED: Final = 4096
"""The amount of a response that is kept. It is shortened further only after secrets have been redacted."""
_LONGEST_DETAIL: Final = 160
_QUOTED_NUMBER: Final = re.compile(r"-?[0-9]{1,300}(\.[0-9]{1,300})?", re.ASCII)


async def run_secretly(
    check: Check,
    *,
    values: Mapping[str, str],
    secrets: Secrets,
    may_run: Allowed,
    client: httpx2.AsyncClient,
    timeout: Duration,  # noqa: ASYNC109  # part of the check
    marker: str = "",
    reach: Reach = FROM_HERE,
) -> CheckResult:
    """Fill in a check's templates and then its secrets, run it, and redact secrets from the result.

    A command that the user did not allow is not run.
    """
    if isinstance(check, CommandCheck) and check.argv not in may_run:
        return not_checked(f"the command {check.argv[0]!r} was not allowed (--allow-commands)")
    filled = each_text(render_check(check, values), secrets.reveal)
    result = await run_check(filled, client=client, timeout=timeout, marker=marker, reach=reach)
    return CheckResult(result.ok, _one_line(secrets.redactor.text(result.detail)), result.value)


def not_checked(reason: str) -> CheckResult:
    """Return the failed result of a check that never reached the member. A probe records it as unknown."""
    instrument_failed(reason)
    return CheckResult(False, reason)


def command_result(program: str, status: int, output: str) -> CheckResult:
    """Build the result of a command check from the exit code and the end of the command's output."""
    last_line = output.strip().rpartition("\n")[2] if status else ""
    return CheckResult(status == 0, f"{program!r} exited with code {status}" + (f": {last_line}" if last_line else ""))


def _one_line(text: str) -> str:
    """Collapse text into one printable line of limited length."""
    line = " ".join("".join(one if one.isprintable() else " " for one in text).split())
    return line if len(line) <= _LONGEST_DETAIL else line[: _LONGEST_DETAIL - 1] + "…"


def _quoted(data: bytes | bytearray) -> str:
    """Decode the start of a response for use in a message."""
    return data[:_QUOTED].decode(errors="replace").strip() or "(empty)"


async def run_check(
    check: Check,
    *,
    client: httpx2.AsyncClient,
    timeout: Duration,  # noqa: ASYNC109  # part of the check
    marker: str = "",
    reach: Reach = FROM_HERE,
) -> CheckResult:
    """Run a check whose templates are filled in. It fails if the member does not respond within ``timeout``.

    A command gets ``marker`` in its environment, if one is given. ``reach`` is the network location from which TCP connections
    are opened and commands are run; ``client`` is already bound to that location.
    """
    received = bytearray()
    try:
        async with MemberTimeout(timeout):
            match check:
                case HttpCheck():
                    return await _http(check, client)
                case TcpCheck():
                    return await _tcp(check, reach, received)
                case CommandCheck():
                    return await _command(check, marker, reach)
    except TimeoutError:
        detail = f"no complete response within {timeout}: {_quoted(received)}" if received else f"no response within {timeout}"
        return CheckResult(False, detail)


async def _http(check: HttpCheck, client: httpx2.AsyncClient) -> CheckResult:
    """Run an HTTP check. It succeeds only once the whole response has arrived."""
    began = ""
    try:
        asked = client.stream(check.method, check.url, content=check.body, headers=check.headers, extensions={**ONLY_LOOKS})
        async with asked as answer:
            began = f"status {answer.status_code}"
            data = await _read(answer, up_to=_wanted(check, answer))
    except (httpx2.HTTPError, httpx2.InvalidURL, OSError) as error:
        cause = str(error) or type(error).__name__
        return CheckResult(False, f"the response with {began} was cut off: {cause}" if began else cause)
    if answer.status_code not in check.status:
        body = f": {_quoted(data)}" if data.strip() else ""
        return CheckResult(False, f"{began}, expected {', '.join(map(str, check.status))}{body}")
    if check.path is not None and len(data) > _LARGEST_ANSWER:
        return CheckResult(False, f"the response is larger than {_LARGEST_ANSWER} bytes, so `path` cannot be looked up")
    return CheckResult(True, began) if check.path is None else _compare(check, data)


def _wanted(check: HttpCheck, answer: httpx2.Response) -> float:
    """Return the number of body bytes after which the check has failed, whatever follows."""
    if answer.status_code not in check.status:
        return 0
    return math.inf if check.path is None else _LARGEST_ANSWER


async def _read(answer: httpx2.Response, *, up_to: float) -> bytes:
    """Read the body until it ends or exceeds ``up_to`` bytes, and return its start."""
    if answer.is_closed:  # a simulated member's response is complete from the start
        return answer.content
    data = bytearray()
    async for chunk in answer.aiter_bytes():
        if len(data) <= _LARGEST_ANSWER:
            data += chunk
        if len(data) > up_to:
            break
    return bytes(data)


def _compare(check: HttpCheck, data: bytes) -> CheckResult:
    """Parse a response body as JSON and compare the value at ``check.path`` with the expected value."""
    assert check.path is not None
    try:
        document = json.loads(data)
    except (ValueError, RecursionError):
        return CheckResult(False, f"the response is not JSON: {_quoted(data)}")
    found = value_at(document, check.path)
    if found is ABSENT:
        return CheckResult(False, f"the response has no {check.path}{dotted_key_hint(document, check.path)}: {_quoted(data)}")
    return CheckResult(_fits(check, found, document), f"{check.path} is {found!r}", _number(found))


def _fits(check: HttpCheck, found: object, document: object) -> bool:
    """Return whether a value in a JSON response satisfies the check's ``equals`` or ``equals_path``."""
    if check.equals_path is not None:
        expected = value_at(document, check.equals_path)
        return found == expected and expected is not ABSENT
    if check.equals is None:
        return True
    return found == check.equals or str(found) == str(check.equals) or _written(found) == str(check.equals)


def _number(found: object) -> float | None:
    """Convert a JSON value to a float, or return None if it is not a number.

    Quoted numbers are accepted, because many servers write large numbers that way.
    """
    if isinstance(found, bool) or not (isinstance(found, int | float) or _QUOTED_NUMBER.fullmatch(str(found))):
        return None
    return float(str(found))  # via str, because float() overflows on huge ints


def _written(found: object) -> str:
    """Format a value as it appears in JSON and YAML: ``true`` rather than ``True``."""
    return {True: "true", False: "false"}[found] if isinstance(found, bool) else str(found)


async def _tcp(check: TcpCheck, reach: Reach, received: bytearray) -> CheckResult:
    """Connect to the check's address and, if the check expects a response, read it into ``received``."""
    host, _, port = check.address.rpartition(":")
    if not port.isdecimal():
        return CheckResult(False, f"{check.address!r} is not host:port")
    try:
        reader, writer = await reach.connect(host.strip("[]"), int(port))
    except (OSError, OverflowError) as error:
        return CheckResult(False, str(error))
    try:
        return CheckResult(True, "connected") if check.expect is None else await _talk(check, reader, writer, received)
    except OSError as error:
        return CheckResult(False, f"the connection failed: {error}")
    finally:
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()


async def _talk(check: TcpCheck, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, answer: bytearray) -> CheckResult:
    """Send the request of a TCP check, and check that the response contains the expected text.

    Reads into ``response`` until it has the expected text or the ``until`` text, the peer closes the connection, or the
    response is too long.
    """
    assert check.expect is not None
    if check.send is not None:
        writer.write(check.spoken(check.send))
        await writer.drain()
    expected, over = check.spoken(check.expect), check.spoken(check.until or "")
    while len(answer) <= _LARGEST_ANSWER:
        piece = await reader.read(_PIECE)
        before = max(0, len(answer) - max(len(expected), len(over)))
        answer += piece
        found, end = answer.find(expected, before), answer.find(over, before) if over else -1
        if found >= 0 and (end < 0 or found + len(expected) <= end + len(over)):
            return CheckResult(True, f"the response contains {check.expect!r}")
        if end >= 0 or not piece:
            return CheckResult(False, f"the response does not contain {check.expect!r}: {_quoted(answer)}")
    return CheckResult(False, f"the first {_LARGEST_ANSWER} bytes of the response do not contain {check.expect!r}")


async def _command(check: CommandCheck, marker: str, reach: Reach) -> CheckResult:
    """Run a check's command, which succeeds if it exits with code 0. Cancellation kills its process group."""
    marked = {MARKER_VARIABLE: marker} if marker else {}  # so that teardown kills it if nothing else can
    with _output_pipe() as (pipe, output):
        try:
            async with reach.way_in() as way:
                process = await asyncio.create_subprocess_exec(
                    *((*way.words, check.argv[0]) if way.words else ()),
                    *check.argv,
                    stdin=asyncio.subprocess.DEVNULL,
                    stdout=pipe,
                    stderr=pipe,
                    start_new_session=True,
                    env={**os.environ, **marked},
                    pass_fds=way.descriptors,
                )
        except (OSError, ValueError, EnvironmentProblem) as error:
            return not_checked(f"{check.argv[0]!r} cannot be run: {error}")
        try:
            status = await process.wait()
        except asyncio.CancelledError:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            await process.wait()
            raise
    return command_result(check.argv[0], status, output.decode(errors="replace"))


@contextlib.contextmanager
def _output_pipe() -> Iterator[tuple[int, bytearray]]:
    """Yield the write end of a pipe, and a buffer that holds the tail of what was written to the pipe.

    An asyncio pipe would also wait for the command's children.
    """
    reading, writing = os.pipe()
    os.set_blocking(reading, False)
    loop, output = asyncio.get_running_loop(), bytearray()

    def read() -> None:
        with contextlib.suppress(BlockingIOError):
            output[:] = (output + os.read(reading, _PIECE))[-_QUOTED:]

    loop.add_reader(reading, read)
    try:
        yield writing, output
    finally:
        read()
        loop.remove_reader(reading)
        os.close(reading)
        os.close(writing)
