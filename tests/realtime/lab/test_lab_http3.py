"""Tests that a real client falls back from HTTP/3 to HTTP/2 while UDP is blocked, and switches back afterwards."""

import asyncio
import importlib.util
import shutil
import sys
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.fingerprints import diff_fingerprints
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.faults import CATALOGUE, Aim
from meshkit_chaos.run.rollback.undo import run_undo_calls
from meshkit_chaos.scenario.loading import load_environment
from meshkit_chaos.slo import Duration
from tests.support.paths import SUPPORT

CADDYFILE = """
{
	admin off
	auto_https disable_redirects
	skip_install_trust
}
https://localhost:{$PORT} {
	bind {$ADDRESS}
	tls internal
	respond "ok"
}
"""
SERVER = """
version: 1
name: http3
kind: process
network: isolated
members: [{{name: edge}}]
ports: [https]
command: ["{caddy}", run, --config, "{caddyfile}", --adapter, caddyfile]
env:
  ADDRESS: ${{member.host}}
  PORT: ${{member.port.https}}
  HOME: ${{member.dir}}
  XDG_DATA_HOME: ${{member.dir}}
  XDG_CONFIG_HOME: ${{member.dir}}
joined: {{host: {{item: "${{member.host}}"}}, port: {{item: "${{member.port.https}}"}}}}
ready: {{tcp: {{address: "${{member.host}}:${{member.port.https}}"}}, within: 30s}}
clients:
  - {{name: browser, command: ["{python}", "{browser}", "${{joined.host}}", "${{joined.port}}"]}}
"""
_WITHIN_S = 20.0


def require_http3_tools(caddy: str | None) -> str:
    """Return the path of Caddy, or skip the test if Caddy or a client library is missing."""
    missing = [name for name in ("aioquic", "h2") if importlib.util.find_spec(name) is None] + ([] if caddy else ["caddy"])
    if missing or caddy is None:
        pytest.skip(f"needs {', '.join(missing)}: .ci/install")
    return caddy


def read_http_versions(log: Path) -> list[str]:
    """Return the HTTP version of each response in the client's log, ignoring other output."""
    lines = log.read_text(encoding="utf-8").splitlines()
    return [line.removeprefix("answer ") for line in lines if line.startswith("answer ")]


async def wait_for_http_version(log: Path, version: str) -> None:
    """Wait until the last three responses used ``version``."""
    last: list[str] = []
    for _ in range(round(_WITHIN_S / 0.05)):
        last = read_http_versions(log)[-3:]
        if last == [version] * 3:
            return
        await asyncio.sleep(0.05)
    raise AssertionError(f"answers did not come by {version} within {_WITHIN_S:g} s; the last ones: {last}")


def test_http3_falls_back_while_udp_is_blocked(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    network_support: None,
) -> None:
    """While the fault is active, HTTP/3 fails and service continues over HTTP/2. HTTP/3 returns after the revert."""
    caddy = require_http3_tools(shutil.which("caddy", path=str(Path(sys.executable).parent)) or shutil.which("caddy"))
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    (tmp_path / "Caddyfile").write_text(CADDYFILE, encoding="utf-8")
    browser = SUPPORT / "lab/http3_browser.py"
    text = SERVER.format(caddy=caddy, caddyfile=tmp_path / "Caddyfile", python=sys.executable, browser=browser)
    described = load_environment(text.encode(), path="http3.yaml").value
    assert described is not None
    environment = ProcessEnvironment.prepare(
        tmp_path / "environment", described, environment_id="http3", marker=ulid(SystemClock()), overrides={}
    )

    async def work() -> None:
        try:
            await environment.deploy()
            log = Path(environment.data_folder) / "browser" / "browser.log"
            await wait_for_http_version(log, "HTTP/3")
            before = await environment.observe()
            fault = CATALOGUE["udp-blocked"]
            aim = Aim(
                node="silent",
                targets=("edge",),
                members=("edge",),
                clients=("browser",),
                parameters=fault.completed({}),
                lasting=Duration.parse("1m"),
            )
            for call in fault.inject(aim):
                await environment.pull(call)
            await wait_for_http_version(log, "HTTP/2")
            held = await environment.observe()
            assert fault.effect(aim, "edge", before, held) is None
            assert fault.toll is not None
            assert fault.toll(aim, "edge", before, held) is None
            assert await run_undo_calls(environment, fault.revert(aim), 5 * 10**9) == ""
            await wait_for_http_version(log, "HTTP/3")
            assert diff_fingerprints(before, await environment.observe()) == ()
        finally:
            assert await environment.teardown() == ()
            await environment.close()

    asyncio.run(work())
