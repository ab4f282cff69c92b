"""Faults on a single process whose exit also ends its container."""

import asyncio

import pytest

from meshkit_chaos.environments.kinds.compose.driver import DRIVER
from meshkit_chaos.environments.kinds.compose.faults.processes import ContainerProcessTable
from meshkit_chaos.faults import Impose, Lift, ProcessHit
from meshkit_chaos.slo import Duration
from tests.support.environments.compose.compose_fixtures import on_both_engines
from tests.support.environments.compose.private_podman import PrivatePodman
from tests.support.environments.compose.small_compose_project import (
    MESH,
    STAGING,
    deployed,
    mesh_of,
    running_project,
    shell_service,
    write_project,
    write_scenario,
)

pytestmark = [pytest.mark.usefixtures("engine"), on_both_engines]

SERVICE = "{image: local/busybox, restart: always, command: [busybox, sh, -c, 'sleep 3; httpd -f -p 8080 -h /etc; exit 1']}"
ANY = '  served: {probe: {http: {url: "http://${member.host}:8080/hostname"}, every: 500ms, timeout: 1s, need: any}}'


@pytest.mark.sample(1)
@pytest.mark.parametrize("fault", ["kill", "stop"])
@pytest.mark.parametrize(
    ("mesh", "targets", "objective"),
    [(STAGING, "a", "{stay: answers, during: hold, allowed: 10%}"), (MESH, "a, b", "{always: served}")],
    ids=["one", "both"],
)
def test_the_outage_is_in_the_hold_and_hits_all_targets_at_once(corner, fault, mesh, targets, objective):
    """Docker restarts the container, which serves again after three seconds."""
    with running_project(corner.folder, mesh_of("[a, b]", mesh), f"services: {{a: {SERVICE}, b: {SERVICE}}}"):
        step = f"{{fault: {fault}, target: {{names: [{targets}]}}, with: {{arguments: 'httpd -f'}}, hold: 5s}}"
        write_scenario(corner.folder, step, objective, more=ANY)
        run = corner.run("trial")
        assert run.ended(within=180) == 1, run.said()


def test_a_used_up_restart_policy_is_dirty(engine, corner):
    """The next real crash would leave the member down. The advice works."""
    with running_project(
        corner.folder, mesh_of("[a]", STAGING), f"services: {{a: {SERVICE.replace('always', 'on-failure:2')}}}"
    ):
        step = "{fault: kill, target: {names: [a]}, with: {arguments: 'httpd -f'}, hold: 18s}"
        write_scenario(corner.folder, step, "{converge: answers, within: 16s, settle: 1s}")
        assert "`on-failure` retries" in corner.command("plan")[2]
        assert [corner.command("run", "--retries=0", within=180)[0] for _ in range(2)] == [0, 3]
        engine.docker("restart", "-t0", "staging-a-1")
        assert corner.command("recover", "--wait=1m", within=120)[0] == 0


def test_the_reverts_own_stop_is_no_outside_change(corner):
    """Nothing restarts the process, so the revert restarts its container. The outage is the system's failure."""
    service = SERVICE.replace("restart: always", "stop_grace_period: 1s").replace("exit 1", "sleep 9999; exit")
    with running_project(corner.folder, mesh_of("[a]", STAGING), f"services: {{a: {service}}}"):
        step = "{fault: kill, target: {names: [a]}, with: {arguments: 'httpd -f'}, hold: 5s}"
        write_scenario(corner.folder, step, "{converge: answers, within: 2s, settle: 1s}")
        run = corner.run("trial")
        assert (run.ended(within=180), "Docker API" in run.said()) == (1, False), run.said()


@pytest.mark.sample(1)
@pytest.mark.parametrize(("policy", "code"), [("'no'", 1), ("always", 0), ("'on-failure:1'", 0)])
def test_a_member_that_only_the_revert_restarts_gives_no_pass(corner, policy, code):
    """The member crashes at its second start."""
    service = SERVICE.replace("always", policy).replace("sleep 3;", "echo >>/n; test $$(wc -l </n) != 2 || exit 1;")
    write_project(corner.folder, mesh_of("[a]"), f"services: {{a: {service}}}")
    write_scenario(corner.folder, "{fault: kill, target: {names: [a]}, hold: 3s}", "{recover: answers, within: 9s, settle: 1s}")
    run = corner.run("trial")
    assert (run.ended(within=180), "revert was retried" in run.said()) == (code, code == 1), run.said()


