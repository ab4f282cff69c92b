"""With the API, faults on real processes are rolled back whatever happens to the caller, and the caller is never killed."""

import contextlib
import os
import signal
import subprocess
import sys
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from meshkit_chaos import api
from meshkit_chaos.environments.registry import list_environment_ids

CALLER_PROGRAM = """
import sys
from meshkit_chaos import api
try:
    print(api.run("frozen", file="real.yaml", environment=sys.argv[1], out="out").verdict)
except KeyboardInterrupt:
    print("interrupted")
except api.CannotRun:
    print("worker died")
"""


def wait_for(condition):
    for _ in range(1800):
        if found := condition():
            return found
        time.sleep(0.05)
    pytest.fail("the condition never held")


def is_server_responding(environment):
    with contextlib.suppress(OSError), urllib.request.urlopen(f"http://{environment.addresses['a']['http']}/", timeout=1):
        return True
    return False


def list_child_pids(pid):
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def is_fault_injected():
    return any("fault.injected" in journal.read_text() for journal in Path("out").rglob("journal.jsonl"))


def test_an_environment_serves_several_runs_and_is_then_removed():
    """It is removed even if the block raises an exception. A run may repeat the value of a variable, but not change it."""
    Path("with-vars.yaml").write_text(Path("servers.yaml").read_text() + "\nvars: {size: small}\n")
    with (
        contextlib.suppress(ZeroDivisionError),
        api.start_environment("with-vars.yaml", variables={"size": "large"}) as environment,
    ):
        assert environment.members == ("a", "b")
        for variables in ({}, {"size": "large"}):
            result = api.run("killed", file="real.yaml", environment=environment, variables=variables)
            assert result, result.summary
        with pytest.raises(api.UsageError, match="size"):
            api.run("killed", file="real.yaml", environment=environment, variables={"size": "small"})
        assert is_server_responding(environment)
        raise ZeroDivisionError
    assert not is_server_responding(environment)
    assert not list_environment_ids()


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("victim", "number", "output"),
    [
        ("caller", signal.SIGINT, "interrupted"),
        ("caller", signal.SIGKILL, ""),
        ("worker", signal.SIGKILL, "worker died"),
        ("runner", signal.SIGKILL, "inconclusive"),
    ],
)
def test_a_fault_is_rolled_back_whichever_process_is_hit(victim, number, output):
    """The frozen server answers again, and the run does not pass."""
    with api.start_environment("servers.yaml") as environment:
        with subprocess.Popen(
            [sys.executable, "-c", CALLER_PROGRAM, environment.id], stdout=subprocess.PIPE, text=True
        ) as caller:
            wait_for(is_fault_injected)
            assert not is_server_responding(environment)
            (worker,) = list_child_pids(caller.pid)
            os.kill({"caller": caller.pid, "worker": worker, "runner": list_child_pids(worker)[0]}[victim], number)
            assert caller.communicate()[0].strip() == output
        wait_for(lambda: is_server_responding(environment))
        assert not api.evaluate("out")


def test_a_run_in_another_thread_can_be_cancelled():
    """The fault is rolled back before the call returns, and the run does not pass."""
    cancel = threading.Event()
    with api.start_environment("servers.yaml") as environment, ThreadPoolExecutor() as pool:
        running = pool.submit(api.run, "frozen", file="real.yaml", environment=environment, out="out", cancel=cancel)
        wait_for(is_fault_injected)
        cancel.set()
        assert running.result().verdict == "inconclusive"
        assert is_server_responding(environment)


def test_an_environment_is_torn_down_when_its_caller_is_killed():
    """No process and no registration is left."""
    program = "from meshkit_chaos import api\n"
    program += "with api.start_environment('servers.yaml') as e: input(e.addresses['a']['http'] + '\\n')"
    with subprocess.Popen([sys.executable, "-uc", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as caller:
        environment = api.Environment(id="", members=(), addresses={"a": {"http": caller.stdout.readline().strip()}})
        assert is_server_responding(environment)
        caller.kill()
    wait_for(lambda: not list_environment_ids())
    assert not is_server_responding(environment)


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "trouble",
    [
        "os.kill(int(open(f'/proc/self/task/{os.getpid()}/children').read().split()[0]), signal.SIGKILL)",
        "os.fork() or sys.exit(); os.wait(); api.run('killed', file='real.yaml', environment=e)",
        "signal.signal(signal.SIGCHLD, signal.SIG_IGN); api.run('killed', file='real.yaml', environment=e)",
    ],
    ids=["worker-killed", "forked-child-exits", "sigchld-ignored"],
)
def test_an_environment_lasts_exactly_as_long_as_its_block(trouble):
    """Neither a killed worker nor a forked child of the caller changes when the environment is torn down."""
    program = "import os, signal, sys\nfrom meshkit_chaos import api\nwith api.start_environment('servers.yaml') as e:\n"
    program += f"    print(e.addresses['a']['http'], flush=True); {trouble}"
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=200, check=False)
    assert ended.returncode == 0, ended.stderr
    assert not list_environment_ids()
    assert not is_server_responding(api.Environment(id="", members=(), addresses={"a": {"http": ended.stdout.strip()}}))
