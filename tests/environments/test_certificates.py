"""Tests for the certificates that a run issues and for certificate faults, on real TLS servers."""

from __future__ import annotations

import asyncio
import ssl
import stat
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from virtual_runs import described

from meshkit_chaos import conformance as kit
from meshkit_chaos.clock import SystemClock, ulid
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.faults import CATALOGUE, Aim, LeverCall, ParameterValue

KINDS = ("certificate-expired", "certificate-rotated", "wrong-name", "authority-replaced")
SERVER = Path(__file__).with_name("tls_member.py")


def document(reads: str, more: str = "") -> str:
    command = f"[{sys.executable}, -I, -S, {SERVER}, '${{member.host}}', '${{member.port.tls}}', "
    return (
        'version: 1\nname: spoken\nkind: process\nmembers: {count: 2, name: "node-${index}"}\nports: [tls]\n'
        f"certificates: {{names: ['${{member.name}}.mesh.internal']{more}}}\n"
        f"command: {command}'${{certificate.cert}}', '${{certificate.key}}', {reads}]\n"
        "ready: {tcp: {address: '${member.host}:${member.port.tls}'}, within: 20s}\n"
    )


@asynccontextmanager
async def nothing() -> AsyncIterator[Environment]:
    raise NotImplementedError
    yield


ANY = kit.Case(open=nothing, fault=CATALOGUE["kill"], elsewhere=lambda _, __: asyncio.sleep(0))


@pytest.fixture
def spoken(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., kit.Case]:
    """Return a factory of conformance cases with TLS members. ``reads`` sets when they read their certificate."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    folder = tmp_path / "environment"

    def case(reads: str = "always", more: str = "", kind: str = "", **parameters: ParameterValue) -> kit.Case:
        @asynccontextmanager
        async def opened() -> AsyncIterator[Environment]:
            environment = ProcessEnvironment.prepare(
                folder, described(document(reads, more)), environment_id="spoken", marker=ulid(SystemClock()), overrides={}
            )
            try:
                await environment.deploy()
                yield environment
            finally:
                assert await environment.teardown() == ()
                await environment.close()

        async def elsewhere(environment: Environment, calls: tuple[LeverCall, ...]) -> None:
            del environment
            await kit.undo_elsewhere(folder, calls)

        return kit.Case(open=opened, elsewhere=elsewhere, fault=CATALOGUE.get(kind), parameters=parameters)

    return case


def within(case: kit.Case, work: Callable[[Environment, Aim], Awaitable[None]]) -> None:
    """Deploy the case's environment and call ``work`` with the environment and the fault's aim."""

    async def whole() -> None:
        async with case.open() as environment:
            await work(environment, case.aim(environment))

    asyncio.run(whole())


async def inject(environment: Environment, case: kit.Case, aim: Aim) -> str | None:
    """Inject the case's fault and return why it had no effect on the first target, or None if it took effect."""
    assert case.fault is not None
    before = await environment.observe()
    for call in case.fault.inject(aim):
        await environment.pull(call)
    return case.fault.effect(aim, aim.targets[0], before, await environment.observe())


def rule(name: str) -> kit.Check:
    return next(check for check in kit.checks(ANY) if str(check) == name)


@pytest.mark.parametrize("kind", KINDS)
def test_a_new_handshake_tells_that_it_bit_and_that_it_is_undone(spoken: Callable[..., kit.Case], kind: str) -> None:
    """The effect is verified from the certificate that a member serves, not from the files in its directory."""
    kit.hold(rule("it is seen to bite"), spoken(kind=kind))


def test_keys_are_for_their_member_alone(spoken: Callable[..., kit.Case], tmp_path: Path) -> None:
    """Certificate and key files have mode 0600, and no state file contains a private key."""

    async def look(environment: Environment, aim: Aim) -> None:
        for member in aim.members:
            folder = Path(environment.data_folder) / member / "tls"
            assert {file.name: stat.S_IMODE(file.stat().st_mode) for file in folder.iterdir()} == {
                "cert.pem": 0o600,
                "key.pem": 0o600,
                "authority.pem": 0o600,
            }
        outside = [file for file in (tmp_path / "environment").rglob("*") if file.is_file()]
        assert outside
        assert not [file for file in outside if b"PRIVATE KEY" in file.read_bytes()]

    within(spoken(kind="kill"), look)


def test_a_member_that_reads_it_only_at_its_start_is_told(spoken: Callable[..., kit.Case]) -> None:
    """If a member reads its certificate only at startup, the fault has no effect and the message suggests a restart."""
    case = spoken("once", kind="certificate-expired")

    async def look(environment: Environment, aim: Aim) -> None:
        missing = await inject(environment, case, aim)
        assert missing is not None
        assert "still return the old certificate" in missing
        assert "restart: true" in missing

    within(case, look)


@pytest.mark.parametrize(("more", "parameters"), [("", {"restart": True}), (", reload: hup", {})], ids=["restart", "reload"])
def test_it_is_made_to_read_it(spoken: Callable[..., kit.Case], more: str, parameters: dict[str, ParameterValue]) -> None:
    """A restart or the configured signal makes the member read its certificate, on injection and on revert."""
    kit.hold(rule("it is seen to bite"), spoken("once", more, kind="certificate-expired", **parameters))


@pytest.mark.parametrize("reconnect", [False, True])
def test_open_connections_last_unless_they_are_ended(spoken: Callable[..., kit.Case], reconnect: bool) -> None:
    """Open connections survive the fault and hide the new certificate, unless ``reconnect`` is set."""
    case = spoken(kind="certificate-expired", reconnect=reconnect)

    async def look(environment: Environment, aim: Aim) -> None:
        assert isinstance(environment, ProcessEnvironment)
        values = next(spec.values for spec in environment.state.members if spec.name == aim.targets[0])
        context = ssl.create_default_context(cafile=values["certificate.authority"])
        host, port = values["member.host"], int(values["member.port.tls"])
        reader, writer = await asyncio.open_connection(host, port, ssl=context)
        assert await inject(environment, case, aim) is None
        try:
            writer.write(b"there?")
            assert await reader.read(100) == (b"" if reconnect else b"there?")
        except ConnectionError:
            assert reconnect
        finally:
            writer.close()
            await asyncio.wait([asyncio.ensure_future(writer.wait_closed())])
        with pytest.raises(ssl.SSLCertVerificationError, match="expired"):
            await asyncio.open_connection(host, port, ssl=context)

    within(case, look)


def test_another_process_puts_the_old_one_back(spoken: Callable[..., kit.Case]) -> None:
    """Reverting a certificate fault does not need the runner that injected it."""
    kit.hold(rule("others can undo it"), spoken("once", kind="authority-replaced", restart=True))
