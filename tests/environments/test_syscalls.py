"""The system calls that some builds of Python lack behave as Python's own do."""

from __future__ import annotations

import os
import signal
import subprocess

import pytest

from meshkit_chaos.environments.syscalls import memfd_create, pidfd_open, pidfd_send_signal


def test_a_signal_reaches_a_process_until_it_is_gone() -> None:
    """Afterwards neither its pidfd nor its pid names anybody."""
    with subprocess.Popen(["sleep", "60"]) as process:
        descriptor = pidfd_open(process.pid)
        pidfd_send_signal(descriptor, signal.SIGTERM)
    assert process.returncode == -signal.SIGTERM
    with pytest.raises(ProcessLookupError):
        pidfd_send_signal(descriptor, signal.SIGTERM)
    os.close(descriptor)
    with pytest.raises(ProcessLookupError):
        pidfd_open(process.pid)


def test_a_file_in_memory_is_not_handed_to_children() -> None:
    """It may hold a private key."""
    with os.fdopen(memfd_create("key"), "w+b", buffering=0) as file:
        file.write(b"secret")
        assert os.pread(file.fileno(), 6, 0) == b"secret"
        assert not os.get_inheritable(file.fileno())
