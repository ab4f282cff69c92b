"""Run the ground-truth cases on pods, with kubelets and an API server that stall for seeded periods.

The truth comes from the members' heartbeats and from their processes in /proc, so it does not depend on the stalled daemons.
"""

import contextlib
import json
import math
import os
import signal
import sys
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random
from typing import Any, Literal

from tests.support.environments.cluster.cluster_access import (
    CONTROL_PLANE,
    ZONES,
    Cgroup,
    Namespace,
    output_of,
    process_status,
)
from tests.support.environments.cluster.echo_system import HELPER, container, workload
from tests.support.environments.polling import eventually
from tests.support.ground_truth.truth_cases import MEMBERS, Case, Trouble, case_of
from tests.support.ground_truth.truth_laws import Result, Tally
from tests.support.ground_truth.truth_oracle import Injection
from tests.support.ground_truth.truth_real import MEMBER_PROGRAM, Director, run_case

REACHES = ("proxy", "direct", "port-forward")
DOWN, BACK = "down", "back"
"""Anchors that the journal lacks: the target's process has really stopped, or really runs again."""
_PODS = ("node-1", "node-2", "node-0")
"""The pod of each of ``MEMBERS``. A StatefulSet numbers its pods from 0."""
_PORT = 8000
_INTERVAL_S = 0.4
"""Also the timeout of probes. With less, hardly any run is decided while the cluster keeps the machine busy."""
_ANCHORS = ("fault.intended", "fault.injected", "revert.intended", "revert.done")
# Imports are slow on a busy machine, so a member also logs its start before them.
_LOG_START = """import sys, time
with open(sys.argv[4] + "/heartbeats", "a") as log: log.write(f"{sys.argv[1]} started {time.monotonic()}\\n")
"""


@dataclass(frozen=True, kw_only=True)
class Stall(Trouble):
    """A daemon stands still. ``delay`` counts from each event of the kind ``anchor``.

    ``kubelet`` is the kubelet of the latest fault's target, and ``kubelets`` are those of all nodes.
    """

    kind: Literal["api-server", "kubelet", "kubelets"]
    anchor: str
    delay: float = 0
    members: tuple[str, ...] = MEMBERS
    size: float = 0


def kubernetes_case_of(seed: int) -> Case:
    """Return a slower version of a seed's local case, with stalls of 0.3 to 8 s in place of the stalled runner."""
    rng = Random(f"stalled cluster/{seed}")
    troubles = tuple(
        Stall(
            kind=rng.choice(["api-server", "api-server", "kubelet", "kubelets"]),
            anchor=anchor,
            delay=rng.choice([0, rng.uniform(0, 0.2), rng.uniform(0, 1.5)]),
            length=rng.uniform(*rng.choices([(0.3, 1), (1, 3), (3, 8)], [4, 3, 3])[0]),
        )
        for anchor in rng.sample(_ANCHORS, rng.choice([1, 1, 2]))
    )
    return replace(case_of(seed, real=True, real_interval=_INTERVAL_S), troubles=troubles, keep_alive=rng.random() < 0.5)


def _with_pod_names(case: Case) -> Case:
    steps = json.loads(json.dumps(case.steps).replace(MEMBERS[-1], _PODS[-1]))
    outages = (replace(one, members=tuple(_PODS[MEMBERS.index(name)] for name in one.members)) for one in case.outages)
    return replace(case, steps=tuple(steps), outages=tuple(outages))


@dataclass
class _Effect:
    """When the process of a fault's target was seen frozen or gone, and when the member ran again."""

    member: str
    pid: int
    down: float = math.inf
    back: float = math.inf
    reverting: bool = False
    undone: bool = False


