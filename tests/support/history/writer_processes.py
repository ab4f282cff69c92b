"""Concurrent history writers for any database: real processes whose threads each have their own connection.

``python writer_processes.py LOCATION ARTIFACTS THREADS OUT...`` imports each OUT directory and prints its import status.
``write_distinct_results`` creates such directories, and ``start_writer`` starts such a process.
"""

import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.history.opening import open_history_at
from meshkit_chaos.verdict.results import read_results


def write_distinct_results(folder: Path, count: int) -> list[Path]:
    """Write the results directories of ``count`` distinct invocations."""
    from tests.support.history.history_builder import evidence_of, make_variant, write_results_dir  # noqa: PLC0415  # not needed in writer processes

    whole = evidence_of()
    return [write_results_dir(make_variant(whole, number), folder / f"{number:04d}") for number in range(count)]


def start_writer(location: str, artifacts: Path, outs: Sequence[Path], *, threads: int) -> subprocess.Popen[bytes]:
    """Start a process that imports ``outs``.

    Its temporary directory is inside the test's own, so whatever a killed process leaves behind is cleaned up.
    """
    arguments = [location, str(artifacts), str(threads), *map(str, outs)]
    return subprocess.Popen(
        [sys.executable, __file__, *arguments],
        env={**os.environ, "TMPDIR": str(outs[0].parent)},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        start_new_session=True,
    )


def kill(process: subprocess.Popen[bytes]) -> None:
    os.kill(process.pid, signal.SIGKILL)
    process.communicate()


def main(location: str, artifacts: str, threads: str, *outs: str) -> None:
    def import_results(out: str) -> None:
        with open_history_at(location, SystemClock(), artifacts=artifacts, create=True) as history:
            sys.stdout.write(history.add(Path(out)).status + "\n")
            sys.stdout.flush()

    read_results(Path(outs[0]))  # warm up msgspec, which crashes if two threads build its types at once
    with ThreadPoolExecutor(int(threads)) as pool:
        list(pool.map(import_results, outs))


if __name__ == "__main__":
    main(*sys.argv[1:])
