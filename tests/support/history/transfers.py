"""Pushes and pulls the history in a directory."""

from pathlib import Path

from meshkit_chaos.history.opening import open_remote_store
from meshkit_chaos.history.remote.transfer import TransferReport, pull, push
from tests.support.history.history_builder import (
    evidence_of,
    make_variant,
    open_test_history,
    write_results_dir,
)


def create_history(folder: Path, *numbers: int) -> Path:
    """Create a history in ``folder`` with one invocation for each of ``numbers``."""
    with open_test_history(folder) as history:
        for number in numbers:
            history.add(write_results_dir(make_variant(evidence_of(), number), folder / f"out-{number}"))
    return folder


def push_history(folder: Path, remote: str) -> TransferReport:
    with open_test_history(folder) as history, open_remote_store(remote) as store:
        return push(history, store)


def pull_history(folder: Path, remote: str) -> TransferReport:
    with open_test_history(folder) as history, open_remote_store(remote) as store:
        return pull(history, store)
