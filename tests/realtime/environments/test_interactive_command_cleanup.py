"""A workload's client program leaves no children behind when its runner is killed."""

import os
import select
import subprocess
import sys

import pytest

RUNNER = """
import asyncio, os, sys
from pathlib import Path
from meshkit_chaos.environments.commands.subprocess import HOST_LOCATION, Ledger, start_interactive

async def main():
    options = dict(what="client", env={}, folder=Path(), ledger=Ledger(folder=Path(), required=True), reach=HOST_LOCATION)
    async with start_interactive(("sh", "-c", sys.argv[1]), max_line=99, **options) as (process, _):
        await process.stdout.readline()
        os.kill(os.getpid(), 9)

asyncio.run(main())
"""


@pytest.mark.parametrize("ending", ["read line", "exit", "trap '' TERM HUP; sleep 60"])
def test_a_helper_without_the_marker_dies_with_the_runner(tmp_path, ending):
    """The helper holds a named pipe open, so the end of the pipe shows that it is gone."""
    os.mkfifo(tmp_path / "alive")
    with os.fdopen(os.open(tmp_path / "alive", os.O_RDONLY | os.O_NONBLOCK)) as alive:
        client = f"exec 3> alive; env -i sleep 60 & echo started; {ending}"
        assert subprocess.run([sys.executable, "-c", RUNNER, client], cwd=tmp_path, check=False).returncode == -9
        assert select.select([alive], [], [], 30)[0] == [alive]
