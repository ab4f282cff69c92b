"""Tests of whole runs with a proxy between real processes, which are those of examples/flaky-api."""

import json
import os
import shutil
import signal
import sys
import urllib.error
import urllib.request

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.lab.lab_runs import Sandbox, wait_for
from tests.support.paths import ROOT

EXAMPLE = ROOT / "examples/flaky-api"
NIGHTLY = pytest.mark.nightly


@pytest.fixture
def shop(sandbox: Sandbox) -> Sandbox:
    shutil.copytree(EXAMPLE, sandbox.folder, dirs_exist_ok=True)
    return sandbox


def replace(shop: Sandbox, file: str, old: str, new: str) -> None:
    text = (shop.folder / file).read_text(encoding="utf-8")
    assert old in text
    (shop.folder / file).write_text(text.replace(old, new), encoding="utf-8")


def run_to_end(shop: Sandbox, scenario: str, *options: str) -> tuple[int, str]:
    run = shop.run(scenario, *options)
    code = run.ended(within=240)
    assert not shop.left()
    return code, " ".join((run.said() + run.printed()).split())


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("scenario", "variable", "objective"),
    [
        ("occasional-errors", "attempts=1", "serve-prices"),
        pytest.param("hanging-api", "timeout=unlimited", "serve-pages", marks=NIGHTLY),
        pytest.param("constant-errors", "attempts=unlimited", "amplification-api", marks=[NIGHTLY, pytest.mark.punctual]),
    ],
)
def test_each_scenario_fails_one_weakness(shop: Sandbox, scenario, variable, objective) -> None:
    """The example's README promises these failures. The robust service is in test_lab_examples."""
    code, output = run_to_end(shop, scenario, "--var", variable)
    assert code == 1, output
    findings = json.loads((shop.folder / "out/verdict.json").read_bytes())["runs"][-1]["findings"]
    assert [each["id"] for each in findings if each["verdict"] == "fail" and not each["informational"]] == [objective]


def test_a_fault_that_meets_no_request_gives_no_pass(shop: Sandbox) -> None:
    """The counters show that the filter matched nothing."""
    replace(shop, "chaos-scenarios.yaml", "{status: 503}", "{path: ^/other}")
    code, output = run_to_end(shop, "constant-errors", "--retries=0")
    assert code == 2
    assert "the fault affected none of the" in output


def test_a_caller_that_also_connects_directly_gives_no_pass(shop: Sandbox) -> None:
    """A client learns the port behind the proxy at run time, where lint cannot see it."""
    script = "import socket, sys, time; s = socket.create_connection(('127.0.0.1', open(sys.argv[1]).read())); time.sleep(999)"
    client = json.dumps({"name": "batch", "command": ["python3", "-c", script, "${member.dir}/../api/port"]})
    replace(
        shop,
        "shop.yaml",
        "    ports: [http]\n",
        f'    ports: [http]\n    files: {{port: "${{member.port.http}}"}}\nclients: [{client}]\n',
    )
    code, output = run_to_end(shop, "constant-errors", "--retries=0")
    assert code == 2
    assert "batch connected to api directly" in output


@pytest.mark.sample(1)
@pytest.mark.parametrize("network", ["", pytest.param("network: isolated\n", marks=NIGHTLY)])
def test_short_direct_connections_give_no_pass(shop: Sandbox, network: str, request) -> None:
    """A client opens one connection for each request, which is closed before any sample could find its owner."""
    script = "import sys, time, urllib.request as u\nwhile True: time.sleep(1); "
    script += "u.build_opener(u.ProxyHandler({})).open(open(sys.argv[1]).read()).read()"
    client = json.dumps({"name": "batch", "command": ["python3", "-c", script, "${member.dir}/../api/url"]})
    files = 'files: {url: "http://${member.host}:${member.port.http}/"}'
    replace(shop, "shop.yaml", "    ports: [http]\n", f"    ports: [http]\n    {files}\nclients: [{client}]\n{network}")
    for file in ("api.py", "shop.py") if network else ():
        request.getfixturevalue("network_support")
        replace(shop, file, '"127.0.0.1"', '""')
    code, output = run_to_end(shop, "constant-errors", "--retries=0")
    assert code == 2
    assert "connected to api directly" in output


