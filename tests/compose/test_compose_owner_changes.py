"""Tests that neither a run nor its watchdog undoes what the owner of a running project does."""

import os
import shutil
import signal

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.compose.compose_runs import ForkingSandbox, kill_together, run_recover, wait_for_event
from tests.support.environments.compose.private_docker_engine import PrivateEngine, run_checked
from tests.support.environments.compose.small_compose_project import (
    CRASHES_ON_REQUEST,
    IDLE,
    RECOVERS,
    STAGING,
    mesh_of,
    running_project,
    shell_service,
    write_scenario,
)
from tests.support.environments.polling import eventually

pytestmark = pytest.mark.usefixtures("engine")

BRIEF = "within: 5s"
"""The limit for a rollback that cannot succeed."""


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "commands", [["down -t0", "create"], ["down -t0", "create", "start a"], ["up -t0 --no-start --force-recreate"]]
)
def test_the_watchdog_leaves_a_later_deployment_alone(
    corner: ForkingSandbox, engine: PrivateEngine, commands: list[str]
) -> None:
    """The member cannot start twice, so the watchdog is still retrying when the team creates new containers."""
    once = IDLE.replace("trap exit", "mkdir /lock || exit 1; trap exit")
    with running_project(corner.folder, mesh_of("[a, b]", STAGING), f"services: {{a: {once}, b: {IDLE}}}") as compose:
        write_scenario(corner.folder, "{fault: kill, target: {names: [a]}, hold: 2s}", RECOVERS, rollback=BRIEF)
        assert corner.run("trial").ended(within=180) == 3
        eventually(corner.failed_attempts, what="a first attempt")
        for words in commands:
            run_checked(*compose, *words.split())
        corner.wait_for_watchdog(attempts=2)
        assert engine.inspect("staging-b-1")["State"]["Status"] == "created"


@pytest.mark.sample(1)
@pytest.mark.parametrize(("words", "status"), [("stop -t0", "exited"), ("kill a", "exited"), ("pause a", "paused")])
def test_the_watchdog_leaves_a_repair_alone(corner: ForkingSandbox, engine: PrivateEngine, words: str, status: str) -> None:
    """The run is dirty only because a worker has exited, so no further revert can help."""
    with running_project(corner.folder, mesh_of("[a]", STAGING), f"services: {{a: {IDLE}, worker: {IDLE}}}") as compose:
        write_scenario(corner.folder, "{fault: kill, target: {names: [a]}, hold: 4s}", RECOVERS, rollback=BRIEF)
        run = corner.run("trial")
        wait_for_event(run, ev.FaultInjected)
        engine.docker("kill", "staging-worker-1")
        assert run.ended(within=180) == 3
        eventually(corner.failed_attempts, what="a first attempt")
        run_checked(*compose, *words.split())
        corner.wait_for_watchdog()
        assert engine.inspect("staging-a-1")["State"]["Status"] == status


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("second_start", "words"),
    [
        ("sleep 999", "stop -t0"),
        ("sleep 999", "kill b"),
        ("sleep 999", "pause b"),
        ("exit 1", "stop -t0"),
        ("exit 1", "stop a"),
    ],
)
def test_the_watchdog_starts_nothing_that_the_owner_stopped(
    corner: ForkingSandbox, engine: PrivateEngine, second_start: str, words: str
) -> None:
    """The target hangs or is in a crash loop after its restart, so its revert has failed and is being retried."""
    broken = shell_service("true", "restart: always").replace("trap exit", f"mkdir /lock || {second_start}; trap exit")
    mesh = mesh_of("[a, b]", STAGING).replace("60s", "10s")
    with running_project(corner.folder, mesh, f"services: {{a: {broken}, b: {IDLE}}}") as compose:
        write_scenario(corner.folder, "{fault: kill, target: {names: [a]}, hold: 2s}", RECOVERS, rollback=BRIEF)
        assert corner.run("trial").ended(within=300) == 3
        run_checked(*compose, *words.split())
        container = "staging-b-1" if words.endswith(" b") else "staging-a-1"
        stopped = engine.inspect(container)["State"]
        corner.wait_for_watchdog(attempts=2)
        assert engine.inspect(container)["State"] == stopped
        assert stopped["Status"] in {"exited", "paused"}


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("fault", "words", "status"),
    [
        ("kill", "stop b", "exited"),
        ("pause", "kill b", "exited"),
        ("pause", "pause b", "paused"),
        ("pause", "stop -t0", "exited"),
    ],
)
def test_the_watchdog_keeps_a_stop_during_the_run(
    corner: ForkingSandbox, engine: PrivateEngine, fault: str, words: str, status: str
) -> None:
    """Only `recover` starts a member that the owner stopped. A killed sidecar looks as if it had died with its member."""
    sidecar = shell_service("true", "network_mode: 'service:a'")
    services = f"services: {{a: {IDLE}, b: {IDLE}, side: {sidecar}}}"
    with running_project(corner.folder, mesh_of("[a, b]", STAGING), services) as compose:
        step = f"{{fault: {fault}, target: {{names: [a]}}, hold: 8s}}"
        write_scenario(corner.folder, step, "{recover: answers, within: 3s}", rollback=BRIEF)
        run = corner.run("trial")
        wait_for_event(run, ev.EffectObserved)
        engine.docker("kill", "staging-side-1")
        run_checked(*compose, *words.split())
        assert run.ended(within=180) == 3, run.said()
        corner.wait_for_watchdog(attempts=1)
        assert [engine.inspect(f"staging-{name}-1")["State"]["Status"] for name in ("b", "side")] == [status, "exited"]
        assert engine.inspect("staging-a-1")["State"]["Running"] == words.endswith(" b")
        assert "by itself" not in run.said()
        engine.docker("start", "staging-a-1", "staging-side-1")
        assert run_recover(run)[0] == 0