class KubernetesDirector(Director):
    """Directs one case on pods. Outages start when a process stops or runs again, which can be long after the request.

    ``stalls`` holds the machine, start and end of each stall.
    """

    def __init__(self, case: Case, folder: Path, namespace: Namespace, *, reach: str) -> None:
        super().__init__(_with_pod_names(case), folder)
        self.logs = {name: [] for name in _PODS}
        self.stalls: list[tuple[str, float, float]] = []
        self._namespace, self._cluster, self._reach = namespace, namespace.cluster, reach
        programs = {CONTROL_PLANE: "kube-apiserver"} | dict.fromkeys(ZONES, "kubelet")
        self._daemons = {machine: self._cluster.daemon_pid(machine, program) for machine, program in programs.items()}
        self._stalled: set[str] = set()
        self._effects: dict[str, _Effect] = {}  # by journal node
        self._processes: dict[str, tuple[str, int]] = {}  # by member, the machine and the host's pid
        self._target_machine = ""

    def describe(self) -> dict[str, Any]:
        return {
            "kind": "kubernetes",
            "accept_risks": ["data-loss", "unmeasured-memory"],
            "namespace": self._namespace.name,
            "members": {"statefulset": "node", "count": len(_PODS)},
            "ports": {"http": _PORT},
            "helper_image": HELPER,
            "reach": self._reach,
            "lever_timeout": "30s",
        }

    def _workload(self) -> dict:
        program = _LOG_START + MEMBER_PROGRAM.read_text()
        member = container(
            command=["python3", "-I", "-S", "-c", program, "$(POD)", "", str(_PORT), "/data"],
            env=[{"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}],
            resources={"requests": {"cpu": "500m", "memory": "32Mi"}},  # a starved member would have unscripted outages
        )
        volumes = [{"name": "data", "hostPath": {"path": str(self.shared)}}]
        return workload(member, name="node", replicas=len(_PODS), volumes=volumes)

    @contextlib.contextmanager
    def prepared(self) -> Iterator[dict[str, str]]:
        namespace = self._namespace
        with super().prepared(), contextlib.ExitStack() as stack:
            rbac = (sys.executable, "-m", "meshkit_chaos", "env", "rbac", "--account=chaos")
            if roles := output_of("env", f"--chdir={self.folder}", *rbac, check=False):
                namespace.apply(roles)
            else:  # lint rejects some seeds, and the run reports why
                yield {}
                return
            kubeconfig = namespace.kubeconfig_for("chaos")
            namespace.apply(self._workload())
            stack.callback(namespace.kubectl, "delete", "statefulset/node", "--cascade=foreground")
            stack.callback(self._stall_only, set())
            eventually(self._all_members_run, what=lambda: namespace.kubectl("get", "pods,events"))
            namespace.wait_ready("statefulset/node")
            if self._reach == "direct":
                stack.enter_context(self._cluster.network())
            yield {"KUBECONFIG": str(kubeconfig)}

    def _all_members_run(self) -> bool:
        self.step()
        return all(log and log[-1][0] == "alive" for log in self.logs.values())

    def _stall_only(self, machines: set[str]) -> None:
        for machine in machines ^ self._stalled:
            os.kill(self._daemons[machine], signal.SIGSTOP if machine in machines else signal.SIGCONT)
        self._stalled = machines

    def _find_process(self, member: str) -> None:
        for machine in ZONES:
            for pid in Cgroup(Path(f"{self._cluster.name}-{machine}")).pids():
                with contextlib.suppress(OSError):
                    if Path(f"/proc/{pid}/cmdline").read_text().endswith(f"\0{member}\0\0{_PORT}\0/data\0"):
                        self._processes[member] = machine, pid

    def step(self) -> None:
        known = {member: len(log) for member, log in self.logs.items()}
        super().step()
        self._stall_only({machine for machine, start, end in self.stalls if start <= time.monotonic() < end})
        for node, effect in self._effects.items():
            self._follow(node, effect)
        for member, log in self.logs.items():
            if any(word == "started" for word, _ in log[known[member] :]):
                self._find_process(member)

    def _follow(self, node: str, effect: _Effect) -> None:
        if effect.down == math.inf and process_status(effect.pid).get("State", "X")[0] in "tTZX":
            effect.down = time.monotonic()
            self.start_outages("injection", node)
            self.react({"kind": DOWN}, effect.down)
        if effect.back == math.inf and float(self.logs[effect.member][-1][1]) > effect.down:
            effect.back = min(instant for instant in self._instants(effect.member) if instant > effect.down)
            self.react({"kind": BACK}, effect.back)
        if effect.reverting and effect.back < math.inf and not effect.undone:
            effect.undone = True
            self.start_outages("undo", node)

    def _instants(self, member: str) -> list[float]:
        return [float(instant) for _, instant in self.logs[member]]

    def react(self, event: Mapping[str, Any], now: float) -> None:
        if event["kind"] == "fault.intended":
            self._target_machine, pid = self._processes[event["members"][0]]
            self._effects[event["node"]] = _Effect(event["members"][0], pid)
        elif event["kind"] == "revert.intended":
            self._effects[event["node"]].reverting = True
        machines = {"api-server": [CONTROL_PLANE], "kubelet": [self._target_machine], "kubelets": ZONES}
        for one in self.case.troubles:
            if one.anchor == event["kind"]:
                self.stalls += [(machine, now + one.delay, now + one.delay + one.length) for machine in machines[one.kind]]

    def injections(self) -> list[Injection]:
        """Return the injections with the times at which they took effect, in the order in which the tool requested them."""
        events = [line["event"] for line in self.lines]
        if events[-1].get("outcome") != "completed":
            return []
        undone = {event["node"] for event in events if event["kind"] == "revert.done"}
        effects = [effect for node, effect in self._effects.items() if node in undone]
        return [self._as_observed(one, effect) for one, effect in zip(super().injections(), effects, strict=True)]

    def _as_observed(self, requested: Injection, effect: _Effect) -> Injection:
        assert effect.back < math.inf, f"the run completed, but the member did not go down and come back: {effect}"
        last_beat = max(instant for instant in self._instants(effect.member) if instant < effect.down)
        complete = math.inf if requested.restart else effect.down
        return replace(requested, at=max(requested.at, last_beat), complete=complete, recovery_from=effect.back)


def check_case(case: Case, folder: Path, namespace: Namespace, tally: Tally, *, reach: str) -> Result | None:
    """Run a case and add it to the tally. It is confirmed if a daemon stalled and the oracle agrees with a verdict."""
    folder.mkdir(exist_ok=True)
    director = KubernetesDirector(case, folder, namespace, reach=reach)
    if (result := run_case(director)) is not None:
        tally.add(result)
        pairs = {(result.finding(name)["verdict"], expected.passes) for name, expected in result.expectations.items()}
        tally.counts["confirmed"] += bool(director.stalls and pairs & {("pass", True), ("fail", False)})
        (folder / "truth.txt").write_text(f"{reach} {pairs}\n{case}\n{result.truth}\n{director.stalls}\n{tally}\n")
    return result
