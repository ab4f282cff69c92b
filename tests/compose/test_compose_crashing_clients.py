"""Tests with clients and sidecars that crash when their server is down."""

import re

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.compose.compose_runs import ForkingSandbox, kill_together, wait_for_event
from tests.support.environments.compose.private_docker_engine import PrivateEngine, run_checked
from tests.support.environments.compose.small_compose_project import (
    IDLE,
    MESH,
    STAGING,
    mesh_of,
    running_project,
    shell_service,
    write_project,
    write_scenario,
)
from tests.support.environments.polling import eventually

pytestmark = pytest.mark.usefixtures("engine")

CONNECTS = "timeout 1 nc -w 1 a 8080 </dev/null"
CRASHES = f"while {CONNECTS}; do sleep 0.2; done; exit 1"
NEVER_RECONNECTS = f"rm -f /etc/ok; if {CONNECTS}; then touch /etc/ok; {CRASHES}; fi"
KILL = "{fault: kill, target: {names: [a]}, hold: 8s}"
SERVED = '  served: {probe: {http: {url: "http://%s"}, every: 500ms, timeout: 2s}}'
STUCK_CLIENT = f"services: {{a: {IDLE}, client: {shell_service(NEVER_RECONNECTS, 'restart: always', 'depends_on: [a]')}}}"


@pytest.mark.sample(1)
@pytest.mark.parametrize(("mesh", "code"), [(STAGING, 3), (MESH, 1)], ids=["running", "own"])
def test_a_client_at_the_servers_address_is_left_alone(corner: ForkingSandbox, mesh: str, code: int) -> None:
    """A restart would hide that the client never reconnects. Its answers at the old address are no recovery of the server."""
    with running_project(corner.folder, mesh_of("[a]", mesh), STUCK_CLIENT):
        write_scenario(
            corner.folder,
            KILL,
            "{recover: served, within: 6s, settle: 1s}",
            more=SERVED % "client:8080/ok",
            rollback="within: 8s",
        )
        assert ("if Docker restarts client " in corner.command("plan")[2]) == (mesh == STAGING)
        run = corner.run("trial")
        assert run.ended(within=180) == code, run.said()
        changes = [(event.indicator, event.state) for _, event in run.record().of(ev.IndicatorChanged)]
        assert (changes.count(("answers", "bad")), dict(changes)["served"]) == (1, "bad"), run.said()
        assert "client had taken its address" in " ".join(run.said().split())
        if mesh == STAGING:
            corner.wait_for_watchdog(attempts=1)
            assert corner.command("recover", "mesh", "--accept", within=180)[0] == 0


