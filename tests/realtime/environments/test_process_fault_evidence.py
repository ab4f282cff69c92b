"""Tests on real processes for evidence of limit and clock faults, restart fingerprints, leftovers and probes."""

import asyncio
import json
import os
import shutil
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.commands.allowlist import build_allowlist, environment_commands
from meshkit_chaos.environments.commands.processes import kill_all
from meshkit_chaos.environments.fingerprints import diff_fingerprints
from meshkit_chaos.environments.kinds.process.driver import ProcessDriver
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.kinds.process.impairments import condition_unavailable_reason
from meshkit_chaos.environments.kinds.process.launcher import marker_variables
from meshkit_chaos.environments.members.checks import reconnect_unless_member, run_check
from meshkit_chaos.environments.network.http_clients import member_client
from meshkit_chaos.faults import CATALOGUE, CONDITION_NAMES, Aim, Kill, ParameterValue, Pause, Start
from meshkit_chaos.faults.evidence import InjectionProof
from meshkit_chaos.slo import Duration, HttpCheck, TcpCheck
from tests.support.run.virtual_runs import parse_test_environment

PYTHON = [sys.executable, "-IS", "-c"]
READY = "open(os.environ['READY'], 'w').close()"


def python_member(setup: str = "", loop: str = "pass") -> list[str]:
    """Return the command of a member that runs ``loop`` twenty times a second and ignores OS errors."""
    body = f"while True:\n  try: {loop}\n  except OSError: pass\n  select.select([], [], [], 0.05)"
    return [*PYTHON, f"import os, select, socket, time\n{setup}\n{READY}\n{body}"]


@pytest.fixture(autouse=True)
def data_in_the_test_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))


async def until_ready(environment: ProcessEnvironment) -> None:
    flag = Path(environment.state.members[0].folder) / "ready"
    while not flag.exists():  # noqa: ASYNC110  # an external process offers no event to await
        await asyncio.sleep(0.02)
    flag.unlink()


@asynccontextmanager
async def deployed(tmp_path: Path, command: list[str], more: str = "") -> AsyncIterator[ProcessEnvironment]:
    text = f"version: 1\nname: one\nkind: process\nmembers: [m]\nenv: {{READY: ready}}\ncommand: {json.dumps(command)}\n{more}"
    description = parse_test_environment(text)
    may_run = build_allowlist(environment_commands(description))
    environment = ProcessEnvironment.prepare(
        tmp_path / "environment", description, environment_id="one", marker=ulid(SystemClock()), overrides={}, may_run=may_run
    )
    try:
        await environment.deploy()
        await until_ready(environment)
        yield environment
    finally:
        left = await environment.teardown()
        await environment.close()
        assert left == ()


DISK, CLOCK = "disk: 16mb", "clock: wall"
FILE = "f = os.open('data', os.O_CREAT | os.O_WRONLY); os.write(f, b'x' * 8193)"
PREALLOCATED = f"{FILE}; os.ftruncate(f, 8192); os.lseek(f, 0, 0)"
SYNC = "os.pwrite(f, b'x', 0); os.fdatasync(f)"
LISTENS = "s = socket.create_server(('127.0.0.1', 0)); c = socket.create_connection(s.getsockname())"
HOUR = {"by": "1h"}
MEMBERS: dict[str, tuple[str, dict[str, ParameterValue], list[str], str, bool]] = {
    "never writes": ("disk-full", {"left": "0b"}, python_member(), DISK, False),
    "appends within a block": ("disk-full", {"left": "0b"}, python_member(FILE, "os.write(f, b'x')"), DISK, False),
    "overwrites in place": ("disk-full", {"left": "0b"}, python_member(PREALLOCATED, SYNC), DISK, False),
    "has room to spare": ("disk-full", {"left": "4mb"}, python_member(FILE, "os.write(f, b'x' * 999)"), DISK, False),
    "is refused silently": ("disk-full", {"left": "0b"}, python_member(FILE, "os.write(f, b'x' * 4096)"), DISK, True),
    "uses up its room": ("disk-full", {"left": "64kb"}, python_member(FILE, "os.write(f, b'x' * 32768)"), DISK, True),
    "opens nothing": ("descriptors", {"left": 0}, python_member(), "", False),
    "opens fewer than it may": ("descriptors", {"left": 2}, python_member("", "open('/dev/null').close()"), "", False),
    "cannot accept": ("descriptors", {"left": 0}, python_member(LISTENS), "", True),
    "writes below the limit": ("io-pressure", {"operations": 200}, python_member(FILE, SYNC), DISK, False),
    "writes to another disk":
        ("io-pressure", {"operations": 1}, python_member(FILE.replace("data", "../data"), SYNC), DISK, False),
    "waits for its first write": ("io-pressure", {"rate": "1kb"}, python_member(FILE, SYNC), DISK, True),
    "is idle": ("cpu-pressure", {"share": "50%"}, python_member(), "", False),
    "reads the clock": ("clock-jump", HOUR, python_member("", "time.time()"), CLOCK, True),
    "never reads the clock": ("clock-jump", HOUR, python_member(), CLOCK, False),
    "loses the library": ("clock-jump", HOUR, ["env", "-u", "LD_PRELOAD", *python_member("", "time.time()")], CLOCK, False),
    "loses the file":
        ("clock-jump", HOUR, ["env", "-u", "FAKETIME_TIMESTAMP_FILE", *python_member("", "time.time()")], CLOCK, False),
    "clears its variables":
        ("clock-jump", HOUR, python_member("os.unsetenv('FAKETIME_TIMESTAMP_FILE')", "time.time()"), CLOCK, False),
}  # fmt: skip


