"""Tests that a running project is exactly as before after a run, or that the run reports it as dirty."""

import asyncio
import shutil
from pathlib import Path

import pytest

from meshkit_chaos.faults import CpuLimit, Impose, Kill, Lift, MemoryLimit, Start, Stop, condition_name
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.compose.compose_runs import ForkingSandbox, kill_together, run_recover, wait_for_event
from tests.support.environments.compose.private_docker_engine import PrivateEngine, run_checked
from tests.support.environments.compose.small_compose_project import (
    CRASHES_ON_REQUEST,
    IDLE,
    MESH,
    RECOVERS,
    STAGING,
    deployed,
    mesh_of,
    running_project,
    shell_service,
    write_project,
    write_scenario,
)
from tests.support.environments.polling import eventually

pytestmark = pytest.mark.usefixtures("engine")
CHECKED = shell_service("true", "healthcheck: {test: [CMD, busybox, test, '!', -e, /sick], interval: 1s, retries: 1}")


def addresses(engine: PrivateEngine, *services: str) -> list[str]:
    networks = (engine.inspect(engine.container(name))["NetworkSettings"]["Networks"] for name in services)
    return [one[key] for each in networks for one in each.values() for key in ("IPAddress", "GlobalIPv6Address")]


@pytest.mark.sample(1)
@pytest.mark.parametrize("runner_dies", [False, True])
def test_an_ignored_stop_signal_leaves_the_restart_policy_working(
    corner: ForkingSandbox, engine: PrivateEngine, runner_dies: bool
) -> None:
    """After the rollback, Docker restarts the member when it crashes."""
    deaf = shell_service(f"trap 'touch /signalled' TERM; {CRASHES_ON_REQUEST}", "restart: always", "stop_grace_period: 3s")
    with running_project(corner.folder, mesh_of("[a]", STAGING), f"services: {{a: {deaf}}}"):
        write_scenario(corner.folder, "{fault: stop, target: {names: [a]}, hold: 1s}", RECOVERS)
        run = corner.run("trial")
        if runner_dies:
            eventually(lambda: "signalled" in engine.docker("diff", "staging-a-1"), within=120, what="the signal arrives")
            kill_together(run.process.pid, run.watchdog)
        assert run.ended(within=180) == (-9 if runner_dies else 2), run.said()
        assert run_recover(run)[0] == 0
        engine.docker("exec", "--detach", "staging-a-1", "busybox", "touch", "/crash")
        eventually(lambda: engine.inspect("staging-a-1")["RestartCount"] == 1, within=60, what="Docker restarts the member")


def test_sidecars_work_after_docker_has_restarted_their_member(corner: ForkingSandbox, engine: PrivateEngine) -> None:
    """One sidecar lost its network and the other died. The run fails, because only its rollback repairs them."""
    compose = f"""
services:
  a: {shell_service(CRASHES_ON_REQUEST, "restart: always")}
  b: {IDLE}
  exporter: {shell_service("httpd -p 81 -h /etc", "network_mode: 'service:a'")}
  debugger: {shell_service("true", "pid: 'service:a'")}
"""
    with running_project(corner.folder, mesh_of("[a, b]", STAGING), compose):
        exported = '  exported: {probe: {http: {url: "http://a:81/hostname"}, every: 500ms, timeout: 2s}}'
        step = "{fault: pause, target: {names: [b]}, hold: 5s, may_exit: [a]}"
        write_scenario(corner.folder, step, "{recover: exported, within: 2s, settle: 3s}", more=exported)
        run = corner.run("trial")
        wait_for_event(run, ev.FaultInjected)
        engine.docker("exec", "--detach", "staging-a-1", "busybox", "touch", "/crash")
        assert run.ended(within=180) == 1, run.said()
        assert engine.shell("staging-debugger-1", "wget -qO- a:81/hostname")


