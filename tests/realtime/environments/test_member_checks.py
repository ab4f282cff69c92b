"""Tests for HTTP, TCP and command checks against real servers. A check never raises or outlasts its timeout."""

import asyncio
import math
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path

import httpx2
import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.environments.members.checks import run_check, run_redacted_check
from meshkit_chaos.environments.network.http_clients import member_client
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.slo import Check, CheckResult, CommandCheck, Duration, HttpCheck, TcpCheck
from meshkit_chaos.slo.json_path import value_at
from tests.support.run.virtual_runs import parse_test_environment

SECOND = Duration(10**9)
Serve = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


def respond_with(answer: bytes) -> Serve:
    """Return a connection handler that reads the request headers, sends ``answer`` and closes."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            await reader.readuntil(b"\r\n\r\n")
            writer.write(answer)
            await writer.drain()
        finally:
            writer.close()

    return serve


def http_response(body: bytes, status: str = "200 OK") -> bytes:
    return f"HTTP/1.1 {status}\r\ncontent-length: {len(body)}\r\nconnection: close\r\n\r\n".encode() + body


def run_against_server(check: Callable[[int], Check], serve: Serve, *, within: Duration = SECOND) -> CheckResult:
    """Start a server on a free port and run the check against it."""

    async def work() -> CheckResult:
        server = await asyncio.start_server(serve, "127.0.0.1", 0)
        async with server, member_client(None, Path()) as client:
            port = server.sockets[0].getsockname()[1]
            return await run_check(check(port), client=client, timeout=within)

    return asyncio.run(work())


def http_check_factory(**named: object) -> Callable[[int], Check]:
    """Return a function that builds an HTTP check with these options for a given port."""
    return lambda port: HttpCheck(url=f"http://127.0.0.1:{port}/", **named)  # type: ignore[arg-type]  # untyped, as if from YAML


@pytest.mark.parametrize(
    ("named", "answer", "ok", "said"),
    [
        ({}, http_response(b""), True, "status 200"),
        ({}, http_response(b"", "503 Down"), False, "status 503, expected 200"),
        ({"status": (200, 503)}, http_response(b"", "503 Down"), True, "status 503"),
        ({"path": "a.0.b"}, http_response(b'{"a": [{"b": null}]}'), True, "a.0.b is None"),
        ({"path": "a.1.b"}, http_response(b'{"a": [{"b": 1}]}'), False, "the response has no a.1.b"),
        ({"path": "health", "equals": "true"}, http_response(b'{"health": "true"}'), True, "health is 'true'"),
        ({"path": "health", "equals": "true"}, http_response(b'{"health": "false"}'), False, "health is 'false'"),
        ({"path": "leads", "equals": "true"}, http_response(b'{"leads": true}'), True, "leads is True"),
        ({"path": "leads", "equals": "true"}, http_response(b'{"leads": false}'), False, "leads is False"),
        ({"path": "leads", "equals": True}, http_response(b'{"leads": true}'), True, "leads is True"),
        ({"path": "n", "equals": 3.0}, http_response(b'{"n": 3}'), True, "n is 3"),
        ({"path": "me", "equals_path": "leader"}, http_response(b'{"me": 7, "leader": 7}'), True, "me is 7"),
        ({"path": "me", "equals_path": "leader"}, http_response(b'{"me": 7, "leader": 8}'), False, "me is 7"),
        ({"path": "me", "equals_path": "leader"}, http_response(b'{"me": 7}'), False, "me is 7"),
        ({"path": "a"}, http_response(b"<html>"), False, "the response is not JSON"),
        ({"path": "a"}, http_response(b"[" * 100_000), False, "the response is not JSON"),
        ({"path": "a"}, http_response(b'"' + b"x" * (2 * 2**20) + b'"'), False, "the response is larger"),
        ({"path": "a"}, http_response(b""), False, "the response is not JSON"),
        ({}, b"SSH-2.0-OpenSSH\r\n", False, ""),
        ({}, b"", False, ""),
    ],
)
def test_http_check_evaluates_status_and_json_path(named: dict[str, object], answer: bytes, ok: bool, said: str) -> None:
    """An HTTP check passes or fails by the status and the value at the JSON path, and reports what it saw."""
    result = run_against_server(http_check_factory(**named), respond_with(answer))
    assert result.ok is ok, result
    assert result.detail.startswith(said)
    assert result.detail


@pytest.mark.parametrize(
    ("path", "shown"),
    [
        *((path, "[secret]") for path in ("token", "secret.value", "api_keys.0", "api_keys", '["db.password"]')),
        ("secret.name", "'shop'"),
        ("auth.state", "'down'"),
        ("fencing_token", "17"),
    ],
)
def test_the_value_at_a_path_that_names_a_credential_is_masked(path: str, shown: str) -> None:
    """The check still compares the real value."""
    document = {"token": "x7", "secret": {"name": "shop", "value": "x7"}, "api_keys": ["x7"], "db.password": 1234}
    document |= {"auth": {"state": "down"}, "fencing_token": 17}

    async def run() -> CheckResult:
        async with httpx2.AsyncClient(transport=httpx2.MockTransport(lambda _: httpx2.Response(200, json=document))) as client:
            check = HttpCheck(url="http://shop/", path=path, equals="x7")
            secrets = Secrets.from_description(parse_test_environment())
            return await run_redacted_check(
                check, values={}, secrets=secrets, may_run=frozenset(), client=client, timeout=SECOND
            )

    result = asyncio.run(run())
    assert (result.ok, result.detail) == (value_at(document, path) == "x7", f"{path} is {shown}")


@pytest.mark.parametrize(
    ("answer", "number"),
    [
        (b'{"n": 7}', 7.0),
        (b'{"n": -0.5}', -0.5),
        (b'{"n": "18446744073709551615"}', 2.0**64),  # as JSON made of Protocol Buffers has it
        (b'{"n": "7 nodes"}', None),
        (b'{"n": true}', None),
        (b'{"n": null}', None),
        (b'{"n": [7]}', None),
        (b'{"m": 7}', None),
        (b'{"n": 1' + b"0" * 400 + b"}", math.inf),
    ],
)
def test_number_at_json_path_is_the_check_value(answer: bytes, number: float | None) -> None:
    """A number at the path, quoted or not, is the result's value even if the check fails. Anything else gives None."""
    assert run_against_server(http_check_factory(path="n"), respond_with(http_response(answer))).value == number
    assert run_against_server(http_check_factory(path="n", equals="other"), respond_with(http_response(answer))).value == number