@pytest.mark.parametrize("name", MEMBERS)
def test_fault_takes_effect_only_if_the_member_hits_it(tmp_path: Path, name: str) -> None:
    """The fault is active on all of these members, but counts as effective only on those that run into it."""
    kind, parameters, command, more, met = MEMBERS[name]
    fault = CATALOGUE[kind]
    for reason in filter(None, (condition_unavailable_reason(lever) for lever in CONDITION_NAMES if lever in fault.pulls)):
        pytest.skip(reason)
    aim = Aim(node="it", targets=("m",), members=("m",), parameters=fault.completed(parameters))

    async def missing() -> str:
        async with deployed(tmp_path, command, more) as environment:
            await asyncio.sleep(0.1)  # the member has closed its flag file
            proof = InjectionProof(fault, aim, await environment.observe())
            for call in fault.inject(aim):
                await environment.pull(call)
            for _ in range(100 if met else 3):
                await asyncio.sleep(0.2)
                proof.observe(await environment.observe(), now=0)
                if not proof.members["m"].missing:
                    break
            return proof.members["m"].missing

    assert (asyncio.run(missing()) == "") == met


SET_TITLE_SCRIPT = 'exec -a "server $$" "$@"'
LAUNCHES = {
    "a title with its pid": ["bash", "-c", SET_TITLE_SCRIPT, "-", "bash", "-c", ": > ready; sleep 300; :"],
    "a wrapper that adds arguments": ["sh", "-c", 'exec "$@" $$', "-", *python_member()],
    "a daemon that leaves its session": ["sh", "-c", 'exec setsid --fork "$@" $$', "-", *python_member()],
}


@pytest.mark.parametrize("name", LAUNCHES)
def test_restart_keeps_fingerprint_despite_changed_argv(tmp_path: Path, name: str) -> None:
    """A restart does not change the fingerprint, although the arguments in /proc differ after each of these launches."""
    ready = "ready: {command: [test, -e, '${member.dir}/ready']}"

    async def work() -> None:
        async with deployed(tmp_path, LAUNCHES[name], ready) as environment:
            before = await environment.observe()
            for call in (Kill("m"), Start("m")):
                await environment.pull(call)
            await until_ready(environment)
            assert diff_fingerprints(before, await environment.observe()) == ()

    asyncio.run(work())


@pytest.mark.parametrize(("program", "changes"), [("sleep", 1), ("tail", 2)])
def test_replacement_process_changes_the_fingerprint(tmp_path: Path, program: str, changes: int) -> None:
    """A replacement that someone else started differs in its arguments, and possibly in its binary as well."""

    async def work() -> None:
        async with deployed(tmp_path, ["sh", "-c", ": > ready; exec sleep 300"]) as environment:
            before = await environment.observe()
            await environment.pull(Kill("m"))
            words = [shutil.which(program) or program, *(["301"] if program == "sleep" else ["-f", os.devnull])]
            with subprocess.Popen(words, env=marker_variables(environment.marker, "m"), start_new_session=True) as other:  # noqa: ASYNC220  # does not block
                await asyncio.sleep(0.1)
                after = await environment.observe()
                other.kill()
            assert len(diff_fingerprints(before, after)) == changes

    asyncio.run(work())


CLEANS_UP_ON_SIGTERM = (
    "import signal, sys; open({0!r}, 'w').close(); signal.signal(15, lambda *_: (os.unlink({0!r}), sys.exit()))"
)
MAPS_SHARED_MEMORY = "import mmap; f = os.open({0!r}, os.O_CREAT | os.O_RDWR); os.ftruncate(f, 4096); m = mmap.mmap(f, 4096)"


@pytest.mark.parametrize(
    ("supervisor", "setup", "lever"),
    [
        ('"$@"; :', CLEANS_UP_ON_SIGTERM, None),
        ('trap : TERM; "$@"; :', CLEANS_UP_ON_SIGTERM, None),
        ('"$@"; :', CLEANS_UP_ON_SIGTERM, Pause("m")),
        ('"$@"; :', MAPS_SHARED_MEMORY, None),
        ('"$@"; :', MAPS_SHARED_MEMORY, Kill("m")),
    ],
    ids=["no signal is passed on", "the supervisor stays", "frozen", "never cleans up", "killed by a fault"],
)
def test_supervised_server_leaves_no_shared_memory(
    tmp_path: Path, supervisor: str, setup: str, lever: Kill | Pause | None
) -> None:
    """The server gets SIGTERM so that it can clean up, and any shared memory that it still leaves is removed."""
    file = Path("/dev/shm") / f"test-{ulid(SystemClock())}"

    async def work() -> None:
        async with deployed(tmp_path, ["sh", "-c", supervisor, "-", *python_member(setup.format(str(file)))]) as environment:
            assert file.exists()
            if lever is not None:
                await environment.pull(lever)

    asyncio.run(work())
    assert not file.exists()


