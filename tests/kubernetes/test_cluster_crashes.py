"""After the runner and its watchdog are killed, faults expire on time, and ``recover`` on another machine repairs the rest."""

import contextlib
import json
import signal
import socket
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from random import Random

import pytest

from tests.support.environments.cluster.cluster_access import output_of, process_status
from tests.support.environments.cluster.echo_system import LIMITED, EchoSystem, container, send, step, workload
from tests.support.environments.forked_command import ForkedCommand
from tests.support.environments.polling import eventually

HOLD_S, LEVER_TIMEOUT_S, LEASE_S = 3, 15, 30
TIMER_TOLERANCE_S = 2
STAGES = ("start", "injection", "hold", "revert")
TARGET, PEER = "echo-1", "echo-0"  # scaling can stop only the last member


def is_frozen(system: EchoSystem) -> bool:
    return bool({"t", "T"} & {*system.namespace.pod_cgroup(TARGET).states().values()})


def is_cut_off(system: EchoSystem) -> bool:
    return not all(any(system.echoes(PEER, one) for _ in range(2)) for one in system.namespace.addresses(TARGET))


def is_throttled(system: EchoSystem) -> bool:
    """Return whether a download that takes 25 s under the fault takes more than 2 s."""
    address, missing = system.namespace.addresses(TARGET)[0], 200_000
    with system.socket_in(PEER, address, socket.SOCK_STREAM) as client, contextlib.suppress(TimeoutError):
        client.settimeout(2)
        client.connect((address, 8000))
        client.sendall(b"GET /bytes/%d HTTP/1.1\r\n\r\n" % missing)
        deadline = time.monotonic() + 2
        while missing > 0 and time.monotonic() < deadline:
            missing -= len(client.recv(2**20))
    return missing > 0


def is_down(system: EchoSystem) -> bool:
    pods = [pod for pod in system.namespace.get("pods")["items"] if pod["metadata"]["name"] == TARGET]
    return not pods or not system.namespace.container_cgroup(TARGET).pids()


def is_limited(system: EchoSystem) -> bool:
    limits = system.namespace.container_cgroup(TARGET).limits()
    return (limits.cpu or 1) < 1 or (limits.memory or 2**27) < 2**27


def has_cordon(system: EchoSystem) -> bool:
    return any(node["spec"].get("unschedulable") for node in system.namespace.cluster.request("GET", "/api/v1/nodes")["items"])


@dataclass(frozen=True)
class Fault:
    """``effect`` measures the fault, and ``expiring`` the part of the fault that must end by itself.

    ``takes`` is roughly how many seconds the injection and the revert take, so that most kills interrupt them.
    """

    name: str
    takes: tuple[float, float]
    effect: Callable[[EchoSystem], bool] | None
    expiring: Callable[[EchoSystem], bool] | None = None
    parameters: dict = field(default_factory=dict)
    keys: dict = field(default_factory=dict)


FAULTS = {
    "pause": Fault("pause", (0.06, 0.04), is_frozen, is_frozen),
    "partition": Fault("partition", (0.15, 0.1), is_cut_off, is_cut_off),
    "bandwidth": Fault("bandwidth", (0.15, 0.1), is_throttled, is_throttled, {"rate": "64kbit"}),
    "kill": Fault("kill", (0.15, 1), is_down, is_frozen),  # a member is frozen before it is killed
    "restart": Fault("restart", (0.5, 0.03), None, is_frozen),
    "stop": Fault("stop", (1, 1), is_down),
    "scaling": Fault("stop", (0.5, 1), is_down, keys={"stop_by": "scaling"}),
    "cpu": Fault("cpu-pressure", (1, 0.5), is_limited, parameters={"share": "30%"}),
    "memory": Fault("memory-pressure", (1, 0.5), is_limited, parameters={"left": "16mb"}),
    "drain": Fault("drain-node", (1, 0.05), has_cordon),
}


def seeded_cases(*names: str) -> list:
    """Return one seed for each stage of each of these faults."""
    cases = enumerate((name, stage) for name in FAULTS for stage in STAGES)
    return [pytest.param(FAULTS[name], stage, seed, id=f"{name}-{stage}") for seed, (name, stage) in cases if name in names]


def event_times(system: EchoSystem) -> dict[str, float]:
    """Return the monotonic time of the last event of each kind in the run's journal."""
    journals = system.folder.glob("out/runs/*/*/journal.jsonl")
    lines = [json.loads(text) for path in journals for text in path.read_bytes().split(b"\n")[:-1]]
    return {line["event"]["kind"]: line["t"] / 1e9 for line in lines}


def lease_holder(system: EchoSystem) -> str:
    path = f"/apis/coordination.k8s.io/v1/namespaces/{system.namespace.name}/leases"
    return "".join(one["spec"]["holderIdentity"] for one in system.namespace.cluster.request("GET", path)["items"])


def sleep_until(instant: float) -> None:
    while (left := instant - time.monotonic()) > 0:
        time.sleep(left)


