"""Tests for cgroup v1 and v2 on fake trees: where a cgroup may be created, and how members enter and leave it."""

import asyncio
import os
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands.processes import MarkedProcess
from meshkit_chaos.environments.kinds.process.impairments import MemberContext
from meshkit_chaos.environments.kinds.process.impairments.cgroups import CgroupTree
from meshkit_chaos.environments.kinds.process.impairments.limits import CpuLimitHandler, MemoryLimitHandler
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.faults import CpuLimit, MemoryLimit
from tests.support.run.virtual_runs import parse_test_environment

MARKER = "01ARZ3NDEKTSV4RRFFQ69G5FAV"
GROUP = f"meshkit-chaos-{MARKER}-node-1"
MESH = "version: 1\nname: it\nkind: process\nmembers: {count: 1, name: 'node-${index}'}\ncommand: [sleep, '3']\n"


def make_cgroup_tree(tmp_path: Path, *, own: str, groups: tuple[str, ...] = (), enabled: str = "cpu io memory") -> CgroupTree:
    """Build a cgroup v2 tree from plain files. ``own`` is the cgroup that the tool runs in."""
    root = tmp_path / "cgroup"
    for folder in (root, *(root / name for name in groups)):
        folder.mkdir()
        (folder / "cgroup.controllers").write_text("cpu io memory\n", encoding="ascii")
        (folder / "cgroup.subtree_control").write_text(enabled if folder == root else "", encoding="ascii")
        (folder / "cgroup.procs").touch()
    (tmp_path / "own").write_text(f"0::{own}\n", encoding="ascii")
    return CgroupTree(root, tmp_path / "own")


class NoMemberAccess:
    """A member access stub without any operations, since resource limits need none."""

    check = operate = connect = restart = None


def make_member_context(tmp_path: Path) -> MemberContext:
    """Return the context of a member with one made-up process."""
    spec = MemberSpec(name="node-1", argv=("sleep",), env={}, folder="", log="", values={})
    process = MarkedProcess(pid=4711, started=1, state="S", member="node-1")
    notes = tmp_path / "notes"
    return MemberContext(
        spec=spec,
        marker=MARKER,
        notes=notes,
        processes=(process,),
        description=parse_test_environment(MESH),
        access=NoMemberAccess(),
    )


def test_cgroup_v2_cpu_limit_is_applied_and_removed(tmp_path: Path) -> None:
    """The strictest limit is written, usage is measured, and the revert moves the member back to its original cgroup."""
    groups, one = make_cgroup_tree(tmp_path, own="/"), make_member_context(tmp_path)
    holder, folder = CpuLimitHandler(groups), groups.root / GROUP
    assert holder.unavailable_reason() == ""
    asyncio.run(holder.apply(one, [CpuLimit(share=0.5), CpuLimit(share=0.2)]))
    assert (folder / "cpu.max").read_text() == "20000 100000"
    assert (folder / "cgroup.procs").read_text() == "4711"
    (folder / "cpu.stat").write_text("usage_usec 500000\nnr_periods 9\nnr_throttled 7\n", encoding="ascii")
    seen = asyncio.run(holder.measure(one))
    assert seen is not None
    assert (seen["times held back"], seen["processes outside"], seen["share at most"]) == (7, 0, 0.2)
    assert seen["share"] * seen["seconds"] == pytest.approx(0.5)
    for _ in range(2):
        asyncio.run(holder.apply(one, []))
        assert (folder / "cpu.max").read_text() == "max 100000"
        assert (groups.root / "cgroup.procs").read_text() == "4711"
        assert asyncio.run(holder.measure(one)) is None


