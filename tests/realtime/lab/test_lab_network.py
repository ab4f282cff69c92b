"""Tests in an isolated network: partitions, latency, and killing any lab process at any time."""

import os
import signal
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from meshkit_chaos.environments.kinds.reopen import open_environment
from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.faults import SWITCH
from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.network.network_traces import NetworkTraces  # the tests of the network look for the same traces
from tests.support.lab.lab_runs import (
    WAIT_TIMEOUT_S,
    LabRun,
    Sandbox,
    assert_passed,
    assert_undone,
    kill_both,
    read_env_status,
    wait_for,
)

ID = "standing-network"


def find_switch_pid(lab: Sandbox) -> int:
    """Return the pid of the sandbox's only network switch."""
    (found,) = [seen.pid for seen in lab.alive() if f"MESHKIT_CHAOS_MEMBER={SWITCH}" in seen.words]
    return found


@pytest.mark.sample(1)
@pytest.mark.parametrize("scenario", ["leader-isolated", "leader-slow"])
def test_etcd_survives_network_faults(networked_etcd: Sandbox, scenario: str) -> None:
    """An isolated leader is replaced and a slow one stays. Each fault takes effect, is reverted and leaves nothing."""
    run = networked_etcd.run(scenario)
    run.reached(ev.FaultInjected)
    traces = NetworkTraces.of(run.marker)
    assert_passed(run)
    assert all(effect.bit for effect in run.events(ev.EffectObserved))
    assert run.events(ev.RevertDone)
    traces.assert_gone()
    assert not networked_etcd.left()


def kill_point(kind: type, phase: str = "") -> Any:
    return pytest.param(kind, phase, id=phase or kind.__name__)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("kind", "phase"),
    [
        kill_point(ev.FaultInjected),
        kill_point(ev.DeployIntended),
        kill_point(ev.DeployDone),
        kill_point(ev.FaultIntended),
        kill_point(ev.RevertIntended),
        kill_point(ev.PhaseEntered, "settle"),
        kill_point(ev.TeardownIntended),
    ],
)
def test_killed_runner_leaves_no_network_behind(
    networked_etcd: Sandbox, note_time: Callable[[str, float], None], kind: type, phase: str
) -> None:
    """The watchdog kills the members and the switch, which removes the namespaces, and the run counts as crashed."""
    run = networked_etcd.run("leader-isolated")
    run.reached(kind, where=lambda event: not phase or event.phase == phase)
    run.strike()
    assert run.ended() == -signal.SIGKILL
    note_time(f"network, runner killed: {phase or kind.__name__}", networked_etcd.gone(what="network"))
    assert assert_undone(run).outcome == "crashed"


def test_a_run_whose_switch_was_killed_aborts(networked: Sandbox) -> None:
    """If the network switch dies, the run aborts immediately as dirty and names the switch."""
    run = networked.run("leader-isolated-long")
    run.reached(ev.FaultInjected)
    traces = NetworkTraces.of(run.marker)
    os.kill(find_switch_pid(networked), signal.SIGKILL)
    assert run.ended() == 3
    verdict = assert_undone(run)
    assert (verdict.outcome, verdict.environment) == ("aborted", "dirty")
    assert "network-switch" in run.said()
    assert [died.member for died in run.events(ev.MemberDied)] == [SWITCH]
    assert "network-switch has crashed, so the members' network and all network faults" in run.said()
    assert "there is nothing to recover" in " ".join(run.printed().split())
    assert "clean up first" not in run.printed()
    traces.assert_gone()


def test_recover_cleans_up_after_runner_watchdog_and_switch_die(networked: Sandbox) -> None:
    """With runner, watchdog and switch all dead, ``recover`` finds the members by their marker and removes everything."""
    run = networked.run("leader-isolated-long")
    run.reached(ev.FaultInjected)
    traces = NetworkTraces.of(run.marker)
    switch = find_switch_pid(networked)
    kill_both(run)
    os.kill(switch, signal.SIGKILL)
    assert networked.members()
    code, stdout, stderr = networked.command("recover", str(run.folder))
    assert code == 0, stdout + stderr
    traces.assert_gone()
    assert_undone(run)


