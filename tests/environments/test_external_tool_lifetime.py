"""An external tool, such as an image build, ends with the command that started it."""

import os
import subprocess
import sys

CALLER = """
import asyncio, os, sys
from meshkit_chaos.environments.external_tool_runner import capture_output
script = 'read line; (echo started; exec sleep 900) > "$0" & wait'
asyncio.run(capture_output(["sh", "-c", script, sys.argv[1]], what="the build", env=os.environ, stdin=b"go"))
"""


def test_a_tool_and_its_children_end_if_the_caller_is_killed(tmp_path):
    """The tool's child holds a pipe open for as long as it lives."""
    os.mkfifo(pipe := tmp_path / "pipe")
    with subprocess.Popen([sys.executable, "-c", CALLER, pipe]) as caller, pipe.open() as output:
        assert output.readline() == "started\n"
        caller.kill()
        assert output.read() == ""