@pytest.mark.sample("running")
@pytest.mark.parametrize("mesh", [STAGING, MESH], ids=["running", "own"])
def test_hooks_and_the_grace_period_work_as_under_compose(corner: ForkingSandbox, engine: PrivateEngine, mesh: str) -> None:
    """A stop runs both hooks and waits longer than Docker's default of ten seconds. A kill runs only `post_start`."""
    hook = "[{command: [busybox, sh, -c, 'echo $$WORD >/proc/1/fd/1'], environment: {WORD: %s}}]"
    keys = (f"pre_stop: {hook % 'saved'}", f"post_start: {hook % 'configured'}", "scale: 2", "stop_grace_period: 1m30s")
    node = shell_service("trap 'sleep 12; echo drained; exit 0' TERM", *keys)
    with running_project(corner.folder, mesh_of("{service: a, replicas: 2}", mesh), f"services: {{a: {node}}}"):
        steps = ", ".join(f"{{fault: {fault}, target: {{names: [a-2]}}, hold: 1s}}" for fault in ("stop", "kill"))
        write_scenario(corner.folder, steps, RECOVERS)
        run = corner.run("trial")
        assert run.ended(within=180) in {0, 2}, run.said()
        log = engine.docker("logs", "staging-a-2") if mesh == STAGING else (run.folder / "logs/a-2/a-2.log").read_text()
        assert log.split() == ["configured", "saved", "drained", "configured", "configured"], run.said()
        assert run.record().started.plan.environment.stop_within == Duration.parse("90s")


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("ports", "code", "warns"), [("28080-28089:8080", 3, True), ("8080", 0, True), ("28090:8080", 0, False)]
)
def test_a_host_port_that_changes_is_announced(corner: ForkingSandbox, ports: str, code: int, warns: bool) -> None:
    """A port from a range is dirty, because clients rely on its number. A port without any number only gets the warning."""
    with running_project(
        corner.folder, mesh_of("[a]", STAGING), f"services: {{a: {shell_service('true', f'ports: [{ports!r}]')}}}"
    ):
        write_scenario(corner.folder, "{fault: kill, target: {names: [a]}, hold: 1s}", RECOVERS, rollback="within: 8s")
        assert ("new host ports" in corner.command("plan")[2]) == warns
        run = corner.run("trial")
        assert (run.ended(within=180), "new host ports" in run.said()) == (code, warns), run.said()


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("own_limit", "quota"), [("cpus: 0.5", "50000"), ("cpu_shares: 512", "-1"), ("cpu_quota: 70000", "70000")]
)
def test_a_cpu_limit_is_lifted_although_it_starves_the_health_check(
    corner: ForkingSandbox, engine: PrivateEngine, own_limit: str, quota: str
) -> None:
    """Thirty busy processes share the quota with the health check, whose start blocks every update of the container."""
    check = "healthcheck: {test: [CMD, busybox, 'true'], interval: 1s}"
    group = "cat /sys/fs/cgroup/cpu/cpu.cfs_quota_us /sys/fs/cgroup/cpu.max 2>/dev/null | sed 's/max/-1/; s/ .*//'"
    busy = shell_service("for n in $(seq 30); do while sleep 0.1; do :; done & done", check, own_limit)
    with running_project(corner.folder, mesh_of("[a]", STAGING), f"services: {{a: {busy}}}"):
        before = engine.things()
        write_scenario(corner.folder, "{fault: cpu-pressure, target: {names: [a]}, with: {share: 1%}, hold: 4s}", RECOVERS)
        run = corner.run("trial")
        assert run.ended(within=180) in {0, 2}, run.said()
        assert run.record().first(ev.RevertFailed) is None, run.said()
        assert "could not be observed" not in run.said()
        assert (engine.shell("staging-a-1", group).strip(), engine.things()) == (quota, before)


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("fault", "script", "code"), [("stop", "mkdir /once || touch /sick", 3), ("pause", "true", 0), ("kill", "true", 0)]
)
def test_the_run_waits_for_a_rare_health_check(
    corner: ForkingSandbox, engine: PrivateEngine, fault: str, script: str, code: int
) -> None:
    """The objective is decided long before Docker's next check."""
    check = "healthcheck: {test: [CMD, busybox, test, '!', -e, /sick], interval: 15s, retries: 1}"

    def is_healthy() -> bool:
        return engine.inspect("staging-a-1")["State"]["Health"]["Status"] == "healthy"

    with running_project(corner.folder, mesh_of("[a]", STAGING), f"services: {{a: {shell_service(script, check)}}}"):
        write_scenario(corner.folder, f"{{fault: {fault}, target: {{names: [a]}}, hold: 3s}}", RECOVERS.replace("12s", "5s"))
        eventually(is_healthy, within=60, what="the first check passes")
        run = corner.run("trial")
        assert (run.ended(within=180), is_healthy()) == (code, code == 0), run.said()
        corner.wait_for_watchdog(attempts=0)
        assert corner.command("recover", "mesh", "--accept", within=180)[0] == 0


