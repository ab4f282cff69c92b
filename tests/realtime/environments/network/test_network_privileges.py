"""Tests that an unprivileged user can create a network in a user namespace, and that a missing TUN device is reported."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

NETWORK_PROGRAM = """
import asyncio, os, sys
from pathlib import Path
from meshkit_chaos.faults import LinkPolicy, Shape
from meshkit_chaos.environments.network.isolated.client import IsolatedNetwork
from meshkit_chaos.scenario.environment.model import NetworkSettings
from meshkit_chaos.slo import Duration

CALL = "import socket; socket.create_connection(('b', 7000), 2)"
SAME = f"import os, sys; sys.exit(os.geteuid() != {os.geteuid()})"
CUT = Shape(member="a", towards=("b",), policy=LinkPolicy(cut=True), layer="x", lasting=Duration.parse("60s"))

async def inside(lab, script):
    async with lab.launch_prefix("a") as way:
        words = (*way.words, sys.executable, sys.executable, "-c", script)
        process = await asyncio.create_subprocess_exec(*words, pass_fds=way.descriptors)
    return await process.wait()

async def work():
    lab = IsolatedNetwork(Path(sys.argv[1]), {"a": "10.0.0.1", "b": "10.0.0.2"})
    process, ready = await lab.start(NetworkSettings(), variables={})
    try:
        listener = await lab.open_socket("b")
        listener.bind(("0.0.0.0", 7000))
        listener.listen()
        reached = await inside(lab, CALL)
        await lab.change(CUT)
        print(ready.user, reached, await inside(lab, CALL), await inside(lab, SAME))
    finally:
        process.kill()
        process.wait()

asyncio.run(work())
"""
WITHOUT_PRIVILEGES = ("setpriv", "--bounding-set=-sys_admin,-net_admin,-net_raw", "--inh-caps=-all")
WITHOUT_DEVICE = ("unshare", "-m", "sh", "-c", 'mount --bind /dev/null /dev/net/tun && exec "$@"', "sh")


def run(*words: str, without: tuple[str, ...] = ()) -> subprocess.CompletedProcess[str]:
    return subprocess.run([*without, sys.executable, *words], capture_output=True, text=True, timeout=300, check=False)


def test_unprivileged_user_gets_a_user_namespace(possible: None, tmp_path: Path) -> None:
    """Members can be reached and partitioned just as under root, and they keep the caller's user id."""
    if os.geteuid() == 0 and shutil.which("setpriv") is None:
        pytest.skip("needs setpriv (util-linux), to do without root's privileges")
    done = run("-c", NETWORK_PROGRAM, str(tmp_path), without=WITHOUT_PRIVILEGES if os.geteuid() == 0 else ())
    assert done.returncode == 0, done.stderr
    user, reached, cut_off, same_user = done.stdout.split()
    assert (user, reached, same_user) == ("True", "0", "0")
    assert cut_off != "0"


def test_doctor_reports_network_support(possible: None) -> None:
    """``doctor`` names the backend, or what is missing, and never counts missing network support as a failure."""
    assert "network faults are supported (userspace)" in doctor_network_detail()
    if os.geteuid() == 0:
        detail = doctor_network_detail(without=WITHOUT_DEVICE)
        assert "not possible here" in detail
        assert "modprobe tun" in detail


def doctor_network_detail(*, without: tuple[str, ...] = ()) -> str:
    done = run("-m", "meshkit_chaos", "doctor", "--format", "json", without=without)
    (finding,) = [one for one in json.loads(done.stdout) if one["what"] == "network of members"]
    assert finding["ok"]
    return str(finding["detail"])