async def _never_respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        await reader.read()
    finally:
        writer.close()


async def _respond_endlessly(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        while True:
            writer.write(b"x" * 65536)
            await writer.drain()
    except OSError:
        return
    finally:
        writer.transport.abort()


def test_silent_server_fails_at_the_timeout() -> None:
    """A server that never responds fails the check, and the result names the timeout."""
    assert run_against_server(http_check_factory(), _never_respond, within=Duration(50 * 10**6)) == CheckResult(
        False, "no response within 50ms"
    )


def test_endless_response_is_cut_off(golden) -> None:
    """A server that never stops sending does not exhaust memory."""
    assert run_against_server(http_check_factory(path="a"), _respond_endlessly).detail == golden


@pytest.mark.parametrize("url", ["http://127.0.0.1:1/", "http://[::bad/", "nonsense", "http://127.0.0.1:99999/"])
def test_unreachable_or_malformed_url_fails(url: str) -> None:
    """An unreachable or malformed URL fails the check instead of raising."""
    result = run_against_server(lambda port: HttpCheck(url=url), respond_with(b""))
    assert not result.ok
    assert result.detail


def test_tcp_check_passes_only_for_an_open_port() -> None:
    """An open port passes. A closed port or a malformed address fails with a reason."""
    assert run_against_server(lambda port: TcpCheck(address=f"127.0.0.1:{port}"), _never_respond).ok
    for address in ("127.0.0.1:1", "127.0.0.1", "127.0.0.1:x", ":", "127.0.0.1:99999", "[::1]:1"):
        result = run_against_server(lambda port, address=address: TcpCheck(address=address), _never_respond)  # type: ignore[misc]  # bound now
        assert not result.ok
        assert result.detail


def greet_and_respond(answer: bytes, *, closes: bool) -> Serve:
    """Return a handler that greets, reads a line, responds in two chunks, and then closes or keeps waiting."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            writer.write(b"220 hello\r\n")
            await reader.readline()
            half = len(answer) // 2
            for piece in (answer[:half], answer[half:]):
                writer.write(piece)
                await writer.drain()
                await asyncio.sleep(0.01)
            if not closes:
                await reader.read()
        finally:
            writer.close()

    return serve


@pytest.mark.parametrize(
    ("send", "expect", "answer", "ok", "said"),
    [
        ("ROLE\r\n", "role:master\r\n", b"role:master\r\n", True, "the response contains 'role:master"),
        ("ROLE\r\n", "role:master\r\n", b"role:master-to-be\r\n", False, "the response does not contain 'role:master"),
        ("ROLE\r\n", "é", "x é y".encode(), True, "the response contains 'é'"),
        (None, "220 ", b"", True, "the response contains '220 '"),
        ("x\r\n", "220 hello\r\nab", b"abc", True, "the response contains"),
        ("x\r\n", "never", b"z" * (2 * 2**20), False, "the first 1048576 bytes of the response do not contain 'never'"),
    ],
)
def test_tcp_check_matches_expected_text(send: str | None, expect: str, answer: bytes, ok: bool, said: str) -> None:
    """The expected text may arrive in chunks after a greeting. A response that ends without it fails immediately."""
    result = run_against_server(
        lambda port: TcpCheck(address=f"127.0.0.1:{port}", send=send, expect=expect),
        greet_and_respond(answer, closes=send is not None),
    )
    assert result.ok is ok, result
    assert result.detail.startswith(said)


@pytest.mark.parametrize(
    ("answer", "ok"),
    [(b"\x00\xffOK\x82", True), (b"\x00\xffOK", False), (rb"\x00\xffOK\x82", False)],
)
def test_binary_tcp_check_sends_and_matches_any_byte(answer: bytes, ok: bool) -> None:
    """Hex escapes can send and match any byte, and all other characters stand for their own UTF-8 bytes."""
    heard = bytearray()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heard.extend(await reader.readexactly(7))
        writer.write(answer)
        writer.close()

    binary = lambda port: TcpCheck(  # noqa: E731  # a one-off check factory
        address=f"127.0.0.1:{port}", send=r"\x00\x7Fé\n\x80", expect=r"\x00\xffOK\x82", binary=True
    )
    assert run_against_server(binary, serve).ok is ok
    assert bytes(heard) == b"\x00\x7f" + "é".encode() + rb"\n" + b"\x80"


@pytest.mark.parametrize(
    ("expect", "answer", "ok"),
    [
        ("role:master", b"role:slave +PONG", False),
        ("role:master", b"role:master +PONG", True),
        ("role:master", b"role:slave +PONG role:master", False),
        ("PONG", b"+PONG", True),
    ],
)
def test_tcp_response_ends_at_the_until_marker(expect: str, answer: bytes, ok: bool) -> None:
    """The ``until`` text ends the response even though the connection stays open, and later data is ignored."""
    result = run_against_server(
        lambda port: TcpCheck(address=f"127.0.0.1:{port}", send="x\n", expect=expect, until="+PONG"),
        greet_and_respond(answer, closes=False),
        within=Duration(30 * 10**9),
    )
    assert result.ok is ok, result


def test_open_connection_without_expected_text_times_out() -> None:
    """If the server neither sends the text nor closes the connection, the check fails at the timeout."""
    check = lambda port: TcpCheck(address=f"127.0.0.1:{port}", send="x\n", expect="yes")  # noqa: E731  # a one-off check factory
    result = run_against_server(check, greet_and_respond(b"no", closes=False), within=Duration(150 * 10**6))
    assert result == CheckResult(False, "no complete response within 150ms: 220 hello\r\nno")


@pytest.mark.parametrize(
    ("argv", "ok", "said"),
    [
        (("true",), True, "'true' exited with code 0"),
        (("sh", "-c", "exit 7"), False, "'sh' exited with code 7"),
        (("no-such-program",), False, "'no-such-program' cannot be run"),
        (("a\0b",), False, ""),
    ],
)
def test_command_check_uses_the_exit_code(argv: tuple[str, ...], ok: bool, said: str) -> None:
    """A command check passes on exit code 0, and fails on any other code or if the program cannot be run."""
    result = run_against_server(lambda port: CommandCheck(argv=argv), _never_respond, within=Duration(5 * 10**9))
    assert result.ok is ok
    assert result.detail.startswith(said)


def test_hung_command_is_killed_with_its_children() -> None:
    """On timeout, the command's whole process group is killed so that no process is left behind."""
    sleeper = "import subprocess, time; subprocess.Popen(['sleep', '61.5']); time.sleep(60)"
    result = run_against_server(
        lambda port: CommandCheck(argv=(sys.executable, "-c", sleeper)), _never_respond, within=Duration(300 * 10**6)
    )
    assert result == CheckResult(False, "no response within 300ms")


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=3),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=3), inner, max_size=3),
    max_leaves=10,
)


