"""Tests for the example plug-in, installed from its wheel, on real processes."""

import json
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
import yaml

from tests.support.plugins.plugin_packages import (
    EXAMPLE,
    GROUPS,
    install_fake_package,
    project,
    run_with_plugins,
    start_with_plugins,
)

__all__ = ["project"]  # fixtures


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    """A directory into which the example's wheel was installed."""
    folder = tmp_path_factory.mktemp("plugin")
    subprocess.run([sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", folder], cwd=EXAMPLE, check=True)
    (wheel,) = folder.glob("*.whl")
    subprocess.run(
        [sys.executable, "-m", "pip", "install", "-q", "--no-deps", "--no-index", "-t", folder / "site", wheel], check=True
    )
    return folder / "site"


def list_server_pids():
    return subprocess.run(["pgrep", "-f", f"server.py .*{Path.cwd()}"], capture_output=True, check=False).stdout.split()


def test_the_example_is_linted_planned_and_listed(installed):
    """The plug-in's keys are checked like built-in ones. Without the package, its names are unknown."""
    files = ("chaos-scenarios.yaml", "chaos-notify.yaml")
    assert [run_with_plugins(*words, site=[installed])[0] for words in (("lint", *files), ("plan",))] == [0, 0]
    faults = json.loads(run_with_plugins("list", "faults", "--format=json", site=[installed])[1])
    assert [(fault["kind"], fault["plugin"]) for fault in faults if fault["plugin"]] == [
        ("hung-restart", "chaos-example-plugin 1.0.0")
    ]
    assert run_with_plugins("lint", *files)[0] == 4
    Path("chaos-notify.yaml").write_text(Path("chaos-notify.yaml").read_text().replace("path:", "pth:"))
    code, output = run_with_plugins("lint", "chaos-notify.yaml", site=[installed])
    assert code == 4
    assert "chaos-notify.yaml:5:15" in output


def test_the_example_runs_notifies_and_passes_the_conformance_kit(installed):
    """Its records name no module, and its verdict is not replaced where the plug-in is missing or broken."""
    for words in (("run", "--out", "out"), ("notify", "send", "out")):
        code, output = run_with_plugins(*words, site=[installed])
        assert code == 0, output
    assert json.loads(Path("messages.jsonl").read_text().splitlines()[0])["title"]
    assert not any("chaos_example" in journal.read_text() for journal in Path("out").rglob("*.jsonl"))
    verdict = Path("out/verdict.json").read_bytes()
    broken = install_fake_package("import no_such_module", faults=GROUPS["faults"])
    for words in (("report",), ("judge",), ("history", "import", "--history", "other")):
        for site in ([], [broken]):
            code, output = run_with_plugins(*words, "out", "--format=json", site=site)
            assert (code, GROUPS["faults"] in output) == (2, True), output
    assert Path("out/verdict.json").read_bytes() == verdict
    code, output = run_with_plugins("test_conformance.py", site=[installed], module="pytest")
    assert code == 0, output
    assert not list_server_pids()


def test_the_kit_notices_a_teardown_that_does_nothing(installed):
    """A kind need not have a data folder for its members to be checked."""
    Path("conftest.py").write_text(
        "from chaos_example.web_servers.driver import WebServers\n"
        "real = WebServers.teardown\n"
        "async def pretend(self): return ()\n"
        "WebServers.teardown, WebServers.close = pretend, real\n"
    )
    code, output = run_with_plugins("test_conformance.py", "-k", "teardown", site=[installed], module="pytest")
    assert (code, "after teardown no member is up" in output) == (1, True), output
    assert not list_server_pids()


def test_a_momentary_fault_may_leave_the_start_to_its_revert(installed):
    """The new process is the fault's doing, so the member is not reported to have died."""
    source = (
        "from dataclasses import replace\nfrom meshkit_chaos.faults import CATALOGUE\n"
        "IT = replace(CATALOGUE['kill'], kind='blink', momentary=True, instead=(), parameters=())"
    )
    site = [installed, install_fake_package(source, faults="blink")]
    file = Path("chaos-scenarios.yaml")
    file.write_text(file.read_text().replace("fault: hung-restart", "fault: blink").replace(", hold: 3s", ""))
    _, output = run_with_plugins("run", "--out", "out", site=site)
    (run,) = json.loads(Path("out/verdict.json").read_text())["runs"]
    not_passed = {finding["id"]: finding["verdict"] for finding in run["findings"] if finding["verdict"] != "pass"}
    assert not_passed in ({}, {"recover-answers": "inconclusive"}), output  # the outage may fall between two samples


def test_the_watchdog_rolls_back_a_plugin_fault(installed):
    """If the command is killed during a plug-in's fault in a persistent environment, the watchdog reverts it."""
    assert run_with_plugins("env", "up", "web.yaml", site=[installed])[0] == 0
    try:
        code, output = run_with_plugins("env", "status", "--format=json")  # without the plug-in, the members are unknown
        assert (code, [len(one["members"]) for one in json.loads(output)]) == (2, [3])
        Path("chaos-scenarios.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("hold: 3s", "hold: 3m"))
        with start_with_plugins("run", "--env", "web", "--out", "out", site=[installed]) as process:
            for event in ("fault.injected", "environment.verified"):
                deadline = time.monotonic() + 90
                while not any(event in journal.read_text() for journal in Path("out").rglob("journal.jsonl")):
                    assert time.monotonic() < deadline, f"the journal has no {event}"
                    time.sleep(0.05)
                process.send_signal(signal.SIGKILL)
        states = [Path(f"/proc/{int(pid)}/stat").read_text().split()[2] for pid in list_server_pids()]
        assert len(states) == 3
        assert "T" not in states
        assert run_with_plugins("recover", "--wait", "1m", site=[installed])[0] == 0
    finally:
        assert run_with_plugins("env", "down", "web", site=[installed])[0] == 0
    assert not list_server_pids()


def test_an_environment_that_lacks_a_method_is_not_run(installed):
    """A missing method is rejected before the run, because the watchdog would otherwise need it only after an injection."""
    site = shutil.copytree(installed, Path("site").absolute())
    driver = site / "chaos_example/web_servers/driver.py"
    driver.write_text(driver.read_text().replace("def observe_each", "def forgotten"))
    code, output = run_with_plugins("run", site=[site])
    assert (code, list_server_pids()) == (2, [])
    assert "observe_each" in output


def test_a_resume_that_does_nothing_is_not_blamed_on_the_system(installed):
    """The member is still frozen, so the revert has failed and there is no recovery to measure."""
    site = shutil.copytree(installed, Path("site").absolute())
    driver, scenarios = site / "chaos_example/web_servers/driver.py", Path("chaos-scenarios.yaml")
    driver.write_text(driver.read_text().replace("Pause() | Resume() if", "Pause() if"))
    scenarios.write_text(scenarios.read_text().replace("within: 20s", "within: 3s"))
    run_with_plugins("run", "--out", "out", site=[site])
    (run,) = json.loads(Path("out/verdict.json").read_text())["runs"]
    verdicts = {finding["id"]: finding["verdict"] for finding in run["findings"]}
    assert (verdicts["recover-answers"], verdicts["verify-answers"], list_server_pids()) == ("inconclusive", "inconclusive", [])


def test_two_packages_cannot_provide_one_name(installed):
    """A name conflict is an error, because the winner would otherwise depend on the order of installation."""
    code, output = run_with_plugins("lint", "web.yaml", site=[installed, install_fake_package("", environments="web-servers")])
    assert code == 4
    assert "chaos-example-plugin 1.0.0 and broken 1.0" in output


def test_recovery_from_a_restart_with_a_hold_counts_from_the_revert(installed):
    """The hold is longer than the limit, so a time that included it would fail."""
    file = yaml.safe_load(Path("chaos-scenarios.yaml").read_text())
    scenario = file["scenarios"][0]
    scenario["steps"][0]["hold"], scenario["objectives"][0]["within"] = "5s", "3s"
    Path("chaos-scenarios.yaml").write_text(yaml.safe_dump(file))
    code, output = run_with_plugins("run", "--out", "out", site=[installed])
    assert code == 0, output
