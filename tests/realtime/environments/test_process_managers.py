"""Tests for the built-in systemd and supervisord actions: a killed member stays down until it is started."""

import asyncio
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshkit_chaos.environments.kinds.attached.environment import AttachedEnvironment
from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.faults import Kill, LeverCall, MemberState, Pause, Resume, Start, Stop
from meshkit_chaos.run.targets.persistent import attach_environment
from meshkit_chaos.scenario.input_files import load_environment_file
from meshkit_chaos.slo import Duration
from tests.support.paths import SUPPORT

CALLS = (Kill("a"), Start("a"), Pause("a"), Resume("a"), Stop("a"), Start("a"))
EXPECTED_STATES = [(False, False), (True, False), (True, True), (True, False), (False, False), (True, False)]
"""The expected ``(up, paused)`` state after each of ``CALLS``."""
SUPERVISORD = """[supervisord]
nodaemon = true
logfile = NONE
pidfile = supervisord.pid
[unix_http_server]
file = sock
[rpcinterface:supervisor]
supervisor.rpcinterface_factory = supervisor.rpcinterface:make_main_rpcinterface
[program:a]
command = sleep 600
autorestart = true
startsecs = 0
"""


def attach_managed_environment(folder: Path, manager: str) -> AttachedEnvironment:
    document = folder / "mesh.yaml"
    document.write_text(f"version: 1\nname: kept\nkind: attached\nmembers: [a]\nlever_timeout: 5s\nmanager: {manager}\n")
    described = load_environment_file(document)
    state = attach_environment(described, {}, environment_id="kept", allow_commands=True, wait=Duration(0))
    return AttachedEnvironment(state, environment_folder("kept"))


def observe_after_each(
    environment: AttachedEnvironment, calls: tuple[LeverCall, ...], *, pause: float = 0
) -> list[MemberState]:
    """Run each action, wait ``pause`` seconds for a possible automatic restart, and collect the member's state."""

    async def pull() -> list[MemberState]:
        states = []
        for call in calls:
            await environment.pull(call)
            await asyncio.sleep(pause)
            states.append((await environment.observe())["a"])
        await environment.close()
        return states

    return asyncio.run(pull())


@pytest.fixture
def state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))


def test_killed_systemd_unit_is_not_restarted(tmp_path: Path, state: None, monkeypatch: pytest.MonkeyPatch) -> None:
    """A killed unit is also stopped, and ``reset-failed`` precedes each start, so the cycle can be repeated freely."""
    shutil.copy(SUPPORT / "environments/systemctl_fake.py", tmp_path / "fake.py")
    program = tmp_path / "systemctl"
    program.write_text(f'#!/bin/sh\nexec {sys.executable} -I -S {tmp_path}/fake.py "$@"\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.defpath}")
    states = observe_after_each(
        attach_managed_environment(tmp_path, "{systemd: 'etcd@${member.name}.service'}"), CALLS + 2 * CALLS[:2]
    )
    assert [(one.up, one.paused) for one in states] == EXPECTED_STATES + 2 * EXPECTED_STATES[:2]
    assert states[1].identity != states[5].identity


@pytest.fixture
def supervisord(tmp_path: Path) -> Iterator[Path]:
    (tmp_path / "supervisord.conf").write_text(SUPERVISORD)
    words = [sys.executable, "-m", "supervisor.supervisord", "-c", "supervisord.conf"]
    process = subprocess.Popen(words, cwd=tmp_path, stdout=subprocess.DEVNULL)
    try:
        until = time.monotonic() + 30
        while not (tmp_path / "sock").exists() and time.monotonic() < until:
            time.sleep(0.05)
        yield tmp_path
    finally:
        process.terminate()
        process.wait()


def test_killed_supervisord_program_is_not_restarted(supervisord: Path, state: None) -> None:
    """supervisord would restart a killed program within a second, but does not when it is asked to stop it first."""
    states = observe_after_each(
        attach_managed_environment(supervisord, f"{{supervisor: 'unix://{supervisord}/sock'}}"), CALLS, pause=1.2
    )
    assert [(one.up, one.paused) for one in states] == EXPECTED_STATES


def test_unreachable_supervisord_is_an_error(tmp_path: Path, state: None) -> None:
    """If supervisord does not respond, the member is reported neither as up nor as down."""
    environment = attach_managed_environment(tmp_path, f"{{supervisor: 'unix://{tmp_path}/none'}}")
    with pytest.raises(Exception, match="supervisord does not respond"):
        observe_after_each(environment, (Kill("a"),))
