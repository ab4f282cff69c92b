"""Tests of a run under a lease: rejected if the lease is held, recorded with its fencing token, and aborted if it is lost."""

import time
from collections.abc import Callable
from pathlib import Path

import pytest
import sqlalchemy as sa

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import EnvironmentBusy, HistoryProblem
from meshkit_chaos.history.index import tables as t
from meshkit_chaos.history.leases import Lease, Leases
from meshkit_chaos.run.targets.lease import HeldLease, hold_lease
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.invocation_log import InvocationStarted, read_invocation_log
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.results import read_results
from tests.support.history.history_builder import open_test_history
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.virtual_runs import Staged, invoke, on_nth_event

MINUTE = Duration.parse("1m")


@pytest.fixture(autouse=True)
def own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def test_run_records_its_lease_and_releases_it(tmp_path: Path) -> None:
    """The invocation log has the lease and its fencing token, and the lease is free afterwards."""
    documents = write_scenario_files(tmp_path / "docs")
    for token in (1, 2):
        out = tmp_path / f"out-{token}"
        assert command("run", "--file", documents, "--out", out, "--lease", "lab", "--history", "h").code == 0
        started = read_invocation_log(out)[0]
        assert isinstance(started, InvocationStarted)
        assert (started.lease, started.fencing) == ("lab", token)
    assert command("history", "lease", "list", "--history", "h").out == ""


def test_held_lease_prevents_a_run(tmp_path: Path, golden) -> None:
    """Trap 20: if the lease is held, the command names the holder, exits with code 2 and creates no results directory."""
    command("history", "lease", "take", "lab", "--holder", "another pipeline", "--history", "h")
    documents = write_scenario_files(tmp_path / "docs")
    ended = command("run", "--file", documents, "--out", tmp_path / "out", "--lease", "lab", "--history", "h")
    assert ended.code == 2
    assert ended.err == golden
    assert not (tmp_path / "out").exists()


class RunLosingItsLease:
    """A staged run whose lease is taken by someone else once the fault is injected."""

    def __init__(self, leases: Leases, lose: Callable[[], None]) -> None:
        taken = leases.take("lab", holder="me", lasting=MINUTE)
        assert taken is not None
        self.held = HeldLease(leases, taken, lasting=MINUTE, clock=ManualClock())

        def taken_away(run: Staged) -> None:
            del run
            lose()
            self.held.renew()

        self.execute = self.held.guarding_run()(Staged(interfere=on_nth_event(ev.FaultInjected, taken_away)).execute)


def test_a_lost_lease_aborts_the_run(tmp_path: Path, caplog: pytest.LogCaptureFixture, golden) -> None:
    """A run that loses its lease rolls back and is recorded as aborted, and no further run starts."""
    with open_test_history(tmp_path / "h") as history:
        leases = Leases(history.database)

        def lose() -> None:
            with history.database.writing() as connection:
                connection.execute(sa.update(t.leases).values(until=1))
            assert leases.take("lab", holder="the lease is still held by someone else", lasting=MINUTE) is not None

        staged = RunLosingItsLease(leases, lose)
        ended = invoke(tmp_path / "out", staged=staged)  # type: ignore[arg-type]  # only its execute method is used
        assert ended.code == 2
        (run,) = read_results(tmp_path / "out").verdict.runs
        assert (run.outcome, run.environment) == ("aborted", "clean")
        assert "".join(f"{message}\n" for message in caplog.messages) == golden
        with pytest.raises(EnvironmentBusy, match="was lost"):
            staged.execute(None, None)  # type: ignore[arg-type]  # it raises before using the arguments


class UnavailableLeases:
    """A stand-in for ``Leases`` whose database is unavailable."""

    def renew(self, name: str, *, token: int, lasting: Duration) -> Lease | None:
        raise HistoryProblem(f"{name} {token} {lasting}: the database is away")


def test_failed_renewals_are_tolerated_until_the_lease_ends() -> None:
    """Failed renewals are retried, and the lease counts as lost shortly before it would expire."""
    clock = ManualClock()
    lease = Lease(name="lab", holder="me", token=1, left=MINUTE.ns)
    held = HeldLease(UnavailableLeases(), lease, lasting=MINUTE, clock=clock)  # type: ignore[arg-type]  # the fake has the methods that are used
    lost = []
    for second in range(0, 60, 10):
        clock.advance_to(second * 10**9)
        held.renew()
        lost.append(bool(held.lost))
    assert lost == [False, False, False, False, False, True]


def test_lease_is_lost_by_the_clock_if_renewal_hangs(golden) -> None:
    """If a renewal hangs, the local clock marks the lease as lost before anyone else can take it."""
    clock = ManualClock()
    lease = Lease(name="lab", holder="me", token=1, left=MINUTE.ns)
    held = HeldLease(UnavailableLeases(), lease, lasting=MINUTE, clock=clock)  # type: ignore[arg-type]  # the fake has the methods that are used
    lost = []
    for second in (0, 30, 49, 50):
        clock.advance_to(second * 10**9)
        held.check_expiry()
        lost.append(held.lost)
    assert [bool(reason) for reason in lost] == [False, False, False, True]
    assert lost[-1] == golden


def test_the_lease_is_renewed_while_it_is_held(tmp_path: Path) -> None:
    """The lease is extended in the background while it is held, and released at the end."""
    with hold_lease(str(tmp_path / "h"), "lab", wait=Duration(0), duration=Duration.parse("6s")) as held:
        first = held._expires_at
        for _ in range(200):
            if held._expires_at > first or held.lost:
                break
            time.sleep(0.05)
        assert held._expires_at > first
        assert not held.lost
    with open_test_history(tmp_path / "h") as history:
        assert Leases(history.database).list_held() == ()
