"""Stateful property tests of the outbox in virtual time, with three workers, kills at any point and every channel outcome.

No message is lost, none is duplicated where the channel can prevent it, threads keep their order, and rate limits hold.
"""

import tempfile
from collections import defaultdict
from pathlib import Path

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule, run_state_machine_as_test

from meshkit_chaos.notify.channels.protocol import AmbiguityPolicy, RateLimit
from meshkit_chaos.notify.model import LookupResult, MaybeDelivered, SendOutcome
from meshkit_chaos.notify.outbox.claims import Claim, ClaimQueue, RetryPolicy, SenderTraits, Wait
from meshkit_chaos.notify.outbox.table import Outbox, enqueue
from meshkit_chaos.slo import Duration
from tests.support.history.history_builder import open_test_history
from tests.support.notify.scripted_channel import (
    ANSWERS,
    ARRIVES,
    SECOND,
    Killed,
    Scripted,
    ScriptedSender,
    Service,
    VirtualTime,
    make_action,
)

LAG = Duration(30 * SECOND)
RETRY_POLICY = RetryPolicy(attempts=6, lease=Duration(60 * SECOND))
CHANNELS: dict[str, AmbiguityPolicy] = {"tracker": "look", "chat": "repeat", "pager": "hold"}
RATE = RateLimit(bucket="all", count=4, per=Duration(10 * SECOND))
WORKERS = ("one", "two", "three")
NAMES = st.sampled_from(list(CHANNELS))
RARELY_TRUE = st.sampled_from([False, False, False, True])
KILL_OUTCOMES = ("killed before", "killed after")
RAM_DISK = "/dev/shm"
PHASES = (Phase.explicit, Phase.generate)


