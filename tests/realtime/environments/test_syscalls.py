"""Tests that the replacements for system calls missing from some Python builds behave like Python's own."""

import os
import signal
import subprocess

import pytest

from meshkit_chaos.environments.commands.processes import memfd_create, pidfd_open, pidfd_send_signal


def test_pidfd_signals_a_process_until_it_exits() -> None:
    """Once the process has exited, using either its pidfd or its pid raises ``ProcessLookupError``."""
    with subprocess.Popen(["sleep", "60"]) as process:
        descriptor = pidfd_open(process.pid)
        pidfd_send_signal(descriptor, signal.SIGTERM)
    assert process.returncode == -signal.SIGTERM
    with pytest.raises(ProcessLookupError):
        pidfd_send_signal(descriptor, signal.SIGTERM)
    os.close(descriptor)
    with pytest.raises(ProcessLookupError):
        pidfd_open(process.pid)


def test_memfd_is_not_inherited_by_children() -> None:
    """An in-memory file may hold a private key, so child processes must not inherit it."""
    with os.fdopen(memfd_create("key"), "w+b", buffering=0) as file:
        file.write(b"secret")
        assert os.pread(file.fileno(), 6, 0) == b"secret"
        assert not os.get_inheritable(file.fileno())