def stop_descendants(pid: int) -> list[int]:
    """Stop a process and its descendants, so that none notices the death of another, and return their ids."""
    send(pid, signal.SIGSTOP)
    children = map(int, output_of("pgrep", "--parent", pid, check=False).split())
    return [pid, *(descendant for child in children for descendant in stop_descendants(child))]


def has_exited(pid: int) -> bool:
    return process_status(pid).get("State", "Z").startswith("Z")


@contextlib.contextmanager
def killed_afterwards(command: ForkedCommand) -> Iterator[ForkedCommand]:
    try:
        yield command
    finally:
        for pid in reversed(stop_descendants(command.pid)) if command.poll() is None else ():
            send(pid, signal.SIGKILL)
        command.wait()


def run_and_kill(system: EchoSystem, fault: Fault, stage: str, rng: Random) -> None:
    """Start a run, and kill all its processes during a stage. Helpers start as soon as the run has the Lease."""
    anchor, longest = {
        "start": ("", 4 if fault.expiring else 1),
        "injection": ("fault.intended", fault.takes[0]),
        "hold": ("fault.injected", HOLD_S - 1),
        "revert": ("revert.intended", fault.takes[1]),
    }[stage]
    flags = ["--allow-cordon"] * (fault.name == "drain-node")
    with killed_afterwards(system.start("run", "--out", "out", *flags)) as command:
        while not (anchor in event_times(system) if anchor else lease_holder(system)):
            assert command.poll() is None, system.output
            time.sleep(0.01 if stage in {"injection", "revert"} else 0.1)
        sleep_until(event_times(system).get(anchor, time.monotonic()) + rng.uniform(0, longest))
        assert command.poll() is None, system.output
        if anchor:  # finding the runner among the descendants would take longer than some injections
            send(system.journal_pid("run.started"), signal.SIGSTOP)
    if "watchdog.started" in event_times(system):
        eventually(lambda: has_exited(system.journal_pid("watchdog.started")), what="the watchdog is dead", within=10)
    assert "writer.changed" not in event_times(system)


def on_another_machine(system: EchoSystem, *words: str) -> str:
    """Run a command without the dead run's state, assert that the command succeeds, and return its output."""
    assert system.run(*words, MESHKIT_CHAOS_STATE=str(system.folder / "other-state")) == 0, system.output
    return system.output


def assert_restored(system: EchoSystem) -> None:
    system.assert_nothing_left()
    assert system.namespace.get("statefulset", "echo")["spec"]["replicas"] == 2
    assert [pod["metadata"]["name"] for pod in system.namespace.get("pods")["items"]] == [PEER, TARGET]
    assert [check.__name__ for check in (has_cordon, is_limited, is_down, is_cut_off) if check(system)] == []


def check_crash(system: EchoSystem, fault: Fault, stage: str, seed: int) -> None:
    rng = Random(f"crash/{seed}")
    steps = step(fault.name, f"{HOLD_S}s", on=TARGET, **fault.parameters), {"wait": "30s"}
    system.describe(*steps, scenario={"blast_radius": {"members": 2}}, lever_timeout=f"{LEVER_TIMEOUT_S}s", **fault.keys)
    run_and_kill(system, fault, stage, rng)
    killed, times, holder = time.monotonic(), event_times(system), lease_holder(system)
    (system.folder / "out").rename(system.folder / "lost-results")
    assert holder
    if fault.effect and "fault.injected" in times and "revert.intended" not in times:
        eventually(lambda: fault.effect(system), what="the fault outlives the run", within=10)
    if fault.expiring and "fault.intended" in times:
        sleep_until(times.get("fault.injected", killed) + HOLD_S + 2 * LEVER_TIMEOUT_S + TIMER_TOLERANCE_S)
        assert not fault.expiring(system), "the fault has not expired"
    if stage == "hold" and fault.expiring:  # in other stages, `recover` may have to wait for the Lease
        sleep_until(killed + LEASE_S + TIMER_TOLERANCE_S)
    elif stage == "hold":
        system.expire_lease()
    plan = on_another_machine(system, "plan")
    assert (f"{holder} died" if stage == "hold" else holder) in plan
    assert "`count`" not in plan
    on_another_machine(system, "recover", "--env", "echo.yaml", "--wait", "1m")
    assert_restored(system)


@pytest.mark.sample("pause-hold")
@pytest.mark.parametrize(("fault", "stage", "seed"), seeded_cases(*FAULTS.keys() - {"drain"}))
def test_faults_expire_or_are_recovered(namespace, fault, stage, seed):
    """Freezes and network faults end by their deadline, ``plan`` names the dead run, and ``recover`` leaves nothing."""
    check_crash(EchoSystem(namespace, workload(container(resources=LIMITED))), fault, stage, seed)


@pytest.mark.sample("drain-hold")
@pytest.mark.usefixtures("whole_cluster")
@pytest.mark.parametrize(("fault", "stage", "seed"), seeded_cases("drain"))
def test_a_drain_is_recovered(namespace, fault, stage, seed):
    """``recover`` uncordons the node, and needs no flag for that."""
    check_crash(EchoSystem(namespace), fault, stage, seed)