@given(JSON, st.text(max_size=12))
def test_json_path_lookup_never_raises(document: object, path: str) -> None:
    """Looking up any path in any JSON document returns a value or nothing, and never raises."""
    value_at(document, path)


@pytest.mark.parametrize(
    "answer",
    [
        b"HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\n",
        b"HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\nhalf",
        b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n4\r\nhalf\r\n",
        b"HTTP/1.1 200 OK\r\ncontent-length: 3000000\r\n\r\n" + b"x" * 2_000_000,
    ],
    ids=["no body", "half a body", "no last chunk", "half a large body"],
)
def test_truncated_response_fails(answer: bytes, golden) -> None:
    """A response with a good status still fails if its body is incomplete."""
    result = run_against_server(http_check_factory(), respond_with(answer), within=SECOND * 30)
    assert not result.ok
    assert result.detail == golden


def test_large_complete_response_passes() -> None:
    """Only a response that is searched for a path has a size limit."""
    assert run_against_server(http_check_factory(), respond_with(http_response(b"x" * 3_000_000)), within=SECOND * 30).ok


@pytest.mark.parametrize(
    ("check", "answer"),
    [
        (http_check_factory(), http_response(b"warming-up", "503 Busy")),
        (http_check_factory(path="state", equals="ok"), http_response(b'{"state": "warming-up"}')),
        (http_check_factory(path="state"), http_response(b'{"error": "warming-up"}')),
        (http_check_factory(path="state"), http_response(b"<p>warming-up</p>")),
        (lambda port: TcpCheck(address=f"localhost:{port}", send="PING\r\n\r\n", expect="PONG"), b"-ERR warming-up"),
        (lambda _: CommandCheck(argv=("sh", "-c", "echo first; echo warming-up >&2; exit 3")), b""),
    ],
    ids=["status", "value", "no key", "no JSON", "tcp", "command"],
)
def test_failed_check_reports_what_it_received(check: Callable[[int], Check], answer: bytes) -> None:
    """The result of a failed check quotes the member's response or output."""
    result = run_against_server(check, respond_with(answer), within=SECOND * 30)
    assert (result.ok, "warming-up" in result.detail) == (False, True), result.detail


