"""Tests for members that run as another user: their groups, home, own directory and actions."""

import asyncio
import hashlib
import os
import pwd
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.commands import processes
from meshkit_chaos.environments.kinds.process.disk import disks_unavailable_reason
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.kinds.process.impairments import condition_unavailable_reason
from meshkit_chaos.environments.kinds.process.users import (
    account_to_switch_to,
)
from meshkit_chaos.faults import Impose, Kill, MovedClock, Pause, Resume, Start, Stop
from meshkit_chaos.slo import Duration
from tests.support.environments.unprivileged_members import SERVERS, USER, as_root, run_deployed

SLEEP_DIGEST = hashlib.sha256(Path(str(shutil.which("sleep"))).read_bytes()).hexdigest()


@as_root
@pytest.mark.skipif(bool(disks_unavailable_reason()), reason="needs disks of their own")
def test_dedicated_disk_is_owned_by_the_user(tmp_path: Path) -> None:
    """The directory on a member's or dependency's own disk belongs to the configured user."""

    async def work(environment: ProcessEnvironment) -> set[str]:
        specs = {spec.name: spec for spec in environment.state.members}
        assert specs["store"].disk
        return {Path(specs[name].folder).owner() for name in ("node-1", "store")}  # noqa: ASYNC240  # two quick stat calls

    assert run_deployed(tmp_path, work, f"{SERVERS}disk: 16mb\n") == {USER}


def owner_of(environment: ProcessEnvironment, member: str) -> str:
    """Return the user that the member's main process runs as."""
    (pid,) = {process.pid for process in processes.find_marked(environment.marker) if process.member == member}
    return pwd.getpwuid(Path(f"/proc/{pid}").stat().st_uid).pw_name


@as_root
def test_member_gets_the_users_ids_home_and_files(tmp_path: Path) -> None:
    """The member has the user's ids, groups and home. The user owns its files, which the tool can read and remove."""

    async def work(environment: ProcessEnvironment) -> None:
        users = {name: owner_of(environment, name) for name in ("node-1", "node-2", "store", "load")}
        assert users == {"node-1": USER, "node-2": "root", "store": USER, "load": USER}
        folder = Path(environment.data_folder) / "node-1"
        account = account_to_switch_to(USER)
        assert account is not None
        for _ in range(1000):
            if (folder / "data").exists():
                break
            await asyncio.sleep(0.01)
        groups = " ".join(map(str, account.groups))
        assert (folder / "node-1.log").read_text().splitlines() == [str(account.uid), groups, account.home, "as it is"]
        assert {path.owner() for path in (folder, *folder.iterdir())} == {USER}

    run_deployed(tmp_path, work)


@as_root
def test_actions_work_on_another_users_process(tmp_path: Path) -> None:
    """A process of another user can be paused, stopped, killed and restarted as that same user."""

    async def work(environment: ProcessEnvironment) -> None:
        for call, up, paused in (
            (Pause("store"), True, True),
            (Resume("store"), True, False),
            (Stop("store"), False, False),
            (Start("store"), True, False),
            (Kill("store"), False, False),
            (Start("store"), True, False),
        ):
            await environment.pull(call)
            after = (await environment.observe())["store"]
            assert (after.up, after.paused) == (up, paused), call
        while after.binary_digest != SLEEP_DIGEST:
            await asyncio.sleep(0.01)  # the shell has not yet exec'd the program
            after = (await environment.observe())["store"]
        assert owner_of(environment, "store") == USER

    run_deployed(tmp_path, work)


def test_non_root_runs_all_members_as_itself(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """``user`` is for servers that will not run as root, so for other callers it is ignored and need not exist."""
    monkeypatch.setattr("os.geteuid", lambda: 4321)

    async def work(environment: ProcessEnvironment) -> set[str]:
        return {owner_of(environment, name) for name in ("node-1", "store", "load")}

    text = SERVERS.replace(", user: root", "").replace(f"user: {USER}", "user: nobody-of-that-name")
    assert run_deployed(tmp_path, work, text) == {pwd.getpwuid(os.getuid()).pw_name}


@as_root
@pytest.mark.skipif(bool(disks_unavailable_reason()), reason="this machine cannot mount a disk")
def test_disks_need_the_capability_to_mount() -> None:
    """Root lacks it in many containers."""
    code = f"from {disks_unavailable_reason.__module__} import disks_unavailable_reason as reason; print(reason())"
    assert b"CAP_SYS_ADMIN" in subprocess.check_output(["setpriv", "--bounding-set=-sys_admin", sys.executable, "-c", code])


@as_root
@pytest.mark.skipif(bool(condition_unavailable_reason("move-clock")), reason="libfaketime is not installed")
def test_clock_fault_works_for_another_user(tmp_path: Path) -> None:
    """The user's processes can read the clock offset, and no shared memory of theirs is left behind."""
    telling = 'command: [sh, -c, "while date +%s > next; do mv next told; sleep 0.02; done"]'
    text = f"version: 1\nname: clocks\nkind: process\nclock: wall\nuser: {USER}\nmembers: [node-1]\n{telling}\n"
    condition = MovedClock(ahead=-86400)

    async def work(environment: ProcessEnvironment) -> None:
        await environment.pull(Impose(member="node-1", condition=condition, layer="it", lasting=Duration(10**9)))
        assert wait_for_clock_lag(Path(environment.data_folder) / "node-1" / "told") == pytest.approx(86400, abs=5)
        (main, *_) = processes.find_marked(environment.marker)
        assert "/dev/shm/meshkit-chaos-" in (maps := read_memory_maps(main.pid))
        assert "/dev/shm/faketime" not in maps, "it could not open what is removed afterwards, and made its own"

    run_deployed(tmp_path, work, text)


def wait_for_clock_lag(told: Path) -> int:
    """Wait until the time in the file ``told`` lags the machine's clock by about a day, and return the lag in seconds."""
    while (seconds := SystemClock().wall_ns() // 10**9 - int(told.read_text(encoding="ascii"))) < 80_000:
        time.sleep(0.01)
    return seconds


def read_memory_maps(pid: int) -> str:
    return Path(f"/proc/{pid}/maps").read_text(encoding="utf-8")