def test_the_watchdog_cleans_up_after_the_runner(namespace):
    """A killed member, a freeze and a partition are all reverted without ``recover``, long before any could expire."""
    faults = step("partition", "5m", on=TARGET), step("pause", "5m", on=PEER), step("kill", "5m", on=TARGET)
    branches = [[{"wait": f"{1 + 2 * number}s"}, fault] for number, fault in enumerate(faults)]
    system = EchoSystem(namespace).describe({"parallel": branches}, scenario={"blast_radius": {"members": 2}})
    with killed_afterwards(system.start("run", "--out", "out")) as command:
        eventually(lambda: is_down(system), what=lambda: system.output, within=90)
        assert all(words in str(system.find_leftovers()) for words in ("is frozen", "meshkit_chaos"))
        for pid in {command.pid, system.journal_pid("run.started")}:
            send(pid, signal.SIGKILL)
        command.wait()
    eventually(lambda: has_exited(system.journal_pid("watchdog.started")), what="the watchdog ends", within=120)
    assert {"writer.changed", "environment.verified"} <= event_times(system).keys()
    assert_restored(system)


@pytest.mark.sample(1)
@pytest.mark.parametrize("name", ["partition", "bandwidth", "pause"])
def test_a_fault_is_recovered_long_before_it_expires(namespace, name):
    """The helpers of the dead run are still running."""
    fault = FAULTS[name]
    system = EchoSystem(namespace).describe(step(name, "5m", on=TARGET, **fault.parameters))
    run_and_kill(system, fault, "hold", Random(1))
    assert fault.effect(system)
    system.expire_lease()
    on_another_machine(system, "recover", "--env", "echo.yaml", "--wait", "1m")
    assert_restored(system)


@pytest.mark.sample(1)
@pytest.mark.usefixtures("whole_cluster")
@pytest.mark.parametrize("command", [("recover", "echo.yaml"), ("run", "--allow-cordon")], ids=["recover", "run"])
def test_a_drain_in_a_runs_own_namespace_is_recovered(namespace, tmp_path, command):
    """The record of the cordon would be deleted with the namespace."""
    (tmp_path / "echo.json").write_text(json.dumps(workload(replicas=1)))
    system = EchoSystem(namespace, workload(replicas=1))
    system.describe(step("drain-node", "8s"), namespace=None, deploy={"manifests": ["echo.json"]})
    run_and_kill(system, FAULTS["drain"], "hold", Random(1))
    assert has_cordon(system)
    sleep_until(time.monotonic() + LEASE_S * (command[0] == "run"))
    on_another_machine(system, *command)
    assert not has_cordon(system)
    assert "meshkit-chaos-run-" not in namespace.kubectl("get", "namespaces")


@pytest.mark.usefixtures("whole_cluster")
def test_a_dead_run_on_a_persistent_namespace_is_reported(namespace, tmp_path):
    """Another machine must not delete what ``env up`` created. The advice works."""
    (tmp_path / "echo.json").write_text(json.dumps(workload(replicas=1)))
    system = EchoSystem(namespace, workload(replicas=1))
    system.describe(step("drain-node", "1m"), namespace=None, deploy={"manifests": ["echo.json"]})
    assert system.run("env", "up", "echo.yaml") == 0, system.output
    with killed_afterwards(system.start("run", "--env", "echo", "--out", "out", "--allow-cordon")):
        system.wait_for_event("fault.injected")
    assert system.run("recover", "echo.yaml", MESHKIT_CHAOS_STATE=str(tmp_path / "other-state")) == 3, system.output
    copy = json.loads((tmp_path / "echo.yaml").read_text()) | {
        "namespace": system.output.split("`namespace: ")[1].split("`")[0]
    }
    del copy["deploy"]
    (tmp_path / "copy.yaml").write_text(json.dumps(copy))
    on_another_machine(system, "recover", "copy.yaml")
    assert not has_cordon(system)
    assert system.run("env", "down", "echo") == 0, system.output


def test_recover_finds_a_crash_loop_that_no_runner_saw(namespace):
    """After the runner's death, the other member serves for 10 seconds at a time."""
    script = "python3 -m http.server 8000 & until [ -e /data/sick ]; do sleep 1; done; sleep 10; exit 1"
    system = EchoSystem(namespace, workload(container(command=["sh", "-c", script]), replicas=2))
    system.describe(step("pause", f"{HOLD_S}s", on=TARGET), {"wait": "30s"})
    run_and_kill(system, FAULTS["pause"], "hold", Random(0))
    system.expire_lease()
    namespace.kubectl("exec", PEER, "--", "sh", "-c", ": >/data/sick")
    eventually(lambda: namespace.get("pod", PEER)["status"]["containerStatuses"][0]["restartCount"], what="a crash", within=60)
    assert (system.run("recover", "out", "--wait=1m"), f"{PEER} keeps crashing" in system.output) == (3, True), system.output