@pytest.mark.parametrize("kind", ["http", "tcp"])
def test_slow_dns_lookup_does_not_count_against_timeout(kind: str) -> None:
    """The check passes although the lookup takes longer than the timeout and nothing listens on the first address."""

    class SlowResolver(asyncio.SelectorEventLoop):
        async def getaddrinfo(self, host: str, port: int, **options: int) -> list[tuple[object, ...]]:
            await asyncio.sleep(1.1)
            return [(0, 0, 0, "", (address, port)) for address in ("127.0.0.2", "127.0.0.1")]

    async def work() -> CheckResult:
        server = await asyncio.start_server(respond_with(http_response(b"")), "127.0.0.1", 0)
        async with server, member_client(None, Path()) as client:
            address = f"member.invalid:{server.sockets[0].getsockname()[1]}"
            check = (
                HttpCheck(url=f"http://{address}/")
                if kind == "http"
                else TcpCheck(address=address, send="\r\n\r\n", expect="200")
            )
            return await run_check(check, client=client, timeout=SECOND)

    with asyncio.Runner(loop_factory=SlowResolver) as runner:
        assert runner.run(work()).ok


@pytest.mark.parametrize(
    ("banner", "closes", "end"), [(5, True, "denied"), (500, True, "denied"), (500, False, "denied"), (4078, True, "z…")]
)
def test_an_error_after_a_long_banner_is_quoted(banner: int, closes: bool, end: str) -> None:
    """The end of a response is shown only if it is complete, because half of a secret cannot be redacted."""

    async def check() -> CheckResult:
        serve = greet_and_respond(b"z" * banner + b"\r\n-ERR denied", closes=closes)
        async with await asyncio.start_server(serve, "127.0.0.1") as server, httpx2.AsyncClient() as client:
            probe = TcpCheck(address=f"127.0.0.1:{server.sockets[0].getsockname()[1]}", send="PING\r\n", expect="PONG")
            secrets = Secrets.from_description(parse_test_environment())
            return await run_redacted_check(
                probe, values={}, secrets=secrets, may_run=frozenset(), client=client, timeout=SECOND
            )

    detail = asyncio.run(check()).detail
    assert detail.endswith(end)
    assert len(detail) <= 160
