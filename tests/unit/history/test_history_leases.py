"""Tests of leases: a single holder, a limited duration, and a fencing token that only increases."""

from pathlib import Path

import sqlalchemy as sa
from hypothesis import settings
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule, run_state_machine_as_test

from meshkit_chaos.history.index import tables as t
from meshkit_chaos.history.leases import Leases
from meshkit_chaos.slo import Duration
from tests.support.history.history_builder import open_test_history
from tests.support.thoroughness import examples

MINUTE = Duration.parse("1m")


def test_lease_has_a_single_holder(tmp_path: Path) -> None:
    """A second contender is rejected until the holder releases the lease, and then gets a higher token."""
    with open_test_history(tmp_path) as history:
        leases = Leases(history.database)
        first = leases.take("lab", holder="a", lasting=MINUTE)
        assert first is not None
        assert leases.take("lab", holder="b", lasting=MINUTE) is None
        held = leases.find("lab")
        assert held is not None
        assert (held.holder, held.token) == ("a", 1)
        assert 0 < held.left <= MINUTE.ns
        assert leases.release("lab", token=first.token)
        second = leases.take("lab", holder="b", lasting=MINUTE)
        assert second is not None
        assert second.token == 2


def test_expired_lease_is_lost(tmp_path: Path) -> None:
    """Once a lease has expired, someone else can take it, and the former holder can neither renew nor release it."""
    with open_test_history(tmp_path) as history:
        leases = Leases(history.database)
        leases.take("lab", holder="a", lasting=MINUTE)
        with history.database.writing() as connection:
            connection.execute(sa.update(t.leases).values(until=1))
        assert leases.renew("lab", token=1, lasting=MINUTE) is None, "a lease that ran out is lost, even if nobody wants it"
        assert leases.take("lab", holder="b", lasting=MINUTE) is not None
        assert leases.renew("lab", token=1, lasting=MINUTE) is None
        assert not leases.release("lab", token=1)
        assert leases.renew("lab", token=2, lasting=MINUTE) is not None


class LeaseMachine(RuleBasedStateMachine):
    """A state machine that takes, renews, releases and expires a lease, and compares it with a simple model."""

    folder: Path

    def __init__(self) -> None:
        super().__init__()
        self.opened = open_test_history(self.folder)
        history = self.opened.__enter__()
        with history.database.writing() as connection:
            connection.execute(sa.delete(t.leases))
        self.database, self.leases = history.database, Leases(history.database)
        self.token, self.holder = 0, ""

    @rule()
    def somebody_takes_it(self) -> None:
        taken = self.leases.take("lab", holder=f"holder {self.token}", lasting=MINUTE)
        assert (taken is None) is bool(self.holder)
        if taken is not None:
            self.token, self.holder = self.token + 1, taken.holder
            assert taken.token == self.token

    @rule()
    def its_time_ends(self) -> None:
        with self.database.writing() as connection:
            connection.execute(sa.update(t.leases).values(until=1))
        self.holder = ""

    @rule()
    def the_holder_renews(self) -> None:
        assert (self.leases.renew("lab", token=self.token, lasting=MINUTE) is not None) is bool(self.holder)

    @rule()
    def the_holder_releases(self) -> None:
        assert self.leases.release("lab", token=self.token) is bool(self.holder)
        self.holder = ""

    @rule()
    def an_old_holder_tries(self) -> None:
        assert self.leases.renew("lab", token=self.token - 1, lasting=MINUTE) is None
        assert not self.leases.release("lab", token=self.token - 1)

    @invariant()
    def everybody_sees_the_same(self) -> None:
        assert [lease.holder for lease in self.leases.list_held()] == ([self.holder] if self.holder else [])

    def teardown(self) -> None:
        self.opened.__exit__(None, None, None)


def test_leases_match_a_simple_model(tmp_path: Path) -> None:
    """For any sequence of taking, renewing, releasing and expiring, there is at most one holder and tokens only increase."""
    LeaseMachine.folder = tmp_path
    run_state_machine_as_test(LeaseMachine, settings=settings(max_examples=examples(20), stateful_step_count=15, deadline=None))