@pytest.mark.sample(1)
@pytest.mark.parametrize(("policy", "code"), [("always", 1), ("'no'", 1), ("unless-stopped", 0), ("on-failure", 3)])
def test_a_sidecar_that_exits_without_its_member_is_started(
    corner: ForkingSandbox, engine: PrivateEngine, policy: str, code: int
) -> None:
    """Docker cannot restart it while the member is down. A completed job in the same namespace does not run again."""
    script = f"httpd -p 81 -h /etc; while nc -w 1 127.0.0.1 8080 </dev/null; do sleep 0.2; done; exit {code}"
    shares = "network_mode: 'service:a'"
    sidecar, job = shell_service(script, shares, f"restart: {policy}"), shell_service("exit 0", shares)
    with running_project(corner.folder, mesh_of("[a]", STAGING), f"services: {{a: {IDLE}, agent: {sidecar}, job: {job}}}"):
        completed = engine.inspect("staging-job-1")["State"]["StartedAt"]
        write_scenario(corner.folder, KILL, "{recover: served, within: 6s, settle: 1s}", more=SERVED % "a:81/hostname")
        run = corner.run("trial")
        assert run.ended(within=180) == 0, run.said()
        assert "also restarts its sidecars" in run.said()
        assert engine.inspect("staging-job-1")["State"]["StartedAt"] == completed


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("member", "worker", "looping"),
    [
        ("mkdir /lock || { sleep 4; exit 1; }", "true", "a"),
        ("mkdir /lock || { sleep 3; exit 0; }", "true", "a"),
        ("true", f"mkdir /lock || exit 1; sleep 2; {CRASHES}", "worker"),
        ("true", f"sleep 1; {CRASHES}", ""),
    ],
    ids=["member", "exit-code-0", "worker", "worker-recovers"],
)
def test_a_crash_loop_after_the_run_is_dirty(corner: ForkingSandbox, member: str, worker: str, looping: str) -> None:
    """A stale lock makes every later start crash. New containers repair that."""
    a, other = (
        shell_service(script, "restart: always", f"networks: {{default: {{ipv4_address: 10.99.0.{number}}}}}")
        for number, script in enumerate((member, worker), 10)
    )
    text = f"services: {{a: {a}, worker: {other}}}\nnetworks: {{default: {{ipam: {{config: [{{subnet: 10.99.0.0/24}}]}}}}}}"
    with running_project(corner.folder, mesh_of("[a]", STAGING), text) as compose:
        write_scenario(corner.folder, KILL, "{recover: answers, within: 15s, settle: 1s}")
        run = corner.run("trial")
        assert run.ended(within=300) == (3 if looping else 0), run.said()
        if looping:
            # The verification may fall between two restarts, and then need not watch for the loop.
            assert re.search(rf"dirty +{looping} (keeps crashing|is down)", run.said()), run.said()
            run_checked(*compose, "up", "--detach", "--force-recreate", "--timeout=0")
            assert corner.command("recover", "mesh", "--wait=2m", within=200)[0] == 0
            corner.wait_for_watchdog()


@pytest.mark.sample(1)
@pytest.mark.parametrize(("crash", "code"), [("exit 1", 3), ("exit 0", 3), ("rm /sick; exit 1", 0)])
@pytest.mark.parametrize("journal", ["lost", "kept"])
def test_recover_finds_a_crash_loop_that_no_runner_saw(
    corner: ForkingSandbox, engine: PrivateEngine, crash: str, code: int, journal: str
) -> None:
    """The member is up for ten seconds at a time. A single crash is no loop."""
    member = shell_service(f"until test -e /sick; do sleep 1; done; sleep 10; {crash}", "restart: always")
    with running_project(corner.folder, mesh_of("[a, b]", STAGING), f"services: {{a: {IDLE}, b: {member}}}"):
        write_scenario(corner.folder, "{fault: pause, target: {names: [a]}, hold: 60s}", "{recover: answers, within: 15s}")
        run = corner.run("trial")
        wait_for_event(run, ev.EffectObserved)
        kill_together(run.process.pid, run.watchdog)
        run.ended(within=60)
        if journal == "lost":
            next(corner.folder.rglob("journal.jsonl")).unlink()
        engine.docker("exec", "staging-b-1", "busybox", "touch", "/sick")
        eventually(lambda: engine.inspect("staging-b-1")["RestartCount"], within=60, what="the member crashes")
        found, *output = corner.command("recover", "mesh", within=200)
        assert (found, "b keeps crashing" in " ".join("".join(output).split())) == (code, bool(code)), output


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("fault", "policy"),
    [("stop", "unless-stopped"), ("kill", "'no'"), ("kill", "always")],
)
def test_a_container_that_cannot_start_again_fails_with_its_error(corner: ForkingSandbox, fault: str, policy: str) -> None:
    """The run's own project is removed, so the result is a failure and not a dirty environment."""
    once = shell_service("true", f"restart: {policy}").replace("trap exit", "mkdir /lock || exit 1; trap exit")
    write_project(corner.folder, mesh_of("[a]").replace("60s", "10s"), f"services: {{a: {once}}}")
    write_scenario(corner.folder, f"{{fault: {fault}, target: {{names: [a]}}, hold: 2s}}", "{recover: answers, within: 5s}")
    run = corner.run("trial")
    assert run.ended(within=180) == 1, run.said()
    assert "File exists" in str(run.verdict().findings)