def test_a_retry_for_one_member_does_not_hide_the_crash_of_another(corner):
    """After their second start, one member serves for two seconds and exits, and the other is slow to get ready."""
    second_start = "echo >>/n; test $(wc -l </n) != 2 ||"
    crashes = shell_service(f"{second_start} {{ sleep 2; exit 1; }}")
    slow = shell_service("true").replace("httpd", f"{second_start.replace('$', '$$')} sleep 9; httpd")
    write_project(corner.folder, mesh_of("[a, b]").replace("60s", "6s"), f"services: {{a: {crashes}, b: {slow}}}")
    step = "{fault: kill, target: {names: [a, b]}, hold: 2s}"
    write_scenario(corner.folder, step, "{recover: answers, within: 20s, settle: 1s}", rollback="within: 1m")
    run = corner.run("trial")
    assert (run.ended(within=180), "revert was retried" in run.said()) == (1, True), run.said()


@pytest.mark.sample(1)
@pytest.mark.parametrize(("act", "members"), [("pause", "a"), ("pause", "ab"), ("stop", "a")])
def test_a_measurement_during_the_revert_leaves_no_helper(tmp_path, engine, monkeypatch, act, members):
    """A run checks its active faults periodically. Here, such a check reaches the helper only after the revert removed it."""
    service = shell_service("while :; do sleep 777; done")
    measuring, reverted, still_alive = asyncio.Event(), asyncio.Event(), ContainerProcessTable.still_alive

    async def delayed(table, targets):
        if asyncio.current_task().get_name() == "check":
            measuring.set()
            await reverted.wait()
        return await still_alive(table, targets)

    async def work():
        async with deployed(tmp_path, mesh_of("[a, b]"), f"services: {{a: {service}, b: {service}}}") as owner:
            mesh = DRIVER.open(owner.state, tmp_path / "environment")
            hit = ProcessHit(act=act, program="", arguments="^(busybox )?sleep 777")
            for member in members:
                await mesh.pull(Impose(member=member, condition=hit, layer="hit", lasting=Duration.parse("1m")))
            check = asyncio.create_task(mesh.observe(), name="check")
            await measuring.wait()
            for member in members:
                await mesh.pull(Lift(member=member, condition="hit-process", layer="hit"))
            reverted.set()
            await check
            await mesh.close()
            assert "signals" not in engine.docker("ps", "--all")

    monkeypatch.setattr(ContainerProcessTable, "still_alive", delayed)
    asyncio.run(work())


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("fault", "loop", "mesh", "code"),
    [("kill", "while :", STAGING, 3), ("stop", "for _ in 1 2 3 4", STAGING, 3), ("kill", "while :", MESH, 2)],
    ids=["keeps-crashing", "supervisor-gives-up", "copy"],
)
def test_a_process_that_does_not_stay_up_is_found(engine, corner, fault, loop, mesh, code):
    """A stale lock makes each new worker exit after two seconds. A restart of the container removes the lock."""
    if loop.startswith("for") and isinstance(engine, PrivatePodman):
        loop = "for _ in $(seq 10)"  # the fault itself takes longer there
    worker = "busybox sh -c 'mkdir /lock && exec busybox sleep 999; exec busybox sleep 2'"
    a = shell_service(f"busybox rmdir /lock; ({loop}; do {worker}; done) & true")
    with running_project(corner.folder, mesh_of("[a]", mesh), f"services: {{a: {a}}}"):
        things = engine.things()
        step = f"{{fault: {fault}, target: {{names: [a]}}, with: {{arguments: '^busybox sleep'}}, hold: 2s}}"
        write_scenario(corner.folder, step, "{stay: answers, during: hold}")
        run = corner.run("trial")
        assert (run.ended(within=240), "does not stay up" in run.said()) == (code, True), run.said()
        if code == 3:
            assert corner.command("recover", "mesh", "--wait=3m", within=300)[0] == 3
            engine.docker("restart", "-t0", "staging-a-1")
            assert corner.command("recover", "mesh", "--wait=3m", within=300)[0] == 0
        assert engine.things() == things
