"""Replays simulated runs. ``python tests/support/run/simulation/replay.py SEED`` prints one run, and ``FIRST-LAST`` summarises
many."""

import contextlib
import signal
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from meshkit_chaos.slo.json_codec import encode
from tests.support.run.simulation.random_run_setups import generate_world
from tests.support.run.simulation.run_invariants import find_violations
from tests.support.run.simulation.run_simulator import SimulatedRun, simulate

MEMORY = Path("/dev/shm")
LONGEST_S = 300
"""The limit on real seconds for one run. Exceeding it means that virtual time is stuck.

A run usually takes hundredths of a second, or seconds if an observation hangs.
"""


def journal_parent_directory() -> str | None:
    """Return a memory-backed directory for journals if there is one, because these tests check ordering and not disks."""
    return str(MEMORY) if MEMORY.is_dir() else None


def replay_seed(seed: int) -> tuple[SimulatedRun, list[str]]:
    """Return the run for a seed, and the invariants that it violates."""
    with tempfile.TemporaryDirectory(dir=journal_parent_directory(), prefix="meshkit-chaos-simulation-") as folder:
        with _time_limit(LONGEST_S, seed):
            run = simulate(generate_world(seed), Path(folder) / "run")
        return run, find_violations(run)


@contextlib.contextmanager
def _time_limit(seconds: int, seed: int) -> Iterator[None]:
    """Abort a stuck run with a traceback of where it is."""

    def late(*_: object) -> None:
        raise RuntimeError(f"seed {seed} has run for {seconds} s: time stands still in it")

    before = signal.signal(signal.SIGALRM, late)
    signal.alarm(seconds)
    try:
        yield
    finally:
        signal.alarm(0)
        signal.signal(signal.SIGALRM, before)


def _print_run(seed: int) -> int:
    run, wrong = replay_seed(seed)
    lines = [run.world.told()]
    lines += [f"{(entry.t - run.began) / 1e9:8.3f}  {encode(entry.event).decode()[:220]}" for entry in run.record.entries[1:]]
    lines += [f"{found.verdict:12} {found.sentence} [{found.hint}]" for found in run.verdict.findings]
    lines += [f"verdict {run.verdict.verdict}, {run.outcome}, environment {run.verdict.environment}", str(run.truth)]
    lines += wrong or ["every law holds"]
    sys.stdout.write("\n".join(lines) + "\n")
    return bool(wrong)


def _print_summary(first: int, last: int) -> int:
    seen: Counter[str] = Counter()
    failures = 0
    for seed in range(first, last + 1):
        try:
            run, wrong = replay_seed(seed)
        except Exception as error:  # noqa: BLE001  # any exception from a run is a finding
            wrong = [f"raised: {type(error).__name__}: {error}"]
        else:
            seen[f"{run.verdict.verdict}, {run.verdict.outcome}, {run.verdict.environment}"] += 1
        for violation in wrong:
            seen[f"BROKEN {violation.partition(':')[0]}"] += 1
            sys.stdout.write(f"seed {seed}: {violation[:300]}\n")
            sys.stdout.flush()
        failures += bool(wrong)
    sys.stdout.write("".join(f"{count:6} {what}\n" for what, count in sorted(seen.items())))
    return bool(failures)


if __name__ == "__main__":
    first, _, last = sys.argv[1].partition("-")
    sys.exit(_print_summary(int(first), int(last)) if last else _print_run(int(first)))
