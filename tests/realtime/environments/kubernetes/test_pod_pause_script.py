"""Tests for the pause helper's script on real processes, in a cgroup that is named like a container's."""

import contextlib
import secrets
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.pause import PAUSE_SCRIPT, build_pause_pod


def state_of(process: subprocess.Popen[bytes]) -> str:
    return Path(f"/proc/{process.pid}/stat").read_text().split()[2]


@contextlib.contextmanager
def fake_container() -> Iterator[tuple[str, list[subprocess.Popen[bytes]]]]:
    """Yield a container id and three processes: two inside the container's cgroup and one outside."""
    name = secrets.token_hex(32)
    mount = next(line.split()[1] for line in Path("/proc/mounts").read_text().splitlines() if line.split()[2] == "cgroup2")
    own = Path("/proc/self/cgroup").read_text().rpartition("0::/")[2].strip()
    group = Path(mount, own, f"cri-containerd-{name}.scope")
    try:
        group.mkdir()
    except OSError as error:
        pytest.skip(f"needs a control group of its own: {error}")
    processes = [subprocess.Popen(["sleep", "600"]) for _ in range(3)]
    try:
        for process in processes[:2]:
            (group / "cgroup.procs").write_text(str(process.pid))
        yield name, processes
    finally:
        for process in processes:
            process.kill()
            process.wait()
        group.rmdir()


@pytest.mark.parametrize("ending", ["deleted", "its time", "killed"])
def test_script_freezes_and_thaws_only_its_container(tmp_path: Path, ending: str) -> None:
    """The container is thawed on SIGTERM, when the time is up, and by a second helper if the first was killed."""
    shell = ["busybox", "sh"] if shutil.which("busybox") else ["sh"]
    with fake_container() as (name, processes):
        words, last_words = [*shell, "-c", PAUSE_SCRIPT, "pause.sh", name], tmp_path / "last-words"
        with subprocess.Popen([*words, "3" if ending == "its time" else "600", last_words], stdout=subprocess.PIPE) as helper:
            assert helper.stdout is not None
            first_line, stopped = helper.stdout.readline(), [state_of(process) == "T" for process in processes]
            if ending != "its time":
                helper.send_signal(signal.SIGTERM if ending == "deleted" else signal.SIGKILL)
            helper.wait()
        assert (first_line, stopped) == (b"frozen\n", [True, True, False])
        if ending == "killed":
            assert state_of(processes[0]) == "T"
            subprocess.run([*words, "0", last_words], check=True)
        assert last_words.read_text() == "thawed\n"
        assert "T" not in map(state_of, processes)


def test_helper_requires_a_complete_container_id(golden) -> None:
    """An empty container id is rejected because it would match every process on the node."""
    with pytest.raises(EnvironmentProblem) as raised:
        build_pause_pod({}, image="busybox", node="node-1", container_id="", seconds=1)
    assert str(raised.value) == golden
