"""Tests with clients that crash when their server is down, and that Docker then restarts at the server's address."""

from __future__ import annotations

import pytest
from lab_runs import Sandbox, wait_for
from private_docker_engine import PrivateEngine
from small_compose_project import STAGING, mesh_of, running_project, shell_service, write_scenario
from test_compose_crashes import kill_together, run_recover, wait_for_event
from test_compose_rollback import IDLE, RECOVERS, addresses

from meshkit_chaos.run_journal import events as ev

pytestmark = [pytest.mark.slow, pytest.mark.lab, pytest.mark.usefixtures("engine")]
CONNECTS = "timeout 1 nc -w 1 a 8080 </dev/null"
CRASHES = f"while {CONNECTS}; do sleep 0.2; done; exit 1"
NEVER_RECONNECTS = f"rm -f /etc/ok; if {CONNECTS}; then touch /etc/ok; {CRASHES}; fi"


def project(script: str, clients: int) -> str:
    client = shell_service(script, "restart: always", f"scale: {clients}", "depends_on: [a]")
    return f"services: {{a: {IDLE}, client: {client}}}"


@pytest.mark.parametrize(("fault", "hold"), [("kill", "4s"), ("kill", "300ms"), ("stop", "2s"), ("kill", "1s")])
def test_the_server_gets_its_address_back(corner: Sandbox, engine: PrivateEngine, fault: str, hold: str) -> None:
    """The repair is no outage in the verdict, and a client's answer at the old address is no recovery."""
    with running_project(corner.folder, mesh_of("[a]", STAGING), project(CRASHES, 4)):
        before, step = addresses(engine, "a"), f"{{fault: {fault}, target: {{names: [a]}}, hold: {hold}}}"
        write_scenario(corner.folder, step, RECOVERS)
        run = corner.run("trial")
        assert run.ended(within=180) == 0, run.said()
        assert addresses(engine, "a") == before, run.said()
        assert all(engine.inspect(f"staging-client-{number}")["State"]["Running"] for number in range(1, 5))
        assert [event.state for _, event in run.record().of(ev.IndicatorChanged)].count("bad") == 1, run.said()


@pytest.mark.parametrize("runner_dies", [False, True])
def test_the_repair_does_not_hide_a_stuck_client(corner: Sandbox, engine: PrivateEngine, runner_dies: bool) -> None:
    """The client works again only because of the repair, so the run fails. `recover` completes an interrupted repair."""
    with running_project(corner.folder, mesh_of("[a]", STAGING), project(NEVER_RECONNECTS, 1)):
        before = addresses(engine, "a", "client")
        served = '  served: {probe: {http: {url: "http://client:8080/ok"}, every: 500ms, timeout: 2s}}'
        step = "{fault: kill, target: {names: [a]}, hold: 8s}"
        write_scenario(corner.folder, step, "{recover: served, within: 8s, settle: 1s}", more=served)
        run = corner.run("trial")
        if runner_dies:
            wait_for_event(run, ev.RepairStarted)
            wait_for(lambda: not engine.inspect("staging-client-1")["State"]["Running"], within=60, what="the client stops")
            kill_together(run.process.pid, run.watchdog)
        assert run.ended(within=180) == (-9 if runner_dies else 1), run.said()
        assert run_recover(run)[0] == 0
        assert addresses(engine, "a", "client") == before
