"""Builders, fixtures and sample values for ``test_cluster_crashes.py`` and the tests that build on it."""

import contextlib
import json
import os
import signal

from tests.support.environments.cluster.echo_system import EchoSystem


def send(pid: int, number: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)


def journal_pid(system: EchoSystem, kind: str) -> int:
    (journal,) = system.folder.glob("out/runs/*/*/journal.jsonl")
    return next(json.loads(text)["event"]["pid"] for text in journal.read_text().splitlines() if f'"{kind}"' in text)
