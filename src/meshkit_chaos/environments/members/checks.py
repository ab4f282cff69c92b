"""Run an HTTP, TCP or command check against members, and find the holders of a role with it.

A failed check returns a result that describes what was received. Only bugs in this tool raise exceptions.
"""

import asyncio
import contextlib
import json
import math
import os
import re
import signal
from collections.abc import Callable, Iterator, Mapping
from typing import Final

import httpx2
from msgspec import structs

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.redaction.credentials import mask
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.commands.allowlist import Allowlist
from meshkit_chaos.environments.commands.processes import MARKER_VARIABLE
from meshkit_chaos.environments.members.membership import RunCheck
from meshkit_chaos.environments.network.http_clients import READ_ONLY_REQUEST
from meshkit_chaos.environments.network.own_traffic import OWN_TRAFFIC
from meshkit_chaos.environments.network.timeouts import MemberTimeout, report_tool_failure
from meshkit_chaos.environments.network.vantage_point import HOST_LOCATION, NetworkLocation
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.templates import map_check_strings, render_check
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.slo import Check, CheckResult, CommandCheck, Duration, HttpCheck, TcpCheck
from meshkit_chaos.slo.json_path import ABSENT, dotted_key_hint, value_at
from meshkit_chaos.slo.probe import CertificateCheck, ReadyCheck, may_be_load_balanced

_MAX_RESPONSE_BYTES: Final = 1024 * 1024
_CHUNK_BYTES: Final = 65536
_MAX_QUOTED_BYTES: Final = 4096
"""The amount of a response that is kept. It is shortened further only after secrets have been redacted."""
_MAX_DETAIL_LENGTH: Final = 160
_QUOTED_NUMBER: Final = re.compile(r"-?[0-9]{1,300}(\.[0-9]{1,300})?", re.ASCII)


async def run_redacted_check(
    check: Check,
    *,
    values: Mapping[str, str],
    secrets: Secrets,
    may_run: Allowlist,
    client: httpx2.AsyncClient,
    timeout: Duration,  # noqa: ASYNC109  # part of the check
    marker: str = "",
    reach: NetworkLocation = HOST_LOCATION,
) -> CheckResult:
    """Fill in a check's templates and then its secrets, run it, and redact secrets from the result.

    A command that the user did not allow is not run.
    """
    if isinstance(check, CommandCheck) and check.argv not in may_run:
        return not_checked(f"the command {check.argv[0]!r} was not allowed (--allow-commands)")
    filled = map_check_strings(render_check(check, values), secrets.reveal)
    folder = _command_directory(filled, values.get("environment.dir", "")) if isinstance(filled, CommandCheck) else None
    result = await run_check(filled, client=client, timeout=timeout, marker=marker, reach=reach, folder=folder)
    # A TCP server's error follows its banner. The end of a truncated response could be half of a secret, though.
    keep_end = isinstance(check, TcpCheck) and not result.detail.endswith("…")
    detail = _redact_detail(filled, result.detail, secrets.redactor)
    return CheckResult(result.ok, _to_single_line(detail, keep_end=keep_end), result.value)


def _redact_detail(check: Check, detail: str, redactor: Redactor) -> str:
    """Redact what a check received, including the value at a ``path`` that names a credential."""
    if isinstance(check, HttpCheck) and check.path is not None and detail.startswith(start := _introduce_value(check.path)):
        is_credential = redactor.is_credential_at(check.path, detail.removeprefix(start).strip("'"))
        detail = start + mask() if is_credential else detail
    return redactor.text(detail)


def _introduce_value(path: str) -> str:
    return f"{path} is "


def reconnect_unless_member(check: Check) -> Check:
    """Return a check that opens a new connection for each request, unless it addresses a member or sets ``Connection``.

    A Service or proxy chooses a member for each connection, so a reused connection would hide the outages of the others.
    """
    if not isinstance(check, HttpCheck) or not may_be_load_balanced(check):
        return check
    if any(name.lower() == "connection" for name in check.headers):
        return check
    return structs.replace(check, headers={**check.headers, "Connection": "close"})


def _command_directory(check: CommandCheck, environment_directory: str) -> str | None:
    """Return the environment file's directory if only that has the files that a command names, or None for the current one."""
    words = [word for argument in check.argv for word in (argument, *argument.split()) if not word.startswith("/")]
    here, beside = (
        any(os.path.isfile(f"{folder}/{word}") for word in words)  # noqa: PTH113  # Path raises an error for a long word
        for folder in (".", environment_directory or ".")
    )
    return environment_directory if beside and not here else None


def not_checked(reason: str) -> CheckResult:
    """Return the failed result of a check that never reached the member. A probe records it as unknown."""
    report_tool_failure(reason)
    return CheckResult(False, reason)