def test_every_form_of_limit_is_restored_in_the_kernel(tmp_path: Path, engine: PrivateEngine) -> None:
    """Each fault is injected twice, because the first revert may store the same limit in another form."""
    limits = {
        "a": "mem_limit: 200m, memswap_limit: -1, cpu_period: 50000, cpu_quota: 40000",
        "b": "mem_limit: 200m, memswap_limit: 200m, cpus: 0.75",
        "c": "deploy: {resources: {limits: {memory: 100m, cpus: '1.5'}, reservations: {memory: 8m}}}",
        "d": "mem_limit: 64m, memswap_limit: 1g, cpu_period: 200000, cpu_quota: -1",
    }
    compose = "services:\n" + "".join(f"  {name}: {shell_service('true', keys)}\n" for name, keys in limits.items())
    read = "cd /sys/fs/cgroup; cat memory.*max cpu.max memory/*.limit_in_bytes cpu/cpu.cfs_* 2>/dev/null"
    read += " | sed -E 's/^[0-9]{19}$/max/'"  # 1 EiB stands for no limit

    async def work() -> None:
        async with deployed(tmp_path, mesh_of("[a, b, c, d]"), compose) as mesh:
            for name in limits:
                before = engine.shell(container := engine.container(name), read)
                for limit in (MemoryLimit(growth=0, more=2**25), CpuLimit(share=0.5)) * 2:
                    await mesh.pull(Impose(member=name, condition=limit, layer="trial", lasting=Duration.parse("10m")))
                    assert engine.shell(container, read) != before
                    await mesh.pull(Lift(member=name, condition=condition_name(limit), layer="trial"))
                    assert engine.shell(container, read) == before, (name, limit)

    asyncio.run(work())


def test_shared_memory_is_reattached_and_a_foreign_sidecar_is_named(tmp_path: Path, engine: PrivateEngine) -> None:
    """A container outside the project is not restarted."""
    reader = shell_service("true", "ipc: 'service:a'")

    async def work() -> None:
        async with deployed(
            tmp_path, mesh_of("[a]"), f"services: {{a: {shell_service('true', 'ipc: shareable')}, reader: {reader}}}"
        ) as mesh:
            member = engine.container("a")
            engine.docker(
                "run", "--detach", "--name=debug", f"--network=container:{member}", "local/busybox", "busybox", "sleep", "999"
            )
            try:
                for call in (Kill("a"), Start("a")):
                    await mesh.pull(call)
            finally:
                engine.docker("rm", "--force", "debug")
            engine.shell(member, "echo new >/dev/shm/file")
            assert engine.shell(engine.container("reader"), "cat /dev/shm/file").strip() == "new"
            assert any("with debug" in incident.message for incident in mesh.take_incidents())

    asyncio.run(work())


def test_a_redeployed_member_keeps_its_new_limit(corner: ForkingSandbox, engine: PrivateEngine) -> None:
    """The revert does not write the old container's limit to the new one."""
    text = f"services: {{a: {shell_service('true', 'cpus: 0.5')}}}"
    with running_project(corner.folder, mesh_of("[a]", STAGING), text) as compose:
        write_scenario(corner.folder, "{fault: cpu-pressure, target: {names: [a]}, with: {share: 30%}, hold: 60s}", RECOVERS)
        run = corner.run("trial")
        wait_for_event(run, ev.FaultInjected)
        kill_together(run.process.pid, run.watchdog)
        run.ended(within=60)
        (corner.folder / "compose.yaml").write_text(text.replace("0.5", "0.75"))
        run_checked(*compose, "up", "--detach")
        assert corner.command("recover", "mesh", "--accept", within=180)[0] == 0
        assert engine.inspect("staging-a-1")["HostConfig"]["NanoCpus"] == 750_000_000