class OutboxMachine(RuleBasedStateMachine):
    """A state machine that enqueues, claims and sends messages.

    ``in_hand`` holds each worker's unsettled claim. ``unsure`` counts each key's attempts with an unknown outcome.
    """

    def __init__(self) -> None:
        super().__init__()
        self.folder = tempfile.TemporaryDirectory(dir=RAM_DISK if Path(RAM_DISK).is_dir() else None)
        self.opening = open_test_history(Path(self.folder.name) / "h")
        history = self.opening.__enter__()
        with history.database._engine.connect() as connection:
            connection.connection.cursor().execute("PRAGMA synchronous = OFF")
        self.world = VirtualTime()
        self.outbox = Outbox(history.database, now=self.world.wall)
        self.service = Service(self.world, delay=LAG.ns)
        self.in_hand: dict[str, tuple[str, Claim]] = {}
        self.unsure: dict[str, int] = defaultdict(int)
        self.order: dict[tuple[str, str], list[str]] = defaultdict(list)
        self.later: set[str] = set()
        self.claimed: list[int] = []
        self.count = 0

    def teardown(self) -> None:
        try:
            self.settle_everything()
        finally:
            self.opening.__exit__(None, None, None)
            self.folder.cleanup()

    def claims(self, channel: str) -> ClaimQueue:
        ways = SenderTraits(channel=channel, rates=(RATE,), when_unsure=CHANNELS[channel], lag=LAG)
        return ClaimQueue(self.outbox.database, ways, policy=RETRY_POLICY, rng=lambda: 1.0, now=self.outbox.now)

    @rule(channel=NAMES, thread=st.sampled_from("ttu"), replaces=st.booleans(), later=RARELY_TRUE, many=st.integers(1, 3))
    def decide(self, channel: str, thread: str, replaces: bool, later: bool, many: int) -> None:
        line = self.order[channel, thread]
        for _ in range(many):
            self.count += 1
            key = f"{channel}-{self.count:03d}"
            not_before = self.world.now + 5 * SECOND if later else 0
            self.later |= {key} if later else set()
            new = make_action(
                key, channel=channel, thread=thread, replaces=tuple(line[-1:]) if replaces else (), not_before=not_before,
                at=self.world.now,
            )  # fmt: skip
            with self.outbox.database.writing() as connection:
                assert enqueue(connection, (new, new)) == (key,)
            line.append(key)

    @rule(channel=NAMES)
    def claim(self, channel: str) -> None:
        worker = next((name for name in WORKERS if name not in self.in_hand), None)
        if worker is None:
            return
        found = self.claims(channel).claim(worker)
        if isinstance(found, Claim):
            assert found.delivery.action.key not in {claim.delivery.action.key for _, claim in self.in_hand.values()}
            self.in_hand[worker] = channel, found
            self.claimed.append(self.world.now)

    @precondition(lambda self: self.in_hand)
    @rule(data=st.data(), answer=st.sampled_from((*ANSWERS, *KILL_OUTCOMES, "ok", "ok", "ok", "lost", "arrived")))
    def go_on(self, data: st.DataObject, answer: str) -> None:
        self.attempt(data.draw(st.sampled_from(sorted(self.in_hand))), answer)

    def attempt(self, worker: str, answer: str) -> None:
        channel, claim = self.in_hand.pop(worker)
        sender = ScriptedSender(self.service, Scripted(answer), looks=Scripted("503" if answer.startswith("again") else "ok"))
        key = claim.delivery.action.key
        if claim.do == "send" and answer in (*ARRIVES, "lost", "bug before", "killed before") and answer != "ok":
            self.unsure[key] += 1
        try:
            outcome: SendOutcome | LookupResult = (
                sender.look_up(claim.delivery.action, claim.thread)
                if claim.do == "look"
                else sender.send(claim.delivery.action, claim.thread)
            )
        except ZeroDivisionError:
            outcome = MaybeDelivered(why="a bug")
        except Killed:
            return
        self.claims(channel).record_outcome(claim, outcome)

    @rule(seconds=st.sampled_from([1, 5, 20]))
    def time_passes(self, seconds: int) -> None:
        """Advance the time, but not beyond any active lease, because a sender's timeouts are shorter than its lease."""
        oldest = min((claim.at for _, claim in self.in_hand.values()), default=self.world.now)
        self.world.now = max(self.world.now, min(self.world.now + seconds * SECOND, oldest + RETRY_POLICY.lease.ns - 1))

    def settle_everything(self) -> None:
        """Drain the outbox without further faults, and check that only messages held for a person remain."""
        for worker in list(self.in_hand):
            self.attempt(worker, "killed after")
        for channel in CHANNELS:
            for _ in range(2000):
                found = self.claims(channel).claim("last")
                if found is None:
                    break
                if isinstance(found, Wait):
                    assert found.until > self.world.now
                    self.world.now = found.until
                else:
                    self.in_hand["last"] = channel, found
                    self.attempt("last", "ok")
            else:
                raise AssertionError("it never ends")
        self.everything_is_settled()

    def everything_is_settled(self) -> None:
        entries = {one.delivery.action.key: one for one in self.outbox.entries()}
        assert len(entries) == self.count
        held = {(one.delivery.action.channel, one.delivery.action.thread) for one in entries.values() if one.held}
        for key, one in entries.items():
            channel = one.delivery.action.channel
            waits = (channel, one.delivery.action.thread) in held
            assert one.delivery.state in ("delivered", "dead", "superseded") or waits, one
            assert not one.held or CHANNELS[channel] == "hold", one
            if one.delivery.state == "delivered":
                assert self.service.count(key) >= 1, "nothing is called delivered that did not arrive"
            if one.delivery.state == "superseded":
                most = self.unsure[key] if CHANNELS[channel] == "repeat" else 0
                assert self.service.count(key) <= most, "what was sent is not called replaced"
        self.nothing_is_doubled()
        self.threads_keep_their_order()

    @invariant()
    def nothing_is_doubled(self) -> None:
        for channel, how in CHANNELS.items():
            for line in (keys for (of, _), keys in self.order.items() if of == channel):
                for key in line:
                    most = 1 + self.unsure[key] if how == "repeat" else 1
                    assert self.service.count(key) <= most, (key, how)

    @invariant()
    def threads_keep_their_order(self) -> None:
        """Assert that messages arrive in the order they were enqueued. Deferred messages may be overtaken."""
        first: dict[str, int] = {}
        for number, (key, _) in enumerate(self.service.arrivals):
            first.setdefault(key, number)
        for line in self.order.values():
            came = [first[key] for key in line if key in first and key not in self.later]
            assert came == sorted(came)

    @invariant()
    def rates_are_kept(self) -> None:
        """Assert the rate limit on claim times, because a worker sends its request directly after claiming a row."""
        for at in self.claimed[-10:]:
            assert sum(at - RATE.per.ns < one <= at for one in self.claimed) <= RATE.count


@pytest.mark.sample(1)
@pytest.mark.parametrize("examples", [5, pytest.param(300, marks=pytest.mark.timeout(900))])
def test_no_message_is_lost_or_duplicated(examples: int) -> None:
    """The invariants hold after every step, whatever fails, and in the end every message is settled or held."""
    run_state_machine_as_test(
        OutboxMachine,
        settings=settings(
            max_examples=examples,
            stateful_step_count=50,
            deadline=None,
            suppress_health_check=list(HealthCheck),
            derandomize=True,
            phases=PHASES,
        ),
    )
