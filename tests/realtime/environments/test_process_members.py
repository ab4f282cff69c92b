"""Tests for members as trivial real processes: finding them by marker, signalling, starting and stopping them."""

import asyncio
import hashlib
import os
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.environments.commands import processes
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.kinds.process.specs import find_binary
from meshkit_chaos.faults import Kill, Pause, Resume, Start, Stop
from tests.support.environments.sleeping_members import SLEEPERS, prepare_environment, run

__all__ = ["run"]  # fixtures


Run = Callable[..., object]


def test_actions_take_effect_and_are_idempotent(run: Run) -> None:
    """Kill, start, pause and resume are observable, change nothing when repeated, and affect only their member."""

    async def work(environment: ProcessEnvironment) -> None:
        before = await environment.observe()
        for call, up, paused in (
            (Pause("node-1"), True, True),
            (Pause("node-1"), True, True),
            (Resume("node-1"), True, False),
            (Resume("node-1"), True, False),
            (Kill("node-1"), False, False),
            (Kill("node-1"), False, False),
            (Start("node-1"), True, False),
            (Start("node-1"), True, False),
        ):
            await environment.pull(call)
            after = await environment.observe()
            assert (after["node-1"].up, after["node-1"].paused) == (up, paused), call
            assert after["node-2"] == before["node-2"]
        assert after["node-1"].identity != before["node-1"].identity
        assert after["node-1"].binary_digest == before["node-1"].binary_digest
        assert after["node-1"].configuration_digest == before["node-1"].configuration_digest

    run(work)


def test_a_paused_member_can_be_killed(run: Run) -> None:
    """A paused member dies immediately when killed, and is not paused after a restart."""

    async def work(environment: ProcessEnvironment) -> None:
        await environment.pull(Pause("node-2"))
        await environment.pull(Kill("node-2"))
        assert not (await environment.observe())["node-2"].up
        await environment.pull(Start("node-2"))
        assert not (await environment.observe())["node-2"].paused

    run(work)


def test_starting_a_running_member_adds_no_process(run: Run) -> None:
    """Starting a member that is already running does nothing."""

    async def work(environment: ProcessEnvironment) -> None:
        await environment.pull(Start("node-1"))
        members = [one.member for one in processes.find_marked(environment.marker)]
        assert sorted(members) == ["node-1", "node-2"]

    run(work)


def test_child_processes_are_paused_and_killed_with_member(run: Run) -> None:
    """A member's child processes inherit its marker, so they are paused and killed with it."""
    text = SLEEPERS.replace('[sleep, "300"]', '[sh, -c, "sleep 300 & sleep 300 & wait"]')

    async def work(environment: ProcessEnvironment) -> None:
        async with asyncio.timeout(5):
            while len([one for one in processes.find_marked(environment.marker) if one.member == "node-1"]) < 3:  # noqa: ASYNC110  # no event to await
                await asyncio.sleep(0.005)
        await environment.pull(Pause("node-1"))
        assert all(one.stopped for one in processes.find_marked(environment.marker) if one.member == "node-1")
        await environment.pull(Kill("node-1"))
        assert not [one for one in processes.find_marked(environment.marker) if one.member == "node-1"]
        assert [one for one in processes.find_marked(environment.marker) if one.member == "node-2"]

    run(work, text)


def test_loaded_environment_controls_the_same_members(run: Run, tmp_path: Path) -> None:
    """An environment loaded from the state directory observes and controls members that it did not start."""

    async def work(environment: ProcessEnvironment) -> None:
        other = ProcessEnvironment.load(tmp_path / "environment")
        assert other is not None
        assert await other.observe() == await environment.observe()
        await other.pull(Kill("node-1"))
        await other.pull(Start("node-1"))
        assert (await environment.observe())["node-1"].up
        await other.close()

    run(work)