def test_retries_of_selected_requests_are_not_diluted(shop: Sandbox) -> None:
    """A second load calls another path of the API. The run's own probes of the API's port are no bypass."""
    api = "http://${dependency.api.host}:${dependency.api.port.http}/"
    fetch = [
        sys.executable,
        "-ISc",
        "import sys, urllib.request as u; u.build_opener(u.ProxyHandler({})).open(sys.argv[1]).read()",
        api,
    ]
    timing = {"every": "1s", "timeout": "5s"}
    probes = {"by-http": {"http": {"url": api}} | timing, "by-command": {"command": fetch} | timing}
    other = '{model: requests, rate: 50, http: {url: "http://${proxy.api.host}:${proxy.api.port}/other"}}'
    for old, new in {
        "workloads:\n": f"workloads:\n  other: {other}\n",
        "indicators:\n": "indicators:\n"
        + "".join(f"  {name}: {json.dumps({'probe': probe})}\n" for name, probe in probes.items()),
        "for: 2s, indicators: [up]": "for: 5s, indicators: [up, by-http, by-command]",
        "{status: 503}": "{path: ^/price}",
        "at_most: 8}": "at_most: 3}\n      - {serve: other, informational: true}",
    }.items():
        replace(shop, "chaos-scenarios.yaml", old, new)
    code, output = run_to_end(shop, "constant-errors", "--allow-commands")
    assert code == 1, output
    assert "api (path `^/price`) got up to" in output


def test_an_unreachable_service_is_named(shop: Sandbox) -> None:
    """The dependency listens on another port than the proxy's."""
    replace(shop, "shop.yaml", "    ports: [http]\n", "    ports: [http, admin]\n")
    replace(shop, "shop.yaml", "{protocol: http}", "{protocol: http, port: admin}")
    replace(shop, "shop.yaml", '/"}}', '/"}, within: 3s}')
    code, output = run_to_end(shop, "constant-errors", "--retries=0")
    assert code != 0
    assert "the proxy of api cannot connect to its port 'admin' within 3s: connection refused" in output


def test_a_proxy_that_dies_gives_no_verdict(shop: Sandbox) -> None:
    """The failures that follow are not the system's."""
    run = shop.run("constant-errors", "--retries=0")
    run.reached(ev.EffectObserved)
    os.kill(next(process.pid for process in shop.alive() if "proxy.server" in process.words), signal.SIGKILL)
    run.ended(within=240)
    assert run.verdict().verdict in {"invalid", "inconclusive"}
    # either the check of the fault's effect or the request counter notices it first
    assert "the fault is not active in the proxy" in run.said() or "the proxy of api is not running" in run.said()


def test_a_proxy_works_in_an_isolated_network(shop: Sandbox, network_support: None) -> None:
    """The proxy runs in its service's namespace."""
    for file in ("api.py", "shop.py"):
        replace(shop, file, '"127.0.0.1"', '""')
    replace(shop, "shop.yaml", "kind: process", "kind: process\nnetwork: isolated")
    code, output = run_to_end(shop, "constant-errors")
    assert code == 0, output


def test_the_fault_ends_after_the_runner_is_killed(shop: Sandbox) -> None:
    """In a persistent environment, the proxy outlives the runner, and the watchdog lifts the fault."""
    replace(shop, "chaos-scenarios.yaml", "hold: 4s", "hold: 60s")
    assert shop.command("env", "up", "shop.yaml", "--name", "kept", within=120)[0] == 0
    try:
        (state,) = shop.state.rglob("environment.json")
        port = json.loads(state.read_bytes())["members"][0]["values"]["proxy.api.port"]

        def status() -> int:
            try:
                with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{port}") as reply:
                    return reply.status
            except urllib.error.HTTPError as error:
                with error:
                    return error.code

        run = shop.run("constant-errors", "--env", "kept")
        run.reached(ev.EffectObserved)
        assert status() == 503
        run.strike()
        run.ended()
        wait_for(lambda: status() == 200, within=30, what="the end of the fault")
        wait_for(lambda: not any(process.is_watchdog for process in shop.alive()), within=60, what="the watchdog's exit")
    finally:
        assert shop.command("env", "down", "kept")[0] == 0
    assert not shop.left()