@pytest.mark.sample(1)
@pytest.mark.parametrize("recorded", [False, True])
@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_a_stop_is_kept_after_a_crash_of_the_runner(
    corner: ForkingSandbox, engine: PrivateEngine, fault: str, recorded: bool
) -> None:
    """The target and a member that crashed are restored. The others stay as their owner left them."""
    services = f"services: {{a: {IDLE}, b: {IDLE}, c: {IDLE}, d: {shell_service(CRASHES_ON_REQUEST)}}}"
    with running_project(corner.folder, mesh_of("[a, b, c, d]", STAGING), services):
        write_scenario(corner.folder, f"{{fault: {fault}, target: {{names: [a]}}, hold: 90s}}", RECOVERS)
        run = corner.run("trial")
        wait_for_event(run, ev.EffectObserved)
        if not recorded:
            os.kill(run.process.pid, signal.SIGSTOP)
        for words in ("exec -d staging-d-1 busybox touch /crash", "stop staging-b-1", "pause staging-c-1", "wait staging-d-1"):
            engine.docker(*words.split())
        for _ in range(90 if recorded else 0):  # displaces the Engine's own record of the stop
            engine.docker("update", "--restart=no", "staging-b-1", "staging-c-1", "staging-d-1")
        kill_together(run.process.pid)
        run.ended(within=60)
        corner.wait_for_watchdog(attempts=1)
        statuses = [engine.inspect(f"staging-{name}-1")["State"]["Status"] for name in "abcd"]
        assert statuses == ["running", "exited", "paused", "running"]
        assert run_recover(run)[0] == 0


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "fault",
    [
        "memory-pressure, with: {left: 32mb}",
        "kill, with: {arguments: '^(busybox )?sleep 777'}",
        "pause, with: {arguments: '^(busybox )?sleep 777'}",
    ],
)
def test_a_revert_keeps_the_stop_of_its_target(corner: ForkingSandbox, engine: PrivateEngine, fault: str) -> None:
    """These reverts would start a target that the fault had made exit."""
    service = shell_service("busybox sleep 777 & true")
    with running_project(corner.folder, mesh_of("[a]", STAGING), f"services: {{a: {service}}}") as compose:
        write_scenario(
            corner.folder,
            f"{{fault: {fault}, target: {{names: [a]}}, hold: 8s}}",
            "{recover: answers, within: 3s}",
            rollback=BRIEF,
        )
        run = corner.run("trial")
        wait_for_event(run, ev.FaultInjected)
        run_checked(*compose, "stop", "-t0")
        assert run.ended(within=180) == 3, run.said()
        corner.wait_for_watchdog(attempts=1)
        assert engine.inspect("staging-a-1")["State"]["Status"] == "exited"
        assert run_recover(run)[0] == 0


