"""Runs every fault of local processes through the command line, as an ordinary user with the least privilege that it needs."""

import json
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from meshkit_chaos.environments.kinds.process.impairments.cgroups import DELEGATED_SCOPE
from tests.support.conformance.fault_matrix import Variant, variants, with_proxy
from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.guest.hosted_runner import VERDICTS, HostedRunner
from tests.support.guest.small_project import DISK, NETWORK, ONE_MEMBER, environment_file, scenario_file, steps_of
from tests.support.paths import ROOT

PROJECT = ROOT
RUN = "meshkit-chaos run --allow-commands --retries 0 --out results"
AS_ROOT = 'sudo env PATH="$PATH" TMPDIR="$TMPDIR" MESHKIT_CHAOS_MACHINE=ignored'
ACTIONS = """
binaries: {release: {path: /bin/true, native: any}}
upgrade: {from: {binaries: {release: /bin/false}}}
files: {spare: for corrupt-file}
named_levers:
  drained: {do: [touch, &drained "${member.dir}/drained"], undo: [rm, -f, *drained], check: {command: [test, -e, *drained]}}
  switchover: {do: [touch, &switched "${member.dir}/switched"], check: {command: [test, -e, *switched]}}
"""


def pulling(*levers: str) -> list[Variant]:
    return [variant for variant in variants() if {*variant.fault.pulls} & {*levers}]


# By name: the faults, the environment's settings, and what comes before the command.
GROUPS = {
    "clocks": (pulling("move-clock"), ONE_MEMBER + "clock: all", ""),
    "certificates": (pulling("replace-certificate"), ONE_MEMBER, ""),
    "network": (pulling("shape"), NETWORK, "sudo modprobe tun; sudo chmod 666 /dev/net/tun;"),
    "netem": (
        [variant for variant in pulling("shape") if "port" not in variant.parameters],
        NETWORK.replace("userspace", "netem"),
        "",
    ),
    "proxy": (pulling("proxy-fault"), ONE_MEMBER, ""),
    "disk": (pulling("fill-disk", "discard-unsynced"), ONE_MEMBER + DISK, AS_ROOT),
    "io": (pulling("limit-io"), ONE_MEMBER + DISK, f"{DELEGATED_SCOPE} {AS_ROOT}"),
}
IN_SCOPE = pulling("limit-cpu", "limit-memory")
ELSEWHERE = [*IN_SCOPE, *pulling("leave", "roll-out"), *(variant for faults, _, _ in GROUPS.values() for variant in faults)]
GROUPS["processes"] = (
    [*(variant for variant in variants() if variant not in ELSEWHERE), Variant("upgrade", {})],
    ONE_MEMBER + ACTIONS,
    "",
)


@pytest.mark.parametrize("group", GROUPS)
def test_faults_take_effect_and_are_rolled_back(runner: HostedRunner, group: str) -> None:
    """Each fault of a group takes effect in turn. Root leaves nothing but the results that it was asked for."""
    faults, settings, prefix = GROUPS[group]
    environment = environment_file(settings)
    runner.write("small.yaml", with_proxy(environment) if group == "proxy" else environment)
    runner.write("chaos-scenarios.yaml", scenario_file({group: steps_of(faults)}))
    runner.step(f"{prefix} {RUN}", codes=VERDICTS)
    runner.step('sudo chown -R "$USER" results')
    assert runner.effective_faults("results") == sorted(variant.kind for variant in faults)


def test_delegated_scope_is_enough_for_cpu_and_memory(runner: HostedRunner) -> None:
    """The hint's command works for a user who is not root, although several runs share the scope."""
    runner.write("small.yaml", environment_file(ONE_MEMBER))
    runner.write("chaos-scenarios.yaml", scenario_file({variant.kind: steps_of([variant]) for variant in IN_SCOPE}))
    runner.step(f'{DELEGATED_SCOPE} TMPDIR="$TMPDIR" {RUN} --jobs 2', codes=VERDICTS)
    assert runner.effective_faults("results") == ["cpu-pressure", "memory-pressure"]


def test_privileged_container_is_enough_for_cpu_and_memory(runner: HostedRunner) -> None:
    """Root in a container sees that container's cgroup as the root, where it may limit members."""
    runner.write("small.yaml", environment_file(ONE_MEMBER))
    runner.write("chaos-scenarios.yaml", scenario_file({"limits": steps_of(IN_SCOPE)}))
    programs = {"/usr", "/lib", "/lib64", "/bin/sleep", sys.prefix, sys.base_prefix, PROJECT}
    options = [f"--volume={path}:{path}:ro" for path in programs] + [
        f"--env={name}={text}" for name, text in runner.variables.items()
    ]
    options += [f"--volume={runner.folder}:{runner.folder}", f"--workdir={runner.workspace}", "--network=none"]
    engine = PrivateEngine(Path(tempfile.mkdtemp(dir=os.environ["MESHKIT_CHAOS_ENGINE_IN"])))
    try:
        engine.start("--bridge=none", "--iptables=false")
        engine.image_of("busybox")
        argv = ["docker", "run", "--rm", "--privileged", *options, "local/busybox", *RUN.split()]
        assert subprocess.run(argv, env=os.environ | engine.variables, check=False).returncode in VERDICTS
    finally:
        engine.end()
    Path("/sys/fs/cgroup/docker").rmdir()
    runner.step('sudo chown -R "$USER" results')
    assert runner.effective_faults("results") == ["cpu-pressure", "memory-pressure"]


def test_membership_change_needs_no_privilege(runner: HostedRunner) -> None:
    """A member of the etcd example leaves and joins again. The member of the other tests has no membership API."""
    example = (PROJECT / "examples/etcd/etcd-members.yaml").read_text().partition("\nroles:")[0]
    patient = "  - --heartbeat-interval=1000\n  - --election-timeout=10000\n  - --logger"
    runner.write("small.yaml", re.sub(r"within: \w+", "within: 5m", example).replace("  - --logger", patient))
    step = {"fault": "membership-surge", "target": {"names": ["etcd-3"]}, "hold": "10s"}
    runner.write("chaos-scenarios.yaml", scenario_file({"surge": [step]}))
    runner.step(RUN, codes=VERDICTS)
    assert runner.effective_faults("results") == ["membership-surge"]


@pytest.mark.parametrize(
    ("prefix", "unsupported"),
    [
        ("", ["cpu-pressure", "memory-pressure", "io-pressure", "disk-full", "power-loss"]),
        (AS_ROOT, ["cpu-pressure", "memory-pressure", "io-pressure"]),
    ],
    ids=["user", "root"],
)
def test_doctor_names_what_lacks_a_privilege(runner: HostedRunner, prefix: str, unsupported: list[str]) -> None:
    """The privileges of the other tests are necessary, and even root does not touch the cgroup of the runner's service."""
    checks = json.loads(runner.step(f"{prefix} meshkit-chaos doctor --format json"))
    details = {check["what"].removeprefix("fault "): check["detail"] for check in checks if check["what"].startswith("fault ")}
    assert [fault for fault, detail in details.items() if not detail.startswith("supported")] == unsupported
    assert DELEGATED_SCOPE in details["cpu-pressure"]
