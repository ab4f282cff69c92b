"""Tests for the certificates that a run issues and for certificate faults, on real TLS servers."""

import asyncio
import ssl
import stat
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs12

from meshkit_chaos import conformance as kit
from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.faults import CATALOGUE, Aim, LeverCall, ParameterValue
from meshkit_chaos.faults.conditions import NEVER_SERVED
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.probe import CertificateCheck
from tests.support.paths import SUPPORT
from tests.support.run.virtual_runs import parse_test_environment

KINDS = ("certificate-expired", "certificate-rotated", "wrong-name", "authority-replaced")
SERVER = SUPPORT / "environments/tls_member.py"


def tls_environment_yaml(reads: str, more: str = "") -> str:
    command = f"[{sys.executable}, -I, -S, {SERVER}, '${{member.host}}', '${{member.port.tls}}', "
    return (
        'version: 1\nname: spoken\nkind: process\nmembers: {count: 2, name: "node-${index}"}\nports: [tls]\n'
        f"certificates: {{names: ['${{member.name}}.mesh.internal']{more}}}\n"
        f"command: {command}'${{certificate.cert}}', '${{certificate.key}}', {reads}]\n"
        "ready: {tcp: {address: '${member.host}:${member.port.tls}'}, within: 20s}\n"
    )


@asynccontextmanager
async def open_nothing() -> AsyncIterator[Environment]:
    raise NotImplementedError
    yield


PLACEHOLDER_CASE = kit.Case(open=open_nothing, fault=CATALOGUE["kill"], elsewhere=lambda _, __: asyncio.sleep(0))


@pytest.fixture
def spoken(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., kit.Case]:
    """Return a factory of conformance cases with TLS members. ``reads`` sets when they read their certificate."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    folder = tmp_path / "environment"

    def case(reads: str = "always", more: str = "", kind: str = "", **parameters: ParameterValue) -> kit.Case:
        @asynccontextmanager
        async def opened() -> AsyncIterator[Environment]:
            environment = ProcessEnvironment.prepare(
                folder,
                parse_test_environment(tls_environment_yaml(reads, more)),
                environment_id="spoken",
                marker=ulid(SystemClock()),
                overrides={},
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


def run_with_case(case: kit.Case, work: Callable[[Environment, Aim], Awaitable[None]]) -> None:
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


def find_check(name: str) -> kit.Check:
    return next(check for check in kit.checks(PLACEHOLDER_CASE) if str(check) == name)


@pytest.mark.parametrize("kind", KINDS)
def test_handshake_confirms_injection_and_revert(spoken: Callable[..., kit.Case], kind: str) -> None:
    """The effect is verified from the member's file, and the impact from the certificate that it serves."""
    kit.hold(find_check("it is seen to bite"), spoken(kind=kind))


def test_private_keys_are_readable_only_by_their_owner(spoken: Callable[..., kit.Case], tmp_path: Path) -> None:
    """Certificate and key files have mode 0600, and no state file contains a private key."""

    async def look(environment: Environment, aim: Aim) -> None:
        for member in aim.members:
            folder = Path(environment.data_folder) / member / "tls"
            assert {file.name: stat.S_IMODE(file.stat().st_mode) for file in folder.iterdir()} == {
                "cert.pem": 0o600,
                "key.pem": 0o600,
                "cert.pfx": 0o600,
                "authority.pem": 0o600,
            }
        outside = [file for file in (tmp_path / "environment").rglob("*") if file.is_file()]
        assert outside
        assert not [file for file in outside if b"PRIVATE KEY" in file.read_bytes()]

    run_with_case(spoken(kind="kill"), look)


@pytest.mark.parametrize(("kind", "key"), [*((kind, "ec") for kind in KINDS), ("certificate-rotated", "rsa")])
def test_pkcs12_file_follows_the_pem_files(spoken: Callable[..., kit.Case], kind: str, key: str) -> None:
    """``${certificate.pfx}`` has no password, and holds the current certificate and key before, during and after a fault."""
    case = spoken(more=f", key: {key}", kind=kind)

    def read_certificate(values: Mapping[str, str]) -> bytes:
        file = Path(values["certificate.pfx"])
        private, certificate, _ = pkcs12.load_key_and_certificates(file.read_bytes(), None)
        assert private is not None
        assert certificate is not None
        assert stat.S_IMODE(file.stat().st_mode) == 0o600
        assert certificate.public_bytes(Encoding.PEM) == Path(values["certificate.cert"]).read_bytes()
        assert (
            private.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
            == Path(values["certificate.key"]).read_bytes()
        )
        return certificate.public_bytes(Encoding.PEM)

    async def look(environment: Environment, aim: Aim) -> None:
        assert isinstance(environment, ProcessEnvironment)
        assert case.fault is not None
        values = next(spec.values for spec in environment.state.members if spec.name == aim.targets[0])
        original = read_certificate(values)
        assert await inject(environment, case, aim) is None
        assert read_certificate(values) != original
        for call in case.fault.revert(aim):
            await environment.pull(call)
        assert read_certificate(values) == original

    run_with_case(case, look)


@pytest.mark.parametrize(("reads", "kind"), [("once", "certificate-expired"), ("always", "certificate-rotated")])
def test_the_probe_shows_whether_a_member_reloads_its_certificate(spoken, reads, kind):
    """The fault takes effect with the file. An untrusted certificate that is never served has no impact."""
    case = spoken(reads, kind=kind)

    async def look(environment: Environment, aim: Aim) -> None:
        member, timeout, before = aim.targets[0], Duration.parse("20s"), await environment.observe()
        assert (await environment.check(member, CertificateCheck(), timeout)).ok
        assert await inject(environment, case, aim) is None
        assert (await environment.check(member, CertificateCheck(), timeout)).ok == (reads == "always")
        if kind == "certificate-expired":
            missing = case.fault.toll(aim, member, before, await environment.observe())
            assert missing.startswith(NEVER_SERVED)
            assert "restart: true" in missing

    run_with_case(case, look)


@pytest.mark.parametrize(("more", "parameters"), [("", {"restart": True}), (", reload: hup", {})], ids=["restart", "reload"])
def test_restart_or_reload_signal_applies_the_certificate(
    spoken: Callable[..., kit.Case], more: str, parameters: dict[str, ParameterValue]
) -> None:
    """A restart or the configured signal makes the member read its certificate, on injection and on revert."""
    kit.hold(find_check("it is seen to bite"), spoken("once", more, kind="certificate-expired", **parameters))


@pytest.mark.parametrize("reconnect", [False, True])
def test_open_connections_are_closed_only_with_reconnect(spoken: Callable[..., kit.Case], reconnect: bool) -> None:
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

    run_with_case(case, look)


def test_another_process_can_restore_the_certificate(spoken: Callable[..., kit.Case]) -> None:
    """Reverting a certificate fault does not need the runner that injected it."""
    kit.hold(find_check("others can undo it"), spoken("once", kind="authority-replaced", restart=True))