@pytest.mark.sample(1)
@pytest.mark.parametrize("words", ["stop", "stop -t0", "kill --signal=INT"])
def test_a_stop_during_the_targets_shutdown_is_kept(corner: ForkingSandbox, engine: PrivateEngine, words: str) -> None:
    """The owner's signal follows that of the fault."""
    slow = shell_service("trap 'touch /draining; sleep 6; exit' TERM")
    with running_project(corner.folder, mesh_of("[a]", STAGING), f"services: {{a: {slow}}}") as compose:
        write_scenario(
            corner.folder, "{fault: stop, target: {names: [a]}, hold: 2s}", "{recover: answers, within: 3s}", rollback=BRIEF
        )
        run = corner.run("trial")
        eventually(lambda: "draining" in engine.docker("diff", "staging-a-1"), within=120, what="the signal arrives")
        run_checked(*compose, *words.split())
        assert run.ended(within=180) == 3, run.said()
        corner.wait_for_watchdog(attempts=1)
        assert engine.inspect("staging-a-1")["State"]["Status"] == "exited"
        assert run_recover(run)[0] == 0


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("fault", "action", "broken"),
    [("pause", "pause", "b"), ("pause", "stop", "b"), ("pause", "", "b"), ("kill", "", "a"), ("pause", "pause", "")],
)
def test_recover_waits_for_a_new_health_check(
    corner: ForkingSandbox, engine: PrivateEngine, fault: str, action: str, broken: str
) -> None:
    """Docker's status is outdated when the rollback ends, and the environment's own readiness check passes."""
    service = shell_service("true", "healthcheck: {test: [CMD, busybox, test, '!', -e, /sick], interval: 8s, retries: 2}")

    def unhealthy() -> str:
        return "".join(one for one in "ab" if engine.inspect(f"staging-{one}-1")["State"]["Health"]["Status"] != "healthy")

    with running_project(corner.folder, mesh_of("[a, b]", STAGING), f"services: {{a: {service}, b: {service}}}"):
        write_scenario(corner.folder, f"{{fault: {fault}, target: {{names: [a]}}, hold: 60s}}", RECOVERS)
        eventually(lambda: not unhealthy(), within=60, what="the first checks pass")
        run = corner.run("trial")
        wait_for_event(run, ev.EffectObserved)
        kill_together(run.process.pid, run.watchdog)
        run.ended(within=60)
        if broken:
            engine.docker("cp", str(corner.folder / "compose.yaml"), f"staging-{broken}-1:/sick")
        if action:
            engine.docker(action, "staging-b-1")
        assert (run_recover(run)[0], unhealthy()) == (3 if broken else 0, broken)
        shutil.rmtree(run.out)  # without the journal, the answer is the same
        assert corner.command("recover", "mesh", within=180)[0] == (3 if broken else 0)
        assert corner.command("recover", "mesh", "--accept", within=180)[0] == 0


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("fault", "actions"),
    [("pause", "unpause pause"), ("pause", ""), ("pause", "unpause pause unpause pause"), ("kill", "start kill")],
)
def test_a_briefly_interrupted_fault_gives_no_pass(
    corner: ForkingSandbox, engine: PrivateEngine, fault: str, actions: str
) -> None:
    """The interruption comes right after the injection, and can fit between two observations."""
    with running_project(corner.folder, mesh_of("[a]", STAGING), f"services: {{a: {IDLE}}}"):
        write_scenario(corner.folder, f"{{fault: {fault}, target: {{names: [a]}}, hold: 6s}}", RECOVERS)
        run = corner.run("trial")
        wait_for_event(run, ev.EffectObserved)
        for action in actions.split():
            engine.docker(action, "staging-a-1")
        assert (run.ended(within=180) == 0) == (not actions), run.said()
        assert any(one.outside_at for _, one in run.record().of(ev.ProblemNoted)) == bool(actions)
        assert corner.command("recover", "mesh", "--wait=2m", within=240)[0] == 0
        corner.wait_for_watchdog()


@pytest.mark.sample(1)
@pytest.mark.parametrize("command", ["pause a", "pause b", "kill a", "kill other", ""])
def test_a_change_after_the_verification_is_not_clean(corner: ForkingSandbox, engine: PrivateEngine, command: str) -> None:
    """A slow probe keeps the run going after its verification. The owner's change is reported and kept."""
    member = shell_service("(busybox nc -ll -p 8081 -e busybox sleep 5 &)")
    services = f"services: {{a: {member}, b: {member}, other: {IDLE}}}"
    with running_project(corner.folder, mesh_of("[a, b]", STAGING), services):
        slow = "  slow: {probe: {http: {url: 'http://${member.host}:8081/'}, timeout: 4s, every: 1s}, good: '== 0'}"
        step, objectives = "{fault: pause, target: {names: [a]}, hold: 4s}", f"{RECOVERS}, {{stay: slow, during: hold}}"
        write_scenario(corner.folder, step, objectives, more=slow)
        run = corner.run("trial")
        wait_for_event(run, ev.EnvironmentVerified)
        if command:
            action, service = command.split()
            engine.docker(action, f"staging-{service}-1")
        assert run.ended(within=180) == (3 if command else 0), run.said()
        assert [one.clean for _, one in run.record().of(ev.EnvironmentVerified)][:2] == ([True, False] if command else [True])
        if command:
            assert engine.inspect(f"staging-{service}-1")["State"]["Status"] != "running"
            engine.docker("unpause" if action == "pause" else "start", f"staging-{service}-1")
        assert corner.command("recover", "mesh", "--wait=2m", within=240)[0] == 0
        corner.wait_for_watchdog()


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("fault", "number", "broken"),
    [("pause", signal.SIGTERM, "a"), ("kill", signal.SIGINT, "a"), ("pause", signal.SIGHUP, "b"), ("pause", signal.SIGINT, "")],
)
def test_an_interrupted_run_waits_for_health_checks(
    corner: ForkingSandbox, engine: PrivateEngine, fault: str, number: int, broken: str
) -> None:
    """Only Docker's check shows the damage. After the owner's repair, ``recover`` waits for the restarted container's check."""
    service = shell_service("true", "healthcheck: {test: [CMD, busybox, test, '!', -e, /sick], interval: 6s, retries: 2}")
    with running_project(corner.folder, mesh_of("[a, b]", STAGING), f"services: {{a: {service}, b: {service}}}") as compose:
        run_checked(*compose, "up", "--wait")
        write_scenario(corner.folder, f"{{fault: {fault}, target: {{names: [a]}}, hold: 60s}}", RECOVERS)
        run = corner.run("trial")
        wait_for_event(run, ev.EffectObserved)
        if broken:
            engine.docker("cp", str(corner.folder / "compose.yaml"), f"staging-{broken}-1:/sick")
        run.process.send_signal(number)
        assert run.ended(within=180) == (3 if broken else 2), run.said()
        if broken:
            engine.docker("exec", f"staging-{broken}-1", "busybox", "rm", "/sick")
            engine.docker("restart", "-t0", f"staging-{broken}-1")
        assert corner.command("recover", "mesh", "--wait=2m", within=240)[0] == 0
        corner.wait_for_watchdog()