def test_reused_pid_is_never_signalled() -> None:
    """A process with the expected pid but a different start time gets no signal."""
    with subprocess.Popen(["sleep", "60"]) as bystander:
        stat = processes.read_process_stat(bystander.pid)
        assert stat is not None
        meant = processes.MarkedProcess(pid=bystander.pid, started=stat[1] - 1, state="S", member="node-1")
        assert processes.signal_process(meant, signal.SIGKILL) is False
        assert bystander.poll() is None
        bystander.kill()


def test_signalling_an_exited_process_is_not_an_error() -> None:
    """Signalling a process that has exited does nothing and returns False."""
    with subprocess.Popen(["true"]) as ended:
        ended.wait()
    gone = processes.MarkedProcess(pid=ended.pid, started=1, state="S", member="node-1")
    assert processes.signal_process(gone, signal.SIGKILL) is False


def test_similar_markers_do_not_match() -> None:
    """A process is not matched if its marker is longer or shorter than ours, or appears in another variable."""
    marker = ulid(SystemClock())
    environments = (
        {processes.MARKER_VARIABLE: marker + "0"},
        {processes.MARKER_VARIABLE: marker[:-1]},
        {"NOTE": f"{processes.MARKER_VARIABLE}={marker}"},
        {f"X{processes.MARKER_VARIABLE}": marker},
    )
    others = [subprocess.Popen(["/bin/sleep", "60"], env=variables) for variables in environments]
    try:
        assert processes.find_marked(marker) == ()
        assert processes.kill_all(marker, within_s=0.2) == ()
        assert all(other.poll() is None for other in others)
    finally:
        for other in others:
            other.kill()
            other.wait()


def test_process_stat_gives_state_and_start_time() -> None:
    """The state and start time of a running process are read from /proc, and a missing pid gives None."""
    stat = processes.read_process_stat(os.getpid())
    assert stat is not None
    assert stat[0] in "RS"
    assert stat[1] > 0
    assert processes.read_process_stat(2**22 + 1) is None


def test_binary_in_sbin_is_found_without_path(monkeypatch: pytest.MonkeyPatch) -> None:
    """Debian installs servers in /usr/sbin, which is not on an ordinary user's PATH. ``chroot`` is always there."""
    monkeypatch.setenv("PATH", "/nowhere")
    assert find_binary("chroot") == "/usr/sbin/chroot"


@pytest.mark.parametrize(
    ("command", "said"),
    [
        ('["/no/such/program"]', "there is no executable '/no/such/program'"),
        ('["no-such-program-anywhere"]', "there is no executable 'no-such-program-anywhere'"),
        ('["/no/such/etcd"]', "apt-get install etcd-server, or the extra meshkit-chaos[lab]"),
        ('["/no/such/zkServer.sh"]', "apt-get install zookeeper"),
        ('["${var.sleeper}"]', "give its full path with --var sleeper=PATH"),
    ],
)
def test_missing_program_is_reported_with_a_hint(tmp_path: Path, command: str, said: str) -> None:
    """If a member's program does not exist, deployment fails and names the program or the package that provides it."""
    environment = prepare_environment(
        tmp_path, SLEEPERS.replace('[sleep, "300"]', command) + "vars: {sleeper: no-such-sleeper}\n"
    )

    async def work() -> None:
        with pytest.raises(EnvironmentProblem) as refused:
            await environment.deploy()
        await environment.close()
        assert said in f"{refused.value.message}; {refused.value.hint}"
        assert refused.value.hint

    asyncio.run(work())


