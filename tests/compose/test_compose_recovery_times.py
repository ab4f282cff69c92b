"""No part of a container's recovery time is left out because the tool was still busy with the revert."""

import json

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.compose.compose_runs import ForkingSandbox
from tests.support.environments.compose.private_docker_engine import PrivateEngine, run_checked
from tests.support.environments.compose.small_compose_project import (
    STAGING,
    mesh_of,
    running_project,
    shell_service,
    write_project,
    write_scenario,
)
from tests.support.environments.polling import eventually

SLOW = json.dumps(
    {
        "image": "local/busybox",
        "stop_signal": "SIGKILL",
        "command": ["busybox", "sh", "-c", "sleep 6; exec httpd -f -p 8080 -h /etc"],
    }
)
STEPS = {
    "restart": "{fault: restart, target: {share: 100%}}",
    "kill": "{fault: kill, target: {share: 100%}, hold: 1s}",
    "stop": "{fault: stop, target: {share: 100%}, hold: 1s}",
    "separate steps": ", ".join(f"{{fault: kill, id: {name}, target: {{names: [{name}]}}}}" for name in "cba") + ", {wait: 1s}",
}


@pytest.mark.sample(1)
@pytest.mark.parametrize("steps", STEPS)
def test_a_slow_member_that_starts_first_prevents_a_pass(corner: ForkingSandbox, engine: PrivateEngine, steps: str) -> None:
    """All targets are down together, and the six seconds of the first one count against a limit just below that."""
    services = f"services: {{a: {SLOW}, b: {shell_service('true')}, c: {shell_service('true')}}}"
    with running_project(corner.folder, mesh_of("[a, b, c]", STAGING), services):
        write_scenario(corner.folder, STEPS[steps], "{recover: answers, within: 5900ms, settle: 1s}")
        run = corner.run("trial")
        assert run.ended(within=180) in {1, 2}, run.said()
        assert run.record().last(ev.RunFinished)[1].outcome == "completed"
        states = [engine.inspect(f"staging-{name}-1")["State"] for name in "abc"]
        assert max(state["FinishedAt"] for state in states) < min(state["StartedAt"] for state in states)


@pytest.mark.sample(1)
@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize(("fault", "delay", "code"), [("kill", 10, 1), ("stop", 10, 1), ("kill", 0, 0), ("pause", 10, 0)])
def test_the_delay_of_a_supervisor_counts_as_recovery_time(corner: ForkingSandbox, fault: str, delay: int, code: int) -> None:
    """The revert waits for the supervisor, but starts nothing itself."""
    script = f"while :; do busybox httpd -f -p 8080 -h /etc; sleep {delay}; done"
    member = json.dumps(json.loads(SLOW) | {"command": ["busybox", "sh", "-c", script]})
    write_project(corner.folder, mesh_of("[a]"), f"services: {{a: {member}}}")
    step = f"{{fault: {fault}, target: {{count: 1}}, with: {{arguments: httpd}}, hold: 1s}}"
    write_scenario(corner.folder, step, "{recover: answers, within: 4s, settle: 1s, disturbance: optional}")
    run = corner.run("trial")
    assert run.ended(within=180) == code, run.said()


def test_an_oom_kill_with_a_quick_restart_shows_that_the_limit_was_reached(
    corner: ForkingSandbox, engine: PrivateEngine
) -> None:
    """The member needs the memory only once, and the restart resets its counters."""
    script = "until rm /etc/grow; do sleep 0.2; done; exec dd if=/dev/zero of=/dev/null bs=200M count=1"
    with running_project(
        corner.folder, mesh_of("[a]", STAGING), f"services: {{a: {shell_service(script, 'restart: always')}}}"
    ):
        step = "{fault: memory-pressure, target: {count: 1}, with: {left: 24mb}, hold: 8s}"
        write_scenario(corner.folder, step, "{recover: answers, within: 4s, settle: 1s, disturbance: optional}")
        run = corner.run("trial")
        eventually(lambda: engine.inspect("staging-a-1")["HostConfig"]["Memory"], within=90, what="the limit is set")
        run_checked("docker", "exec", "--detach", "staging-a-1", "busybox", "touch", "/etc/grow")
        assert run.ended(within=180) == 0, run.said()
        assert engine.inspect("staging-a-1")["RestartCount"] == 1


@pytest.mark.sample(1)
@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize(
    ("resync", "code"),
    [("mv kept synced", 1), ("sleep 1; mv kept synced", 1), ("touch synced", 0), ("mv kept synced; sleep 4; touch kept", 0)],
    ids=["lost", "lost later", "kept", "restored in time"],
)
def test_verified_indicators_must_be_good_together(corner, resync: str, code: int) -> None:
    """The resynchronisation after a restart makes one indicator good, and the other, which is sampled less often, bad."""
    member = shell_service(f"cd /etc; if rm synced; then sleep 17; {resync}; else touch kept synced; fi")
    write_project(corner.folder, mesh_of("[a]"), f"services: {{a: {member}}}")
    probes = "".join(
        f"  {name}: {{probe: {{http: {{url: 'http://${{member.host}}:8080/{name}'}}, every: {every}, timeout: 1s}}}}\n"
        for name, every in (("kept", "2s"), ("synced", "200ms"))
    )
    write_scenario(
        corner.folder,
        "{fault: kill, target: {names: [a]}, hold: 3s}",
        "{recover: answers, within: 4s, settle: 1s}",
        more=probes,
        rollback="within: 20s, verify: [kept, synced]",
    )
    run = corner.run("trial")
    assert (run.ended(within=180), "kept had not recovered" in run.printed()) == (code, bool(code)), run.said()
