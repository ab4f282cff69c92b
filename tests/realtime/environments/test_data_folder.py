"""Tests for the members' data directory: it can always be removed after an interrupted creation or removal."""

import subprocess
import sys
from pathlib import Path

KILLED_WHILE_REMOVING = """
import os, signal, sys
from pathlib import Path
from meshkit_chaos.environments.kinds.process.directory import create_data_folder, remove_data_folder

def kill_me_at(number):
    seen = 0
    def hook(event, arguments):
        nonlocal seen
        if event in ("os.remove", "os.rmdir"):
            if seen == number:
                os.kill(os.getpid(), signal.SIGKILL)
            seen += 1
    sys.addaudithook(hook)

number, killed = 0, True
while killed:
    data = Path(sys.argv[1]) / str(number)
    create_data_folder(data, "m")
    for member in ("node-1", "node-2"):
        (data / member).mkdir()
        (data / member / "log").write_text("a line")
    child = os.fork()
    if child == 0:
        kill_me_at(number)
        remove_data_folder(data, "m")
        os._exit(0)
    killed = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == -signal.SIGKILL
    assert killed is data.exists(), number
    print(number, remove_data_folder(data, "m"), data.exists())
    number += 1
"""


def test_interrupted_removal_is_finished_by_the_next(tmp_path: Path) -> None:
    """At whichever step a removal is killed, the next removal still recognises the directory and deletes it."""
    words = [sys.executable, "-P", "-c", KILLED_WHILE_REMOVING, str(tmp_path)]
    done = subprocess.run(words, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stderr
    lines = done.stdout.splitlines()
    assert len(lines) == 7, "two files, their two folders, the mark, the folder itself; and once unharmed"
    assert lines == [f"{number} () False" for number in range(len(lines))]
