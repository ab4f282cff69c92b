"""Tests for members that run as another user: their groups, home, own directory and actions."""

import asyncio
import hashlib
import os
import pwd
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.environments.commands import processes
from meshkit_chaos.environments.kinds.process.disk import disks_unavailable_reason
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.kinds.process.impairments import condition_unavailable_reason
from meshkit_chaos.environments.kinds.process.programs import require_programs
from meshkit_chaos.environments.kinds.process.users import (
    Account,
    account_to_switch_to,
    require_access,
    user_switch_unavailable_reason,
)
from meshkit_chaos.faults import Impose, Kill, MovedClock, Pause, Resume, Start, Stop
from meshkit_chaos.slo import Duration
from tests.support.run.virtual_runs import parse_test_environment

USER = "daemon"
SERVERS = """
version: 1
name: servers
kind: process
vars: {user: USER}
user: ${var.user}
members:
  - node-1
  - {name: node-2, user: root}
command: [sh, -c, "id -u; id -G; echo $HOME; cat conf; echo kept > data; exec sleep 300"]
files: {conf: "as it is\\n"}
dependencies: [{name: store, command: [sh, -c, "echo 1 > data; exec sleep 300"]}]
clients: [{name: load, command: [sleep, "300"]}]
""".replace("USER", USER)
SLEEP_DIGEST = hashlib.sha256(Path(str(shutil.which("sleep"))).read_bytes()).hexdigest()
as_root = pytest.mark.skipif(bool(user_switch_unavailable_reason()), reason=f"needs root: {user_switch_unavailable_reason()}")


def run_deployed[T](tmp_path: Path, work: Callable[[ProcessEnvironment], Awaitable[T]], text: str = SERVERS) -> T:
    """Deploy the environment, run ``work``, always tear down, and check that nothing is left."""
    environment = ProcessEnvironment.prepare(
        tmp_path / "environment",
        parse_test_environment(text),
        environment_id="servers",
        marker=ulid(SystemClock()),
        overrides={},
    )

    async def whole() -> T:
        try:
            await environment.deploy()
            return await work(environment)
        finally:
            left = await environment.teardown()
            await environment.close()
            assert left == ()
            assert processes.find_marked(environment.marker) == ()

    result = asyncio.run(whole())
    assert not Path(environment.data_folder).exists()
    return result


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


async def _nothing(environment: ProcessEnvironment) -> None:
    del environment


@as_root
def test_unknown_user_is_rejected(tmp_path: Path, golden) -> None:
    """An unknown user is rejected by name before anything is started."""
    with pytest.raises(CannotRun) as raised:
        run_deployed(tmp_path, _nothing, SERVERS.replace(f"user: {USER}", "user: nobody-of-that-name"))
    assert str(raised.value) == golden


@as_root
def test_missing_server_error_suggests_what_to_install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """A missing program is reported first. If the program is a shell, the hint names the package that adds the user."""

    def none(name: str) -> pwd.struct_passwd:
        raise KeyError(name)

    monkeypatch.setattr("pwd.getpwnam", none)
    text = SERVERS.replace(f"user: {USER}", "user: mysql")
    with pytest.raises(CannotRun) as refused:
        run_deployed(tmp_path / "user", _nothing, text)
    assert str(refused.value) == golden
    assert refused.value.hint == golden
    with pytest.raises(EnvironmentProblem) as missing:
        run_deployed(tmp_path / "program", _nothing, text.replace("command: [sh,", "command: [/no/patroni,", 1))
    assert str(missing.value) == golden
    assert missing.value.hint == golden


def test_only_root_can_start_members_as_root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """The error gives the reason, and the hint gives a command that would work."""
    monkeypatch.setattr("os.geteuid", lambda: 4321)
    with pytest.raises(CannotRun) as refused:
        run_deployed(tmp_path, _nothing)
    assert str(refused.value) == golden
    assert refused.value.hint == golden


def test_non_root_runs_all_members_as_itself(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """``user`` is for servers that will not run as root, so for other callers it is ignored and need not exist."""
    monkeypatch.setattr("os.geteuid", lambda: 4321)

    async def work(environment: ProcessEnvironment) -> set[str]:
        return {owner_of(environment, name) for name in ("node-1", "store", "load")}

    text = SERVERS.replace(", user: root", "").replace(f"user: {USER}", "user: nobody-of-that-name")
    assert run_deployed(tmp_path, work, text) == {pwd.getpwuid(os.getuid()).pw_name}


@as_root
def test_inaccessible_program_is_reported(tmp_path: Path) -> None:
    """If the user cannot run the program, the hint names the directory that the user cannot enter."""
    program = tmp_path / "program"
    program.write_text("#!/bin/sh\nexec sleep 300\n", encoding="utf-8")
    program.chmod(0o755)
    tmp_path.chmod(0o700)
    with pytest.raises(EnvironmentProblem, match=f"user '{USER}' has no access to"):
        run_deployed(
            tmp_path,
            _nothing,
            SERVERS.replace('{name: load, command: [sleep, "300"]}', f"{{name: load, command: [{program}]}}"),
        )


@as_root
def test_inaccessible_script_is_reported_before_anything_starts(tmp_path: Path) -> None:
    """The interpreter is accessible, but its argument is not."""
    (script := tmp_path / "load.sh").write_text("sleep 300\n", encoding="utf-8")
    tmp_path.chmod(0o700)
    text = SERVERS.replace('{name: load, command: [sleep, "300"]}', f"{{name: load, command: [sh, {script}]}}")
    with pytest.raises(EnvironmentProblem, match=f"cannot be read, because user '{USER}' has no access to"):
        require_programs(parse_test_environment(text))


@as_root
@pytest.mark.skipif(bool(disks_unavailable_reason()), reason="this machine cannot mount a disk")
def test_disks_need_the_capability_to_mount() -> None:
    """Root lacks it in many containers."""
    code = f"from {disks_unavailable_reason.__module__} import disks_unavailable_reason as reason; print(reason())"
    assert b"CAP_SYS_ADMIN" in subprocess.check_output(["setpriv", "--bounding-set=-sys_admin", sys.executable, "-c", code])


@pytest.mark.parametrize("linked", ["the program", "its directory"])
def test_link_through_an_inaccessible_directory_is_reported(linked: str) -> None:
    """The user can reach both the first link and the final target, but not the link between them."""
    stranger = Account(name="stranger", uid=54321, gid=54321, groups=(), home="/")
    with tempfile.TemporaryDirectory() as name:  # pytest's own directories are private
        folder, is_program = Path(name), linked == "the program"
        folder.chmod(0o755)
        (folder / "private").mkdir(mode=0o700)
        (folder / "private/hop").symlink_to("/bin/sh" if is_program else "/bin")
        (folder / "link").symlink_to("private/hop")
        program = folder / ("link" if is_program else "link/sh")
        with pytest.raises(EnvironmentProblem, match=f"has no access to {folder / 'private'}"):
            require_access(stranger, program)
        (folder / "private").chmod(0o755)
        require_access(stranger, program)


@as_root
def test_inaccessible_data_folder_is_rejected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Deployment fails if the user cannot enter the temporary directory."""
    closed = tmp_path / "closed"
    closed.mkdir(mode=0o700)
    monkeypatch.setattr("tempfile.tempdir", str(closed))
    with pytest.raises(CannotRun, match="it has no access to"):
        run_deployed(tmp_path, _nothing)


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
