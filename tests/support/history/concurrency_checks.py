"""Checks of a history with concurrent writers, shared by the SQLite and PostgreSQL tests."""

import random
from pathlib import Path

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.history.leases import Leases
from meshkit_chaos.history.maintenance.verification import verify_history
from meshkit_chaos.history.opening import open_history_at
from meshkit_chaos.slo import Duration
from tests.support.history.history_builder import all_results
from tests.support.history.writer_processes import kill, start_writer, write_distinct_results
from tests.support.thoroughness import thorough


def check_concurrent_imports(location: str, folder: Path) -> None:
    """Import invocations twice each, from several processes with many threads, and assert that each is stored once."""
    pairs, threads = (4, 25) if thorough() else (1, 12)
    outs = write_distinct_results(folder / "outs", pairs * threads)
    shares = [order[start::pairs] for order in (outs, outs[::-1]) for start in range(pairs)]
    writers = [start_writer(location, folder / "artifacts", share, threads=threads) for share in shares]
    ended = [(process, *process.communicate(timeout=300)) for process in writers]
    statuses = []
    for process, out, error in ended:
        assert (process.returncode, error) == (0, b""), (process.returncode, error.decode())
        statuses += out.decode().split()
    assert sorted(statuses) == ["known"] * len(outs) + ["new"] * len(outs)
    with open_history_at(location, SystemClock(), artifacts=str(folder / "artifacts")) as history:
        assert len(history.invocations()) == len(outs)
        results = all_results(history)
        assert len(results) == len({one.invocation for one in results}) == len(outs)
        assert all(len(one.runs) == 1 and len(one.runs[0].objectives) == 1 for one in results)
        assert verify_history(history).problems == ()


def check_killed_writers(location: str, folder: Path, *, kills: int) -> None:
    """Kill writers at random points, and assert that the index stays consistent and the rest can be imported afterwards."""
    outs = write_distinct_results(folder / "outs", 24)
    rng = random.Random(4)
    for _ in range(kills):
        process = start_writer(location, folder / "artifacts", rng.sample(outs, len(outs)), threads=2)
        assert process.stdout is not None
        for _ in range(rng.randint(1, 4)):
            process.stdout.readline()
        kill(process)
        with open_history_at(location, SystemClock(), artifacts=str(folder / "artifacts")) as history:
            whole = [why for _, why in verify_history(history).problems if "missing from the index" not in why]
            assert whole == [], "what is in the index is whole; a bundle that was not entered yet is no harm"
    with open_history_at(location, SystemClock(), artifacts=str(folder / "artifacts")) as history:
        for out in outs:
            history.add(out)
        assert verify_history(history).problems == ()
        assert len(history.invocations()) == len(outs)


def check_lease_exclusivity(location: str, folder: Path) -> None:
    """Contend for one lease from several connections, and assert that it has one holder at a time and unique tokens."""
    from concurrent.futures import ThreadPoolExecutor  # noqa: PLC0415  # used only here
    from threading import Lock  # noqa: PLC0415  # used only here

    inside, tokens = Lock(), list[int]()

    def contend(number: int) -> None:
        with open_history_at(location, SystemClock(), artifacts=str(folder), create=True) as history:
            leases = Leases(history.database)
            for _ in range(5):
                lease = leases.take("lab", holder=str(number), lasting=Duration.parse("5m"))
                if lease is not None:
                    assert inside.acquire(blocking=False), "somebody else is inside"
                    tokens.append(lease.token)
                    inside.release()
                    assert leases.release("lab", token=lease.token)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(contend, range(8)))
    assert tokens == sorted(set(tokens))
    assert tokens