def test_a_dirty_project_that_was_removed_can_be_forgotten(corner: ForkingSandbox) -> None:
    """The hint of `recover` works, and ends the watchdog."""
    with running_project(corner.folder, mesh_of("[a]", STAGING), f"services: {{a: {IDLE}}}"):
        write_scenario(corner.folder, "{fault: kill, target: {names: [a]}, hold: 10s}", RECOVERS, rollback="within: 5s")
        run = corner.run("trial")
        wait_for_event(run, ev.FaultInjected)
    assert run.ended(within=180) == 3, run.said()
    folder = corner.folder / "state/environments/mesh"
    for target in ("mesh", str(run.out)):
        code, printed, said = corner.command("recover", target, "--accept", "--wait=2m", within=180)
        assert (code, f"remove {folder} " in printed + said) == (3, True), printed + said
    shutil.rmtree(folder)
    corner.wait_for_watchdog()


def test_members_get_their_addresses_back(tmp_path: Path, engine: PrivateEngine) -> None:
    """That holds in any order of starts, in several networks, and if a lower address is free. A taken address is reported."""
    both = "networks: [default, six]"
    compose = f"""
services:
  job: {IDLE}
  b: {shell_service("true", both, "depends_on: [job]")}
  a: {shell_service("true", both, "depends_on: [b]")}
networks:
  six: {{enable_ipv6: true, ipam: {{config: [{{subnet: 10.93.0.0/16, ip_range: 10.93.5.0/24}}, {{subnet: "fd00:93::/64"}}]}}}}
"""

    async def work() -> None:
        async with deployed(tmp_path, mesh_of("[a, b]"), compose) as mesh:
            engine.docker("kill", engine.container("job"))
            before = addresses(engine, "a", "b"), engine.things()
            for call in (Kill("a"), Stop("b"), Start("a"), Start("b")):
                await mesh.pull(call)
            assert (addresses(engine, "a", "b"), engine.things()) == before
            engine.docker("start", engine.container("job"))
            await mesh.pull(Kill("b"))
            engine.docker("restart", engine.container("a"))  # as a restart policy would, at the addresses of b
            await mesh.pull(Start("b"))
            (incident,) = mesh.take_incidents()
            assert (incident.where, "a had taken" in incident.message) == ("service b", True)

    asyncio.run(work())


@pytest.mark.sample("kill staging-worker-1-the service worker is no longer running")
@pytest.mark.parametrize(
    ("command", "difference"),
    [
        ("update --restart=always staging-a-1", "the restart policy of a is 'always', but was 'no'"),
        pytest.param("network connect bridge staging-a-1", "the list of networks of a is bridge, ", marks=pytest.mark.nightly),
        pytest.param("update --pids-limit=99 staging-a-1", "PidsLimit of a is 99", marks=pytest.mark.nightly),
        ("exec staging-a-1 busybox touch /sick", "the health check of a is no longer passing"),
        pytest.param("exec staging-worker-1 busybox touch /sick", "the health check of worker", marks=pytest.mark.nightly),
        ("kill staging-worker-1", "the service worker is no longer running"),
    ],
)
def test_any_change_in_the_engine_is_dirty(
    corner: ForkingSandbox, engine: PrivateEngine, command: str, difference: str
) -> None:
    """`recover` names the change, and `--accept` keeps it."""
    with running_project(
        corner.folder, mesh_of("[a, b]", STAGING), f"services: {{a: {CHECKED}, b: {IDLE}, worker: {CHECKED}}}"
    ):
        write_scenario(
            corner.folder,
            "{fault: pause, target: {names: [b]}, hold: 3s}",
            "{recover: answers, within: 3s, settle: 1s}",
            rollback="within: 4s",
        )
        run = corner.run("trial")
        wait_for_event(run, ev.FaultInjected)
        engine.docker(*command.split())
        assert run.ended(within=180) == 3, run.said()
        if "--restart" in command:
            corner.wait_for_watchdog()
        else:
            kill_together(run.watchdog)
        code, printed = run_recover(run)
        assert (code, difference in printed, "--accept" in printed) == (3, True, True), printed
        assert corner.command("recover", "mesh", "--accept", within=180)[0] == 0
        assert corner.command("env", "up", "mesh.yaml")[0] == 0
        assert run_recover(run)[0] == 0  # the same rollback that a watchdog retries


