"""Tests of leases: a single holder, a limited duration, and a fencing token that only increases."""

from pathlib import Path

import pytest

from meshkit_chaos.base.errors import EnvironmentBusy
from meshkit_chaos.history.index.database import database_ns
from meshkit_chaos.history.leases import Leases
from meshkit_chaos.run.targets.lease import acquire_lease
from meshkit_chaos.slo import Duration
from tests.support.history.history_builder import open_test_history

MINUTE = Duration.parse("1m")


def test_sqlite_clock_is_the_machines_wall_clock(tmp_path: Path) -> None:
    """Leases use the database's time, which for SQLite is this machine's wall clock in nanoseconds."""
    from meshkit_chaos.base.clock import SystemClock  # noqa: PLC0415  # only this test needs a real clock

    with open_test_history(tmp_path) as history, history.database.reading() as connection:
        before = SystemClock().wall_ns()
        database_now = database_ns(connection)
        assert before - 10**7 <= database_now <= SystemClock().wall_ns() + 10**7


def test_waiting_acquires_the_lease_or_names_its_holder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """A waiter gets the lease once it is free, and a wait that times out reports who holds it."""
    with open_test_history(tmp_path) as history:
        leases = Leases(history.database)
        leases.take("lab", holder="a", lasting=MINUTE)
        slept: list[float] = []

        def sleep(seconds: float) -> None:
            slept.append(seconds)
            if len(slept) == 4:
                leases.release("lab", token=1)

        monkeypatch.setattr("meshkit_chaos.run.targets.lease.time.sleep", sleep)
        with pytest.raises(EnvironmentBusy) as raised:
            acquire_lease(leases, "lab", holder="b", duration=MINUTE, wait=Duration.parse("1s"))
        assert str(raised.value) == golden
        taken = acquire_lease(leases, "lab", holder="b", duration=MINUTE, wait=Duration.parse("5s"))
        assert taken.token == 2