@pytest.mark.sample(1)
@pytest.mark.parametrize("attempts", [1, 0, 2])
def test_a_run_that_the_watchdog_has_closed_stays_closed(corner: ForkingSandbox, engine: PrivateEngine, attempts: int) -> None:
    """Failed attempts of ``recover`` leave a dirty journal, which must not be compared with the owner's later changes."""
    with running_project(corner.folder, mesh_of("[a]", STAGING), f"services: {{a: {IDLE}, other: {IDLE}}}"):
        write_scenario(corner.folder, "{fault: pause, target: {names: [a]}, hold: 3s}", RECOVERS, rollback=BRIEF)
        run = corner.run("trial")
        wait_for_event(run, ev.EffectObserved)
        engine.docker("kill", "staging-other-1")
        assert run.ended(within=180) == 3, run.said()
        for _ in range(attempts):
            assert corner.command("recover", str(run.out), "--wait=2m", within=240)[0] == 3
        engine.docker("start", "staging-other-1")
        corner.wait_for_watchdog()
        engine.docker("kill", "staging-other-1", "staging-a-1")
        for target in (run.out, run.folder, "mesh"):
            assert corner.command("recover", str(target), within=240)[0] == 0
            assert engine.inspect("staging-a-1")["State"]["Status"] == "exited"


def test_a_run_that_was_recovered_without_its_journal_stays_closed(corner: ForkingSandbox, engine: PrivateEngine) -> None:
    """The journal turns up after the owner has stopped the run's target."""
    with running_project(corner.folder, mesh_of("[a]", STAGING), f"services: {{a: {IDLE}}}"):
        write_scenario(corner.folder, "{fault: kill, target: {names: [a]}, hold: 60s}", RECOVERS)
        run = corner.run("trial")
        wait_for_event(run, ev.EffectObserved)
        kill_together(run.process.pid, run.watchdog)
        run.ended(within=60)
        moved = run.out.rename(corner.folder / "moved")
        assert corner.command("recover", "mesh", within=180)[0] == 0
        engine.docker("kill", "staging-a-1")
        assert corner.command("recover", str(moved), within=180)[0] == 0
        assert engine.inspect("staging-a-1")["State"]["Status"] == "exited"


def test_a_run_that_a_guard_rail_aborts_waits_for_health_checks(corner: ForkingSandbox, engine: PrivateEngine) -> None:
    """Docker reports the damage only after the rollback."""
    service = shell_service("true", "healthcheck: {test: [CMD, busybox, test, '!', -e, /sick], interval: 6s, retries: 2}")
    with running_project(corner.folder, mesh_of("[a, b]", STAGING), f"services: {{a: {IDLE}, b: {service}}}") as compose:
        run_checked(*compose, "up", "--wait")
        write_scenario(corner.folder, "{fault: pause, target: {names: [a]}, hold: 60s}", RECOVERS)
        file = corner.folder / "chaos-scenarios.yaml"
        file.write_text(file.read_text().replace("steps:", "guard_rails: [{indicator: answers, bad_for: 3s}], steps:"))
        run = corner.run("trial")
        wait_for_event(run, ev.EffectObserved)
        engine.docker("exec", "staging-b-1", "busybox", "touch", "/sick")
        assert (run.ended(within=180), "guard rail" in run.said()) == (3, True), run.said()
        engine.docker("exec", "staging-b-1", "busybox", "rm", "/sick")
        corner.wait_for_watchdog()