def command_result(program: str, status: int, output: str) -> CheckResult:
    """Build the result of a command check from the exit code and the end of the command's output."""
    last_line = output.strip().rpartition("\n")[2] if status else ""
    return CheckResult(status == 0, f"{program!r} exited with code {status}" + (f": {last_line}" if last_line else ""))


def _to_single_line(text: str, *, keep_end: bool) -> str:
    """Collapse text into one printable line of limited length."""
    line = " ".join("".join(char if char.isprintable() else " " for char in text).split())
    end = line[-_MAX_DETAIL_LENGTH // 3 :] if keep_end else ""
    return line if len(line) <= _MAX_DETAIL_LENGTH else f"{line[: _MAX_DETAIL_LENGTH - 1 - len(end)]}…{end}"


def _excerpt(data: bytes | bytearray) -> str:
    """Decode the start of a response for use in a message."""
    text = data[:_MAX_QUOTED_BYTES].decode(errors="replace").strip() or "(empty)"
    return f"{text}…" if len(data) > _MAX_QUOTED_BYTES else text


async def run_check(
    check: Check,
    *,
    client: httpx2.AsyncClient,
    timeout: Duration,  # noqa: ASYNC109  # part of the check
    marker: str = "",
    reach: NetworkLocation = HOST_LOCATION,
    folder: str | None = None,
) -> CheckResult:
    """Run an HTTP, TCP or command check whose placeholders are filled in. It fails after ``timeout``.

    A command is tagged with ``marker``, the test environment's unique id, if one is given. ``reach`` is the network location
    from which TCP connections are opened and commands are run; ``client`` is already bound to that location.
    """
    received = bytearray()
    try:
        async with MemberTimeout(timeout):
            match check:
                case HttpCheck():
                    return await _run_http_check(check, client)
                case TcpCheck():
                    return await _run_tcp_check(check, reach, received)
                case CommandCheck():
                    return await _run_command_check(check, marker, reach, folder)
                case ReadyCheck():
                    return not_checked("only Compose and Kubernetes report whether a member is ready")
                case CertificateCheck():
                    return not_checked("only an environment of kind `process` issues certificates")
    except TimeoutError:
        detail = f"no complete response within {timeout}: {_excerpt(received)}" if received else f"no response within {timeout}"
        return CheckResult(False, detail)


async def _run_http_check(check: HttpCheck, client: httpx2.AsyncClient) -> CheckResult:
    """Run an HTTP check. It succeeds only once the whole response has arrived."""
    status_text = ""
    try:
        request = client.stream(
            check.method, check.url, content=check.body, headers=check.headers, extensions={**READ_ONLY_REQUEST}
        )
        async with request as response:
            status_text = f"status {response.status_code}"
            data = await _read_body(response, up_to=_body_limit(check, response))
    except (httpx2.HTTPError, httpx2.InvalidURL, OSError) as error:
        cause = str(error) or type(error).__name__
        return CheckResult(False, f"the response with {status_text} was cut off: {cause}" if status_text else cause)
    if response.status_code not in check.status:
        body = f": {_excerpt(data)}" if data.strip() else ""
        return CheckResult(False, f"{status_text}, expected {', '.join(map(str, check.status))}{body}")
    if check.path is not None and len(data) > _MAX_RESPONSE_BYTES:
        return CheckResult(False, f"the response is larger than {_MAX_RESPONSE_BYTES} bytes, so `path` cannot be looked up")
    return CheckResult(True, status_text) if check.path is None else check_json_body(check, data)


def _body_limit(check: HttpCheck, response: httpx2.Response) -> float:
    """Return how many bytes of an HTTP response's body a check may read before it is certain to fail.

    This is 0 for an unexpected status, and infinite if the check does not inspect the body.
    """
    if response.status_code not in check.status:
        return 0
    return math.inf if check.path is None else _MAX_RESPONSE_BYTES


async def _read_body(response: httpx2.Response, *, up_to: float) -> bytes:
    """Read the body until it ends or exceeds ``up_to`` bytes, and return its start."""
    if response.is_closed:  # a simulated member's response is complete from the start
        return response.content
    data = bytearray()
    async for chunk in response.aiter_bytes():
        if len(data) <= _MAX_RESPONSE_BYTES:
            data += chunk
        if len(data) > up_to:
            break
    return bytes(data)


def check_json_body(check: HttpCheck, body: bytes) -> CheckResult:
    """Parse a response body as JSON and compare the value at ``check.path`` with the expected value."""
    assert check.path is not None
    try:
        document = json.loads(body)
    except ValueError, RecursionError:
        return CheckResult(False, f"the response is not JSON: {_excerpt(body)}")
    found = value_at(document, check.path)
    if found is ABSENT:
        return CheckResult(False, f"the response has no {check.path}{dotted_key_hint(document, check.path)}: {_excerpt(body)}")
    return CheckResult(
        _matches_expected(check, found, document), _introduce_value(check.path) + repr(found), _parse_number(found)
    )


def _matches_expected(check: HttpCheck, value: object, document: object) -> bool:
    """Return whether a value in a JSON response satisfies the check's ``equals`` or ``equals_path``."""
    if check.equals_path is not None:
        expected = value_at(document, check.equals_path)
        return value == expected and expected is not ABSENT
    if check.equals is None:
        return True
    return value == check.equals or str(value) == str(check.equals) or _format_json_value(value) == str(check.equals)


def _parse_number(value: object) -> float | None:
    """Convert a JSON value to a float, or return None if it is not a number.

    Quoted numbers are accepted, because many servers write large numbers that way.
    """
    if isinstance(value, bool) or not (isinstance(value, int | float) or _QUOTED_NUMBER.fullmatch(str(value))):
        return None
    return float(str(value))  # via str, because float() overflows on huge ints


def _format_json_value(value: object) -> str:
    """Format a value as it appears in JSON and YAML: ``true`` rather than ``True``."""
    return {True: "true", False: "false"}[value] if isinstance(value, bool) else str(value)


async def _run_tcp_check(check: TcpCheck, reach: NetworkLocation, received: bytearray) -> CheckResult:
    """Connect to the check's address and, if the check expects a response, read it into ``received``."""
    host, _, port = check.address.rpartition(":")
    if not port.isdecimal():
        return CheckResult(False, f"{check.address!r} is not host:port")
    try:
        reader, writer = await reach.connect(host.strip("[]"), int(port))
    except (OSError, OverflowError) as error:
        return CheckResult(False, str(error))
    try:
        return (
            CheckResult(True, "connected") if check.expect is None else await _send_and_expect(check, reader, writer, received)
        )
    except OSError as error:
        return CheckResult(False, f"the connection failed: {error}")
    finally:
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()


async def _send_and_expect(
    check: TcpCheck, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, response: bytearray
) -> CheckResult:
    """Send the request of a TCP check, and check that the response contains the expected text.

    Reads into ``response`` until it has the expected text or the ``until`` text, the peer closes the connection, or the
    response is too long.
    """
    assert check.expect is not None
    if check.send is not None:
        writer.write(check.spoken(check.send))
        await writer.drain()
    expected, terminator = check.spoken(check.expect), check.spoken(check.until or "")
    while len(response) <= _MAX_RESPONSE_BYTES:
        chunk = await reader.read(_CHUNK_BYTES)
        before = max(0, len(response) - max(len(expected), len(terminator)))
        response += chunk
        found, end = response.find(expected, before), response.find(terminator, before) if terminator else -1
        if found >= 0 and (end < 0 or found + len(expected) <= end + len(terminator)):
            return CheckResult(True, f"the response contains {check.expect!r}")
        if end >= 0 or not chunk:
            return CheckResult(False, f"the response does not contain {check.expect!r}: {_excerpt(response)}")
    return CheckResult(False, f"the first {_MAX_RESPONSE_BYTES} bytes of the response do not contain {check.expect!r}")


async def _run_command_check(check: CommandCheck, marker: str, reach: NetworkLocation, folder: str | None) -> CheckResult:
    """Run a check's command, which succeeds if it exits with code 0. Cancellation kills its process group."""
    marked = {MARKER_VARIABLE: marker} if marker else {}  # so that teardown kills it if nothing else can
    with _output_pipe() as (pipe, output), OWN_TRAFFIC.running_command():
        try:
            async with reach.launch_prefix() as launch:
                process = await asyncio.create_subprocess_exec(
                    *((*launch.words, check.argv[0]) if launch.words else ()),
                    *check.argv,
                    stdin=asyncio.subprocess.DEVNULL,
                    stdout=pipe,
                    stderr=pipe,
                    start_new_session=True,
                    cwd=folder,
                    env={**os.environ, **marked},
                    pass_fds=launch.descriptors,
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
            output[:] = (output + os.read(reading, _CHUNK_BYTES))[-_MAX_QUOTED_BYTES:]

    loop.add_reader(reading, read)
    try:
        yield writing, output
    finally:
        read()
        loop.remove_reader(reading)
        os.close(reading)
        os.close(writing)


async def role_holders(
    role: str, description: EnvironmentDescription, *, check_member: RunCheck, timeout_of: Callable[[Check], Duration]
) -> frozenset[str]:
    """Return the members that pass the check of a role. Raises EnvironmentProblem if the role is unknown."""
    check = description.roles.get(role)
    if check is None:
        raise EnvironmentProblem(f"environment {description.name} has no role {role!r}")
    names = [member.name for member in description.members]
    results = await asyncio.gather(*(check_member(name, check, timeout_of(check)) for name in names))
    return frozenset(name for name, result in zip(names, results, strict=True) if result.ok)
