"""Tests that the script which measures a pod's limits understands both versions of cgroups."""

import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from meshkit_chaos.environments.kinds.kubernetes.actions.usage import CgroupSample, build_meter_pod

UID = "aebfc66c-bc9c-4703-bc78-1309b965d6c4"
ID = "5" * 64


def sample_of(root: Path, files: dict[str, str], shell: list[str]) -> CgroupSample:
    """Run the meter script on a fake cgroup tree made of ``files``, and return its first sample."""
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(f"{text}\n")
    _, *arguments = build_meter_pod({}, image="any", node="any", pod_uid=UID)["spec"]["containers"][0]["command"]
    with subprocess.Popen([*shell, *arguments, root], stdout=subprocess.PIPE, text=True) as script:
        assert script.stdout is not None
        sample = CgroupSample.parse(script.stdout.readline())
        script.kill()
    assert sample is not None
    return sample


V1 = f"kubepods/burstable/pod{UID}"
V2 = f"kubepods.slice/kubepods-pod{UID.replace('-', '_')}.slice"
LAYOUTS = {
    "version 1": {
        f"cpu,cpuacct/{V1}/{ID}/cpu.stat": "nr_periods 90\nnr_throttled 2\nthrottled_time 7",
        f"cpu,cpuacct/{V1}/{ID}/cpuacct.usage": "1500000000",
        f"cpu,cpuacct/{V1}/cpu.stat": "nr_throttled 1",
        f"memory/{V1}/memory.failcnt": "1",
        f"memory/{V1}/memory.memsw.failcnt": "4",
        f"memory/{V1}/memory.stat": "inactive_file 0",
        f"memory/{V1}/{ID}/memory.usage_in_bytes": "5000",
        f"memory/{V1}/{ID}/memory.stat": "inactive_file 1000\ntotal_inactive_file 1000",
        f"cpu,cpuacct/kubepods/pod{UID[::-1]}/cpu.stat": "nr_throttled 99",
    },
    "version 2, with a sidecar and CRI-O": {
        f"{V2}/cpu.stat": "usage_usec 9000000\nnr_throttled 0",
        f"{V2}/memory.events": "max 104",
        f"{V2}/memory.events.local": "max 0",
        f"{V2}/crio-{ID}.scope/cpu.stat": "usage_usec 1500000\nnr_throttled 3",
        f"{V2}/crio-{ID}.scope/memory.events.local": "high 8\nmax 5\noom 0",
        f"{V2}/crio-{ID}.scope/memory.current": "5000",
        f"{V2}/crio-{ID}.scope/memory.stat": "active_file 70\ninactive_file 1000",
        f"{V2}/crio-conmon-{ID}.scope/cpu.stat": "nr_throttled 99",
        f"{V2}/crio-{'1' * 64}.scope/cpu.stat": "nr_throttled 99",
        f"{V2}/crio-{'1' * 64}.scope/memory.events.local": "max 99",
    },
}


@pytest.mark.parametrize("shell", [["sh"], *([["busybox", "sh"]] if shutil.which("busybox") else [])], ids=" ".join)
@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_script_reads_only_the_members_counters(tmp_path: Path, layout: str, shell: list[str]) -> None:
    """Hits on the pod's own cgroup count. Hits of sidecars, of other pods and from before the first sample do not."""
    sample = sample_of(tmp_path, LAYOUTS[layout], shell)
    empty = replace(sample, groups={})
    assert (sample.cpu_seconds(ID), sample.working_set(ID)) == (1.5, 4000)
    assert [sample.throttled_periods_since(first, ID, limit=0.1) for first in (empty, sample)] == [3, 0]
    assert [sample.memory_hits_since(first, ID) for first in (empty, sample)] == [5, 0]


@pytest.mark.parametrize(("member_ms", "helper_ms", "periods"), [(100, 0, 10), (92, 8, 9), (2, 98, 0), (900, 100, 0)])
def test_periods_that_a_helper_used_up_do_not_count(member_ms: int, helper_ms: int, periods: int) -> None:
    """The pod was throttled in ten periods, each with a quota of 10 ms."""
    pod = {"usage_usec": (member_ms + helper_ms) * 1000, "nr_throttled": 10}
    sample = CgroupSample(60, {".": pod, ID: {"usage_usec": member_ms * 1000}})
    assert sample.throttled_periods_since(CgroupSample(0, {}), ID, limit=0.1) == periods
