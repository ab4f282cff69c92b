"""An external tool, such as an image build, ends with the command that started it, unless it must finish."""

import os
import signal
import subprocess
import sys

import pytest

CALLER = """
import asyncio, os, signal, sys
from meshkit_chaos.environments.commands.tools import capture_output
signal.signal(signal.SIGINT, signal.default_int_handler)
script, pipe, must_finish = sys.argv[1:]
argv = ["sh", "-c", f'read line; ({script}) > "$0" & wait', pipe]
asyncio.run(capture_output(argv, what="the tool", env=os.environ, stdin=b"go", must_finish=must_finish == "True"))
"""


@pytest.mark.parametrize("interruption", [signal.SIGKILL, signal.SIGINT], ids=lambda one: one.name)
@pytest.mark.parametrize(
    ("must_finish", "script", "expected"),
    [(False, "exec sleep 900", ""), (True, "sleep 1; echo cleaned up", "cleaned up\n")],
    ids=["build", "cleanup"],
)
def test_only_a_tool_that_must_finish_outlives_an_interruption(tmp_path, interruption, must_finish, script, expected):
    """The tool's child holds a pipe open for as long as it lives."""
    os.mkfifo(pipe := tmp_path / "pipe")
    argv = [sys.executable, "-c", CALLER, f"echo started; {script}", pipe, str(must_finish)]
    with subprocess.Popen(argv, stderr=subprocess.DEVNULL) as caller, pipe.open() as output:
        assert output.readline() == "started\n"
        caller.send_signal(interruption)
        assert output.read() == expected