@pytest.mark.parametrize("version", [1, 2])
def test_memory_limit_is_relative_to_current_usage(tmp_path: Path, version: int) -> None:
    """The running process may grow by the given amount, and a replacement may use that plus the original usage."""
    groups, one = make_cgroup_tree(tmp_path, own="/"), make_member_context(tmp_path)
    if version == 1:
        (groups.root / "memory").mkdir()
        (groups.root / "memory" / "cgroup.procs").touch()
        groups.own.write_text("4:memory:/\n0::/\n", encoding="ascii")
    file = "memory.limit_in_bytes" if version == 1 else "memory.max"
    folder = (groups.root / "memory" if version == 1 else groups.root) / GROUP
    status = tmp_path / "proc" / "4711" / "status"
    status.parent.mkdir(parents=True)
    status.write_text("Name: node\nRssAnon:\t  10240 kB\n", encoding="ascii")
    holder = MemoryLimitHandler(groups, tmp_path / "proc")
    asyncio.run(holder.apply(one, [MemoryLimit(more=2**22), MemoryLimit(growth=0.5)]))
    assert (folder / file).read_text() == str(2**22)
    (folder / "memory.stat").write_text(f"{'rss' if version == 1 else 'anon'} {9 * 2**20}\n", encoding="ascii")
    asyncio.run(holder.apply(one, [MemoryLimit(more=2**22)]))
    assert (folder / file).read_text() == str(13 * 2**20)
    (folder / "memory.failcnt").write_text("3\n", encoding="ascii")
    (folder / "memory.oom_control").write_text("under_oom 0\noom_kill 1\n", encoding="ascii")
    (folder / "memory.events").write_text("low 0\nmax 3\noom_kill 1\n", encoding="ascii")
    seen = asyncio.run(holder.measure(one))
    assert seen is not None
    assert (seen["times at the limit"], seen["processes killed"], seen["processes outside"]) == (3, 1, 0)
    asyncio.run(holder.apply(one, []))
    assert (folder / file).read_text() == ("-1" if version == 1 else "max")
    assert asyncio.run(holder.measure(one)) is None


def test_foreign_cgroup_is_used_only_if_delegated(tmp_path: Path, golden) -> None:
    """A service manager's cgroup is used only once it is delegated. Member cgroups are then created beside the tool's."""
    groups = make_cgroup_tree(tmp_path, own="/ci.service/runner", groups=("ci.service", "ci.service/runner"))
    with pytest.raises(EnvironmentProblem) as raised:
        groups.locate("cpu")
    assert str(raised.value) == golden
    given = groups.root / "ci.service"
    try:
        os.setxattr(given, "user.delegate", b"1")
    except OSError:
        pytest.skip("this file system keeps no attributes of users")
    assert (groups.locate("cpu").parent, groups.locate("cpu").home) == (given, given / "runner")
    one = make_member_context(tmp_path)
    asyncio.run(CpuLimitHandler(groups).apply(one, [CpuLimit(share=0.2)]))
    assert (given / "cgroup.subtree_control").read_text() == "+cpu"
    assert (given / GROUP / "cpu.max").exists()


@pytest.mark.parametrize("own", ["ci.scope", ""], ids=["scope", "container"])
def test_processes_of_a_delegated_cgroup_move_into_a_leaf(tmp_path: Path, own: str) -> None:
    """Nothing changes before the first fault. Later runs, which start in the leaf, find the same places."""
    groups = make_cgroup_tree(tmp_path, own=f"/{own}", groups=("ci.scope",), enabled="")
    given, leaf = groups.root / own, groups.root / own / "meshkit-chaos"
    (given / "cgroup.type").touch()
    try:
        os.setxattr(groups.root / "ci.scope", "user.delegate", b"1")
    except OSError:
        pytest.skip("this file system keeps no attributes of users")
    (given / "cgroup.procs").write_text("42\n", encoding="ascii")
    first = groups.locate("cpu")
    assert (first.parent, first.home, leaf.exists()) == (given, leaf, False)
    asyncio.run(CpuLimitHandler(groups).apply(make_member_context(tmp_path), [CpuLimit(share=0.2)]))
    assert (leaf / "cgroup.procs").read_text() == "42"
    assert (given / "cgroup.subtree_control").read_text() == "+cpu"
    assert (given / GROUP / "cpu.max").exists()
    groups.own.write_text(f"0::/{leaf.relative_to(groups.root)}\n", encoding="ascii")
    assert groups.locate("memory") == first


def test_controllers_are_not_enabled_in_the_root_cgroup(tmp_path: Path, golden) -> None:
    """A controller that is disabled in the root cgroup is not enabled, since that would affect the whole machine."""
    groups = make_cgroup_tree(tmp_path, own="/", enabled="pids")
    assert CpuLimitHandler(groups).unavailable_reason() == golden


def test_cgroup_v1_never_moves_members_out_of_a_foreign_cgroup(tmp_path: Path) -> None:
    """In v1 each controller has its own tree. Members are not moved out of a cgroup that another program created."""
    root, own = tmp_path / "cgroup", tmp_path / "own"
    for name in ("cpu", "memory/engine/7"):
        (root / name).mkdir(parents=True)
    for name in ("cpu", "memory", "memory/engine/7"):
        (root / name / "cgroup.procs").touch()
    own.write_text("2:cpu,cpuacct:/\n4:memory:/engine/7\n0::/\n", encoding="ascii")
    groups = CgroupTree(root, own)
    assert groups.locate("cpu").parent == root / "cpu"
    with pytest.raises(EnvironmentProblem, match="/engine/7"):
        groups.locate("memory")