@pytest.mark.parametrize("ended_by", ["the watchdog", "the watchdog while frozen", "a crash"])
def test_shared_memory_is_removed_however_the_member_ended(tmp_path, ended_by):
    """Teardown removes the shared memory of a member that was already gone before the teardown began."""
    file = Path("/dev/shm") / f"test-{ulid(SystemClock())}"

    async def work():
        async with deployed(tmp_path, python_member(MAPS_SHARED_MEMORY.format(str(file)))) as environment:
            if "frozen" in ended_by:
                await environment.pull(Pause("m"))
            if ended_by == "a crash":
                await environment.observe()
                kill_all(environment.marker, within_s=5)
            else:
                ProcessDriver().kill_members(environment.marker, data=environment.data_folder)
            assert file.exists()

    asyncio.run(work())
    assert not file.exists()


SERVES_ONE_CLIENT = """
server = socket.create_server(("127.0.0.1", int(os.environ["PORT"])))
{ready}
client, _ = server.accept()
{then}
while client.recv(4096): client.sendall(b"HTTP/1.1 200 OK\\r\\nContent-Length: 0\\r\\n\\r\\n")
"""


@pytest.mark.parametrize("then", ["server.close()", "pass"], ids=["the port is closed", "nothing is accepted"])
@pytest.mark.parametrize(("headers", "second"), [({}, False), ({"connection": "Keep-Alive"}, True)])
def test_a_probe_notices_a_server_that_takes_no_new_connections(tmp_path, then, headers, second):
    """A probe opens a new connection each time and so notices the problem, unless it requests keep-alive."""

    async def work():
        program = [
            "sh",
            "-c",
            'PORT=${member.port.http} exec "$@"',
            "-",
            *python_member(SERVES_ONE_CLIENT.format(ready=READY, then=then)),
        ]
        async with deployed(tmp_path, program, "ports: [http]\n") as environment:
            check = HttpCheck(url="http://127.0.0.1:${member.port.http}/", headers=headers)
            return [(await environment.check("m", check, Duration.parse(limit))).ok for limit in ("20s", "1s")]

    assert asyncio.run(work()) == [True, second]


@pytest.mark.parametrize(("headers", "second"), [({}, True), ({"Connection": "close"}, False)])
def test_pooling_client_reconnects_on_connection_close(tmp_path, headers, second):
    """The pooling client used for containers, pods and attached members honours a probe's ``Connection: close``."""

    async def work():
        script = SERVES_ONE_CLIENT.format(ready=READY, then="server.close()")
        program = ["sh", "-c", 'PORT=${member.port.http} exec "$@"', "-", *python_member(script)]
        async with deployed(tmp_path, program, "ports: [http]\n") as environment, member_client(None, tmp_path) as client:
            port = environment.state.members[0].values["member.port.http"]
            check = HttpCheck(url=f"http://127.0.0.1:{port}/", headers=headers)
            return [(await run_check(check, client=client, timeout=Duration.parse("20s"))).ok for _ in range(2)]

    assert asyncio.run(work()) == [True, second]


@pytest.mark.parametrize(
    ("url", "headers", "expected"),
    [
        ("http://${member.host}:80/", {}, {}),
        ("http://proxy/${member.name}", {"Accept": "*/*"}, {"Accept": "*/*", "Connection": "close"}),
        ("https://api.${member.namespace}.svc/", {}, {"Connection": "close"}),
        ("http://proxy/", {"connection": "keep-alive"}, {"connection": "keep-alive"}),
    ],
)
def test_a_probe_of_a_shared_address_reconnects_by_default(url, headers, expected):
    """A reused connection would stay with one member."""
    assert reconnect_unless_member(HttpCheck(url=url, headers=headers)).headers == expected


def test_a_tcp_probe_that_times_out_reports_what_it_received(tmp_path, golden):
    """If the server sends an error and keeps the connection open, the timeout message quotes that error."""

    async def work():
        script = SERVES_ONE_CLIENT.format(ready=READY, then="client.sendall(b'-MISCONF no space')")
        program = ["sh", "-c", 'PORT=${member.port.http} exec "$@"', "-", *python_member(script)]
        async with deployed(tmp_path, program, "ports: [http]\n") as environment:
            check = TcpCheck(address="127.0.0.1:${member.port.http}", expect="+OK")
            return await environment.check("m", check, Duration.parse("1s"))

    assert asyncio.run(work()).detail == golden


def test_preexisting_shared_memory_is_not_removed(tmp_path: Path) -> None:
    """Teardown keeps shared memory that existed before the deployment, even if a member used it."""
    file = Path("/dev/shm") / f"test-{ulid(SystemClock())}"
    file.touch()

    async def work() -> None:
        async with deployed(tmp_path, python_member(MAPS_SHARED_MEMORY.format(str(file)))):
            pass

    asyncio.run(work())
    file.unlink()