@pytest.fixture
def standing(networked: Sandbox, monkeypatch: pytest.MonkeyPatch) -> Iterator[Sandbox]:
    """A persistent environment of three members and their network."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(networked.state))
    code, _, said = networked.command("env", "up", str(networked.folder / "lab.yaml"), "--name", ID)
    assert code == 0, said
    assert len(networked.members()) == 4
    traces = NetworkTraces.of(marker_of(networked))
    yield networked
    code, _, said = networked.command("env", "down", ID)
    assert code == 0, said
    assert not networked.left()
    traces.assert_gone()


def marker_of(lab: Sandbox) -> str:
    environment = open_environment(environment_folder(ID))
    assert environment is not None
    return environment.marker


def run_on(lab: Sandbox, scenario: str, out: str) -> LabRun:
    return lab.run(scenario, "--env", ID, out=out)


def test_watchdog_lifts_partition_in_persistent_environment(standing: Sandbox, note_time: Callable[[str, float], None]) -> None:
    """The watchdog removes the partition, the fingerprint matches, and the next run is accepted."""
    run = run_on(standing, "leader-isolated-long", "first")
    run.reached(ev.FaultInjected)
    run.strike()
    run.ended()
    wait_for(lambda: run.events(ev.EnvironmentVerified), within=WAIT_TIMEOUT_S, what="the watchdog has undone")
    wait_for(lambda: not any(seen.is_watchdog for seen in standing.alive()), within=60, what="the watchdog goes")
    assert run.events(ev.EnvironmentVerified)[-1].clean
    assert (run.verdict().outcome, run.verdict().environment) == ("crashed", "clean")
    assert_passed(run_on(standing, "leader-slow", "second"))


def test_recover_lifts_partition_when_both_are_dead(standing: Sandbox) -> None:
    """With runner and watchdog dead, runs are rejected until ``recover`` has removed the partition."""
    run = run_on(standing, "leader-isolated-long", "first")
    run.reached(ev.FaultInjected)
    kill_both(run)
    assert read_env_status(standing)[1]["needs_recover"]
    assert run_on(standing, "leader-slow", "second").ended() == 3
    code, stdout, stderr = standing.command("recover", ID)
    assert code == 0, stdout + stderr
    assert not read_env_status(standing)[1]["needs_recover"]
    assert_passed(run_on(standing, "leader-slow", "third"))


def test_persistent_network_with_a_dead_switch_is_dirty(standing: Sandbox) -> None:
    """Only a new deployment can fix this: ``recover`` reports the dead switch, and ``env down`` removes the rest."""
    run = run_on(standing, "leader-isolated-long", "first")
    run.reached(ev.FaultInjected)
    switch = find_switch_pid(standing)
    kill_both(run)
    os.kill(switch, signal.SIGKILL)
    code, stdout, stderr = standing.command("recover", ID)
    assert code == 3
    assert f"{SWITCH} is down" in stdout + stderr


def test_lint_scrapes_members_from_inside_their_network(standing: Sandbox) -> None:
    """Lint queries the members inside their network, because the same addresses may mean other hosts outside it."""
    code, stdout, stderr = standing.command("lint", "--target", "--env", ID, str(standing.folder / "chaos-scenarios.yaml"))
    assert code == 0, stdout + stderr
    text = (standing.folder / "chaos-scenarios.yaml").read_text(encoding="utf-8")
    (standing.folder / "wrong.yaml").write_text(text.replace("node_is_leader", "node_is_lader"), encoding="utf-8")
    code, stdout, stderr = standing.command("lint", "--target", "--env", ID, str(standing.folder / "wrong.yaml"))
    assert code == 4, stdout + stderr
    assert "node_is_leader" in stdout + stderr


def test_two_concurrent_networks_do_not_interfere(networked: Sandbox) -> None:
    """Each run has its own members, addresses and switch, and both pass."""
    runs = [networked.run("leader-isolated", out=f"out-{number}") for number in range(2)]
    for run in runs:
        run.reached(ev.FaultInjected)
    hosts = {
        member.metrics.partition("//")[2].partition(":")[0] for run in runs for member in run.events(ev.DeployDone)[0].members
    }
    assert len(hosts) == 6
    for run in runs:
        assert_passed(run)
    assert not networked.left()


def test_scenario_is_not_run_if_no_network_can_be_created(networked: Sandbox) -> None:
    """The scenario is reported as not-run with the reason and exit code 2, and nothing is deployed."""
    if os.geteuid() != 0:
        pytest.skip("needs root: the device is taken away in a mount namespace of the run's own")
    without_tun = ("unshare", "-m", "sh", "-c", 'mount --bind /dev/null /dev/net/tun && exec "$@"', "sh")
    out = networked.folder / "out"
    file = str(networked.folder / "chaos-scenarios.yaml")
    words = ("run", "leader-slow", "--file", file, "--out", str(out), "--seed", "7")
    run = networked.start(*words, scenario="leader-slow", out=out, within=without_tun)
    assert run.ended() == 2
    assert "network cannot be created" in run.said() + run.printed()
    assert "not run  leader-slow" in run.printed()
    assert not networked.left()
