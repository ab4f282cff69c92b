"""If `run` would refuse a scenario for a reason that is known beforehand, `plan` reports it too."""

import os
import shutil
import sys
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.environments.kinds.process.clocks.libfaketime import find_library

ENVIRONMENT = """\
version: 1
name: web
kind: process
members: {count: 1, name: web}
ports: [http]
vars: {server: no-such-server}
"""
SCENARIOS = """\
version: 1
environment: web.yaml
indicators: {up: {probe: {tcp: {address: "${member.host}:${member.port.http}"}, need: all}}}
scenarios:
  - id: hit
    title: The server returns
    steady_state: {for: 1s, indicators: [up]}
    steps: [{fault: kill, target: {count: 1}, hold: 1s}]
    objectives: [{recover: up, within: 9s}]
"""


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    Path("chaos-scenarios.yaml").write_text(SCENARIOS)


@pytest.mark.parametrize(
    ("keys", "platform", "reason"),
    [
        ('command: ["${var.server}"]', "linux", "there is no executable 'no-such-server'"),
        ("command: [./bin/server]", "linux", "there is no executable"),
        ("command: [sleep, '9']\nsecrets: {token: {env: NO_SUCH_TOKEN}}", "linux", "NO_SUCH_TOKEN"),
        ("command: [sleep, '9']\ntls: {ca: missing.pem}", "linux", "missing.pem"),
        ("command: [server]\nenv: {PATH: /opt}", "linux", "the PATH under `env` is not searched"),
        ("command: [sleep, '9']\nready: {command: [./is-ready]}", "linux", "is-ready'"),
        ("command: [sleep, '9']\nready: {command: [is-ready]}", "linux", "'is-ready' for `ready`"),
        ("command: [sleep, '9']", "darwin", "need Linux"),
    ],
)
def test_both_commands_give_the_same_reason(capsys, monkeypatch, keys, platform, reason):
    """Both exit with code 2, before anything is started."""
    Path("web.yaml").write_text(f"{ENVIRONMENT}{keys}\n")
    monkeypatch.setattr(sys, "platform", platform)
    assert_both_reject(capsys, reason)


def assert_both_reject(capsys, reason):
    for command in (["plan"], ["run", "--allow-commands"]):
        assert run(command) == 2
        assert reason in "".join(capsys.readouterr())


@pytest.mark.parametrize(
    ("text", "mode", "keys", "reason"),
    [
        ("#!/bin/sh\n", 0o644, "", "chmod +x"),
        ("#!/bin/sh\r\n", 0o755, "", "CRLF"),
        ("#!/usr/bin/env sh\r\n", 0o755, "", "CRLF"),
        ("#!/no/such -x\n", 0o755, "", "interpreter '/no/such'"),
        ("#!/usr/bin/env sh\n", 0o755, "env: {PATH: /no/such}", "interpreter 'sh'"),
        ("sleep 9\n", 0o755, "", "#!/bin/sh"),
        pytest.param(
            "#!/bin/sh\n",
            0o700,
            "user: nobody",
            "has no access",
            marks=pytest.mark.skipif(os.geteuid() != 0, reason="needs root"),
        ),
    ],
)
def test_both_commands_reject_a_script_that_cannot_start(capsys, text, mode, keys, reason):
    """The file exists, so the message names what is wrong with it."""
    Path("web.yaml").write_text(f"{ENVIRONMENT}command: [./server]\n{keys}\n")
    Path("server").write_bytes(text.encode())
    Path("server").chmod(mode)
    assert_both_reject(capsys, reason)


def test_both_commands_reject_a_binary_without_its_loader(capsys):
    """That is how a binary for another C library fails."""
    Path("web.yaml").write_text(f"{ENVIRONMENT}command: [./server]\n")
    Path("server").write_bytes(Path("/bin/sh").read_bytes().replace(b"/ld-", b"/no-"))
    Path("server").chmod(0o755)
    assert_both_reject(capsys, "needs the loader")


def test_both_commands_reject_jemalloc_without_a_clock_fault(capsys):
    """With `clock`, every member starts with libfaketime."""
    if not (find_library() and (redis := shutil.which("redis-server")) and b"libjemalloc." in Path(redis).read_bytes()):
        pytest.skip("needs libfaketime, and Redis with jemalloc")
    Path("web.yaml").write_text(f"{ENVIRONMENT}command: [redis-server]\nclock: wall\n")
    assert_both_reject(capsys, "LD_PRELOAD")


def test_plan_uses_the_given_variables(capsys):
    """A variable can name the program, and an unknown variable is an error."""
    Path("web.yaml").write_text(ENVIRONMENT + 'command: ["${var.server}"]\n')
    assert run(["plan", "--var", "server=sleep"]) == 0
    assert run(["plan", "--var", "serve=sleep"]) == 4
    assert "available: server" in capsys.readouterr().err


def test_a_relative_program_starts_at_the_environment_file(tmp_path, monkeypatch):
    """A CI job starts in the repository's root. Only a path from `--var` starts at the working directory."""
    Path("web.yaml").write_text(ENVIRONMENT.replace("no-such-server", "./server") + 'command: ["${var.server}"]\n')
    Path("server").symlink_to(sys.executable)
    monkeypatch.chdir(tmp_path.parent)
    plan = ["plan", f"--file={tmp_path.name}/chaos-scenarios.yaml"]
    assert run(plan) == run([*plan, f"--var=server={tmp_path.name}/server"]) == 0
    assert run([*plan, "--var=server=./server"]) == 2