def test_a_persistent_environment_shows_usable_addresses_and_missing_containers(
    corner: ForkingSandbox, engine: PrivateEngine
) -> None:
    """The status has the container's own address, and a run names a container that was removed."""
    write_project(corner.folder, mesh_of("[a]"), f"services: {{a: {IDLE}}}")
    write_scenario(corner.folder, "{fault: kill, target: {names: [a]}, hold: 1s}", RECOVERS)
    for command in (("up", "mesh.yaml"), ("status",)):
        printed = corner.command("env", *command, within=180)[1]
        assert f"web {addresses(engine, 'a')[0]}:8080" in printed
        assert "Compose project chaos-" in printed
    engine.docker("rm", "--force", engine.container("a"))
    code, _, said = corner.command("run", "--env", "mesh")
    assert (code, "has no container for a" in said, "env down mesh" in said) == (2, True, True), said
    assert corner.command("env", "down", "mesh")[0] == 0


def test_plan_warns_of_what_a_resource_limit_can_change(corner: ForkingSandbox) -> None:
    """Docker's restart after an OOM kill can change the address, and empties a tmpfs. Docker cannot unset a CPU limit."""
    a, b = shell_service("true", "restart: always", "tmpfs: /cache", "cpus: 1"), shell_service("true", "mem_limit: 64m")
    with running_project(corner.folder, mesh_of("[a, b]", STAGING), f"services: {{a: {a}, b: {b}}}"):
        for fault, warns in (("memory-pressure, with: {left: 8mb}", True), ("pause", False)):
            write_scenario(corner.folder, f"{{fault: {fault}, target: {{names: [a]}}, hold: 1s}}", RECOVERS)
            _, _, warnings = corner.command("plan")
            assert ("IP address" in warnings, "tmpfs" in warnings) == (warns, warns), warnings
        write_scenario(corner.folder, "{fault: cpu-pressure, with: {share: 5%}, target: {count: 1}, hold: 4s}", RECOVERS)
        printed = corner.command("plan", "--format=json")[1]
        assert (printed.count("cannot unset"), "limit, so b may keep" in printed) == (1, True), printed


@pytest.mark.sample(1)
@pytest.mark.parametrize(("interval", "verify"), [("9s", ", verify: [answers]"), ("25s", ""), ("2s", ", verify: [answers]")])
def test_a_bystander_that_the_fault_broke_is_dirty(
    corner: ForkingSandbox, engine: PrivateEngine, interval: str, verify: str
) -> None:
    """It stops serving for good when it loses its peer, and Docker notices that only after the rollback's time limit."""
    check = f"healthcheck: {{test: [CMD, busybox, test, '!', -e, /sick], interval: {interval}, retries: 2}}"
    script = "sleep 4; while timeout 2 wget -qO- a:8080/hostname; do sleep 0.3; done; touch /sick; killall httpd"
    stack = f"services: {{a: {shell_service('true')}, b: {shell_service(script, check)}}}"
    with running_project(corner.folder, mesh_of("[a, b]", STAGING), stack):
        write_scenario(
            corner.folder,
            "{fault: pause, target: {names: [a]}, hold: 5s}",
            RECOVERS.replace("12s", "2s"),
            rollback=f"within: 3s{verify}",
        )
        eventually(
            lambda: engine.inspect("staging-b-1")["State"]["Health"]["Status"] == "healthy", within=60, what="b is healthy"
        )
        run = corner.run("trial")
        assert run.ended(within=180) == 3, run.said()
        engine.shell("staging-b-1", "rm /sick; httpd -p 8080 -h /etc")
        corner.wait_for_watchdog()