def test_relative_script_argument_gets_a_hint(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Only the program is relative to the environment file, so the shell does not find its script."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "server.sh").write_text("exec sleep 300\n", encoding="utf-8")
    environment = prepare_environment(
        tmp_path, SLEEPERS.replace('[sleep, "300"]', "[sh, ./server.sh]") + "ready: {tcp: {address: '${member.host}:1'}}\n"
    )

    async def work() -> None:
        try:
            with pytest.raises(EnvironmentProblem) as refused:
                await environment.deploy()
        finally:
            await environment.teardown()
            await environment.close()
        assert "${environment.dir}/server.sh" in refused.value.hint

    asyncio.run(work())


def test_member_that_exits_before_ready_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The error names the member that exited before it was ready and quotes its last line of output."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    text = SLEEPERS.replace('[sleep, "300"]', '[sh, -c, "echo the port is taken >&2; exit 3"]')
    environment = prepare_environment(tmp_path, text + "ready: {tcp: {address: '127.0.0.1:1'}, within: 5s}\n")

    async def work() -> None:
        with pytest.raises(EnvironmentProblem, match=r"node-. exited before it was ready") as raised:
            await environment.deploy()
        assert "the port is taken" in raised.value.hint
        assert await environment.teardown() == ()
        await environment.close()

    asyncio.run(work())


def test_a_foreign_data_folder_is_never_removed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Teardown removes only a directory that it created, and reports one that lacks its marker."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    environment = prepare_environment(tmp_path)
    data = Path(environment.data_folder)
    data.mkdir()
    (data / "precious").write_text("mine")

    async def work() -> tuple[str, ...]:
        with pytest.raises(CannotRun, match="cannot be created"):
            await environment.deploy()
        left = await environment.teardown()
        await environment.close()
        return left

    (left,) = asyncio.run(work())
    assert "does not have the marker" in left
    assert (data / "precious").read_text() == "mine"


def read_environ(pid: int) -> bytes:
    return Path(f"/proc/{pid}/environ").read_bytes()


def test_members_inherit_only_essential_variables(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    """The user's environment variables do not reach the members, except for the few that programs need."""
    monkeypatch.setenv("SOMEBODYS_TOKEN", "s3cret")

    async def work(environment: ProcessEnvironment) -> None:
        member = processes.find_marked(environment.marker)[0]
        variables = read_environ(member.pid)
        assert b"SOMEBODYS_TOKEN" not in variables
        assert b"PATH=" in variables

    run(work)


def test_shared_binary_is_hashed_once(tmp_path: Path) -> None:
    """The digest is that of the running file, and it is cached for other processes of the same file."""
    copied = tmp_path / "sleeper"
    shutil.copy2("/bin/sleep", copied)
    running = [subprocess.Popen([copied, "30"]) for _ in range(2)]
    try:
        first = processes.binary_digest(running[0].pid)
        known = dict(processes._DIGESTS)
        assert first == hashlib.sha256(copied.read_bytes()).hexdigest()
        assert processes.binary_digest(running[1].pid) == first
        assert known == processes._DIGESTS
    finally:
        for process in running:
            process.kill()
            process.wait()


@pytest.mark.parametrize("method", ["members", "observe", "observe_each"])
def test_binaries_are_not_hashed_on_the_event_loop(run, monkeypatch, method):
    """A runner that did not deploy the members hashes their binaries during its baseline, while probes must stay on time."""
    file_digest, threads = hashlib.file_digest, []

    def note_thread(*arguments):
        threads.append(threading.current_thread())
        return file_digest(*arguments)

    async def work(environment):
        monkeypatch.setattr(processes, "_DIGESTS", {})
        monkeypatch.setattr(hashlib, "file_digest", note_thread)
        await getattr(environment, method)()
        assert [thread is threading.current_thread() for thread in threads] == [False]

    run(work)


ERASE_ENVIRON_PROGRAM = (
    "import os, sys, time; fields = open('/proc/self/stat').read().rpartition(')')[2].split(); "
    "begin, end = int(fields[47]), int(fields[48]); memory = open('/proc/self/mem', 'r+b', 0); "
    "memory.seek(begin); memory.write(bytes(end - begin)); {more}; print('erased', flush=True); time.sleep(300)"
)
ERASING_ENVIRONMENT = """
version: 1
name: titled
kind: process
members: {{count: 1, name: "node-${{index}}"}}
command: [python3, -I, -S, -c, "{code}"]
"""


def erasing_environment_yaml(more: str = "pass") -> str:
    """Return an environment whose member overwrites its environment variables and then runs the code ``more``."""
    return ERASING_ENVIRONMENT.format(code=ERASE_ENVIRON_PROGRAM.format(more=more))


def wait_until_erased(environment: ProcessEnvironment) -> int:
    """Wait until the member has overwritten its environment variables, and return its pid."""
    log = Path(environment.data_folder) / "node-1" / "node-1.log"
    for _ in range(400):
        if log.exists() and "erased" in log.read_text(encoding="utf-8"):
            (child,) = environment._processes.spawned.values()
            assert processes.MARKER_VARIABLE.encode() not in Path(f"/proc/{child.pid}/environ").read_bytes()
            return child.pid
        time.sleep(0.01)
    raise AssertionError(log.read_text(encoding="utf-8"))


def test_member_that_overwrites_its_environ_is_found(run: Callable[..., object]) -> None:
    """A member that sets its process title, as Redis, PostgreSQL and nginx do, can be observed, killed and restarted."""

    async def work(environment: ProcessEnvironment) -> None:
        first = wait_until_erased(environment)
        assert (await environment.observe())["node-1"].up
        await environment.pull(Kill("node-1"))
        assert not (await environment.observe())["node-1"].up
        await environment.pull(Start("node-1"))
        assert (await environment.observe())["node-1"].identity.partition("@")[0] != str(first)

    run(work, erasing_environment_yaml())


def test_member_without_environ_is_found_by_its_log(run: Callable[..., object]) -> None:
    """A process that did not start the member, such as the watchdog, finds it by its log file and can kill it."""

    async def work(environment: ProcessEnvironment) -> None:
        pid = wait_until_erased(environment)
        (found,) = processes.find_marked(environment.marker)
        assert (found.pid, found.member) == (pid, "node-1")
        assert processes.find_marked(ulid(SystemClock())) == ()
        assert processes.kill_all(environment.marker, within_s=2) == ()
        assert processes.read_process_stat(pid) is None or processes.read_process_stat(pid)[0] == "Z"  # type: ignore[index]  # checked for None on this line

    run(work, erasing_environment_yaml())


def test_member_without_marker_or_log_is_an_error(run: Callable[..., object]) -> None:
    """A watchdog could not find such a member, so it is an error rather than down. Teardown still kills it."""

    async def work(environment: ProcessEnvironment) -> None:
        wait_until_erased_and_log_closed(environment)
        await environment.observe()

    with pytest.raises(
        EnvironmentProblem, match=r"member node-1 is running \(pid \d+\)"
    ):  # may already be raised by the deployment
        run(
            work,
            erasing_environment_yaml(
                "print('erased', flush=True); null = os.open('/dev/null', 2); os.dup2(null, 1); os.dup2(null, 2)"
            ),
        )


def wait_until_erased_and_log_closed(environment: ProcessEnvironment) -> int:
    pid = wait_until_erased(environment)
    for _ in range(400):
        if Path(f"/proc/{pid}/fd/2").readlink() == Path("/dev/null"):
            return pid
        time.sleep(0.01)
    raise AssertionError("it goes on writing to its log")


ENVIRONMENT_WITH_FILES = """
version: 1
name: filed
kind: process
members:
  - {name: first, ports: [main], command: [sh, -c, "echo learned >> conf/mesh.conf; exec sleep 300"]}
  - {name: second, command: [sleep, "300"]}
files: {conf/mesh.conf: "${member.name} of ${joined.seed}\\n"}
joined: {seed: {item: "${member.host}:${member.port.main}", of: [first]}}
"""


def test_member_files_are_written_only_once(run: Callable[..., object]) -> None:
    """Files are rendered into the member's directory once, so the member's own changes survive a restart."""

    def lines(environment: ProcessEnvironment, member: str) -> list[str]:
        path = Path(environment.data_folder) / member / "conf" / "mesh.conf"
        assert path.stat().st_mode & 0o777 == 0o600
        return path.read_text(encoding="utf-8").splitlines()

    async def work(environment: ProcessEnvironment) -> None:
        port = environment.state.members[0].values["member.port.main"]
        assert lines(environment, "second") == [f"second of 127.0.0.1:{port}"]
        await environment.pull(Kill("first"))
        await environment.pull(Start("first"))
        for _ in range(400):
            if len(lines(environment, "first")) == 3:
                break
            await asyncio.sleep(0.01)
        assert lines(environment, "first") == [f"first of 127.0.0.1:{port}", "learned", "learned"]

    run(work, ENVIRONMENT_WITH_FILES)


MAIN_AND_WORKER = """
version: 1
name: sleepers
kind: process
members: {count: 1, name: "node-${index}"}
command: [python3, main.py]
files:
  worker.py: |
    import signal, sys
    signal.signal(signal.SIGTERM, lambda *_: print("worker: somebody sent SIGTERM", flush=True))
    sys.stdin.read()
  main.py: |
    import signal, subprocess, sys
    worker = subprocess.Popen([sys.executable, "worker.py"], stdin=subprocess.PIPE)
    def end(*_):
        print("main: asked to end", flush=True)
        worker.stdin.close()
        worker.wait()
        sys.exit(0)
    signal.signal(signal.SIGTERM, end)
    print("main: ready", flush=True)
    while True: signal.pause()
stop_within: 10s
"""


async def wait_for_log_text(log: Path, words: str) -> None:
    async with asyncio.timeout(10):
        while words not in log.read_text():  # noqa: ASYNC110, ASYNC240  # another process writes a few bytes there
            await asyncio.sleep(0.005)


@pytest.mark.parametrize("how", ["stop", "teardown"])
def test_sigterm_goes_only_to_the_main_process(run: Run, how: str) -> None:
    """As under a service manager, only the main process gets SIGTERM, and the stop waits for its worker to exit."""

    async def work(environment: ProcessEnvironment) -> None:
        log = Path(environment.state.members[0].log)
        await wait_for_log_text(log, "main: ready")
        kept = log.parent.parent.parent / "kept.log"
        kept.hardlink_to(log)
        await (environment.pull(Stop("node-1")) if how == "stop" else environment.teardown())
        assert kept.read_text().splitlines() == ["main: ready", "main: asked to end"]
        assert processes.find_marked(environment.marker) == ()

    run(work, MAIN_AND_WORKER)


def test_orphaned_children_get_sigterm_too(run: Run) -> None:
    """If a shell exits without forwarding the signal, the program that it started gets SIGTERM next."""

    async def work(environment: ProcessEnvironment) -> None:
        await environment.pull(Stop("node-1"))
        assert not (await environment.observe())["node-1"].up

    run(work, SLEEPERS.replace('[sleep, "300"]', '[sh, -c, "sleep 300; true"]'))


def test_member_that_ignores_sigterm_is_not_killed(run: Run) -> None:
    """The stop fails with an error that names the timeout, and the member keeps running."""
    text = (
        SLEEPERS.replace('[sleep, "300"]', """[sh, -c, "trap '' TERM; echo deaf; exec sleep 300"]""") + "stop_within: 200ms\n"
    )

    async def work(environment: ProcessEnvironment) -> None:
        await wait_for_log_text(Path(environment.state.members[0].log), "deaf")
        with pytest.raises(EnvironmentProblem, match="did not exit within 200ms of SIGTERM"):
            await environment.pull(Stop("node-1"))
        assert (await environment.observe())["node-1"].up

    run(work, text)


def test_deploy_fails_if_member_exits_immediately(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Even without a readiness check, deployment fails with the member's last output if the member exits."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    environment = prepare_environment(tmp_path, SLEEPERS.replace('[sleep, "300"]', '[sh, -c, "echo broken; exit 1"]'))

    async def work() -> None:
        try:
            with pytest.raises(EnvironmentProblem, match=r"member node-1 exited right after it was started") as caught:
                await environment.deploy()
            assert "broken" in caught.value.hint
        finally:
            await environment.teardown()
            await environment.close()

    asyncio.run(work())
