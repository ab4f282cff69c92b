"""A fault on one process leaves none of its ancestors stopped."""

import asyncio
import os
import signal
import subprocess
import sys
from types import SimpleNamespace

import pytest

from meshkit_chaos.environments.actions.child_processes import ProcessHitHandler
from meshkit_chaos.environments.actions.process_table import LocalProcessTable
from meshkit_chaos.environments.commands.processes import MarkedProcess, read_process_stat
from meshkit_chaos.faults import ProcessHit

LIKE_SU = """
import os, signal, sys
for _ in range(int(sys.argv[1])):
    print(os.getpid(), flush=True)
    if child := os.fork():
        while os.WIFSTOPPED(os.waitpid(child, os.WUNTRACED)[1]):
            os.kill(os.getpid(), signal.SIGSTOP)
        sys.exit()
os.execvp("sh", ["worker", "-c", "echo $$; read line"])
"""


@pytest.mark.parametrize("depth", [1, 3])
@pytest.mark.parametrize("action", ["pause", "kill"])
def test_a_parent_that_stops_with_its_child_is_resumed(tmp_path, monkeypatch, action, depth):
    """Each parent exits after its child, which it can do only if it was resumed. A kill needs no revert for that."""
    monkeypatch.setattr("meshkit_chaos.environments.actions.child_processes._STOP_PROPAGATION_S", 1)
    command = [sys.executable, "-c", LIKE_SU, str(depth)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as main:
        pids = [int(main.stdout.readline()) for _ in range(depth + 1)]

        def find():
            stats = {pid: stat for pid in pids if (stat := read_process_stat(pid))}
            return tuple(MarkedProcess(pid=pid, state=stat[0], started=stat[1], member="a") for pid, stat in stats.items())

        context = SimpleNamespace(spec=SimpleNamespace(name="a"), notes=tmp_path, processes=LocalProcessTable(find))
        handler, hit = ProcessHitHandler(), ProcessHit(act=action, program="worker")
        try:
            asyncio.run(handler.do(context, hit))
            if action == "pause":
                assert all(one.stopped for one in find())
                asyncio.run(handler.undo(context, hit))
                main.stdin.close()
            assert main.wait(30) == 0
        finally:
            if main.poll() is None:
                os.killpg(main.pid, signal.SIGKILL)
