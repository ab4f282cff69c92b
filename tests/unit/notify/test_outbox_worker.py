"""Tests of how the outbox worker handles each channel outcome, in virtual time: the row's state and its next attempt."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.notify.channels.protocol import RateLimit
from meshkit_chaos.notify.model import Delivery, NotifyAction
from meshkit_chaos.notify.outbox.claims import RetryPolicy, Wait
from meshkit_chaos.notify.outbox.table import HELD, Outbox, OutboxRow, enqueue
from meshkit_chaos.notify.outbox.workers import ChannelWorker, RecordingObserver, WorkerOptions
from meshkit_chaos.slo import Duration
from tests.support.history.history_builder import open_test_history
from tests.support.notify.scripted_channel import (
    MINUTE,
    SECOND,
    START,
    Killed,
    Scripted,
    ScriptedSender,
    Service,
    VirtualTime,
    make_action,
)

RETRY_POLICY = RetryPolicy(attempts=8, lease=MINUTE)


@dataclass
class WorkerHarness:
    """A SQLite outbox, a scripted service, and workers that the test steps manually."""

    outbox: Outbox
    world: VirtualTime
    service: Service
    heard: RecordingObserver = field(default_factory=RecordingObserver)

    def put(self, *actions: NotifyAction) -> tuple[str, ...]:
        with self.outbox.database.writing() as connection:
            return enqueue(connection, actions)

    def courier(self, sender: ScriptedSender | None = None, *, channel: str = "chat") -> ChannelWorker:
        going = WorkerOptions(
            retry_policy=RETRY_POLICY, rng=lambda: 1.0, redact=lambda text: text.replace("hunter2", "[secret]")
        )
        return ChannelWorker(channel, sender or self.sender(), self.outbox, options=going, observer=self.heard)

    def sender(self, *answers: str, **named: object) -> ScriptedSender:
        return ScriptedSender(self.service, Scripted(*answers), **named)  # type: ignore[arg-type]  # arbitrary sender fields

    def row(self, key: str) -> OutboxRow:
        (entry,) = self.outbox.entries(keys=(key,))
        return entry

    def drain(self, courier: ChannelWorker, *, most: int = 200) -> list[Delivery]:
        """Step the worker until it has nothing left to do, skipping over waits."""
        done: list[Delivery] = []
        for _ in range(most):
            match courier.step():
                case Wait(until=until):
                    self.world.now = until
                case None:
                    return done
                case delivery:
                    assert isinstance(delivery, Delivery)
                    done.append(delivery)
        raise AssertionError(f"not done after {most} steps: {done[-3:]}")


@contextmanager
def open_harness(folder: Path) -> Iterator[WorkerHarness]:
    world = VirtualTime()
    with open_test_history(folder) as history:
        yield WorkerHarness(Outbox(history.database, now=world.wall), world, Service(world))


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[WorkerHarness]:
    with open_harness(tmp_path / "h") as found:
        yield found


def test_message_is_delivered_once(stage: WorkerHarness) -> None:
    """A successful send stores the receipt and leaves nothing to do."""
    stage.put(make_action("a"))
    assert [one.state for one in stage.drain(stage.courier())] == ["delivered"]
    delivery = stage.row("a").delivery
    assert delivery.receipt is not None
    assert (delivery.receipt.reference, delivery.attempts, delivery.tried_at, delivery.settled_at) == ("ref-a", 1, START, START)
    assert stage.courier().step() is None


def test_the_same_key_is_written_once(stage: WorkerHarness) -> None:
    """Enqueueing a key again adds nothing, whether the first message is pending or delivered."""
    assert stage.put(make_action("a"), make_action("a"), make_action("b")) == ("a", "b")
    stage.drain(stage.courier())
    assert stage.put(make_action("a"), make_action("c")) == ("c",)
    stage.drain(stage.courier())
    assert [key for key, _ in stage.service.arrivals] == ["a", "b", "c"]


def test_failed_send_is_retried_with_exponential_backoff(stage: WorkerHarness) -> None:
    """The delay starts at two seconds and doubles, and the row counts the attempts."""
    stage.put(make_action("a"))
    worker = stage.courier(stage.sender("again", "again", "again"))
    stage.drain(worker)
    delivery = stage.row("a").delivery
    assert (delivery.state, delivery.attempts) == ("delivered", 4)
    assert [at - START for at in stage.service.requests] == [0, 2 * SECOND, 6 * SECOND, 14 * SECOND]


def test_retry_after_is_honoured(stage: WorkerHarness) -> None:
    """A Retry-After that is longer than our backoff delays that message, while other threads of the channel continue."""
    stage.put(make_action("a"), make_action("b", thread="u"))
    worker = stage.courier(stage.sender("again after"))
    stage.drain(worker)
    assert stage.service.arrivals == [("b", START), ("a", START + MINUTE.ns)]


def test_channel_wide_rate_limit_pauses_all_its_workers(stage: WorkerHarness) -> None:
    """After a secondary rate limit, no worker sends to that channel, but other channels continue."""
    stage.put(make_action("a"), make_action("b", thread="u"), make_action("c", channel="mail"))
    stage.courier(stage.sender("everybody")).step()
    waiting = stage.courier().step()
    assert isinstance(waiting, Wait)
    assert waiting.until == START + MINUTE.ns
    assert isinstance(stage.courier(channel="mail").step(), Delivery)
    stage.drain(stage.courier())
    assert stage.service.arrivals == [("c", START), ("a", START + MINUTE.ns), ("b", START + MINUTE.ns)]


def test_message_is_dead_after_too_many_attempts(stage: WorkerHarness, golden) -> None:
    """After the last attempt, the row is dead, records the reason, and no longer blocks its thread."""
    stage.put(make_action("a"), make_action("b"))
    stage.drain(stage.courier(stage.sender(*["again"] * 8)))
    delivery = stage.row("a").delivery
    assert delivery.state == "dead"
    assert delivery.error == golden
    assert stage.row("a").needs_attention(stage.world.now)
    assert [key for key, _ in stage.service.arrivals] == ["b"]


def test_old_message_is_abandoned_after_fewer_attempts(tmp_path: Path) -> None:
    """A message is abandoned after sixty attempts, or after five if it has been due for three days."""
    assert not RetryPolicy().is_exhausted(attempts=4, age=10**18)
    assert RetryPolicy().is_exhausted(attempts=5, age=RetryPolicy().age.ns)
    assert not RetryPolicy().is_exhausted(attempts=59, age=0)
    assert RetryPolicy().is_exhausted(attempts=60, age=0)


def test_backoff_is_jittered_and_bounded() -> None:
    """A delay is between half and all of the exponential backoff, and never exceeds the maximum."""
    policy = RetryPolicy()
    assert [policy.backoff_ns(n, lambda: 0.0) // SECOND for n in range(1, 6)] == [1, 2, 4, 8, 16]
    assert policy.backoff_ns(4, lambda: 1.0) == 16 * SECOND
    assert policy.backoff_ns(10**6, lambda: 1.0) == policy.most.ns


def test_rejected_message_is_dead_at_once(stage: WorkerHarness, golden) -> None:
    """A rejected message is not retried, and its row states who must act and how."""
    stage.put(make_action("a"))
    stage.drain(stage.courier(stage.sender("refused")))
    delivery = stage.row("a").delivery
    assert (delivery.state, delivery.attempts) == ("dead", 1)
    assert delivery.error == golden


@pytest.mark.parametrize("answer", ["arrived", "bug after"])
def test_ambiguous_send_that_arrived_is_found_by_lookup(stage: WorkerHarness, answer: str) -> None:
    """A message that arrived but becomes visible late is found, marked as delivered, and not resent."""
    stage.service.delay = 20 * SECOND
    stage.put(make_action("a"))
    stage.drain(stage.courier(stage.sender(answer)))
    delivery = stage.row("a").delivery
    assert (delivery.state, delivery.attempts) == ("delivered", 1)
    assert stage.service.count("a") == 1
    assert len(stage.heard.bugs) == (answer == "bug after")


@pytest.mark.parametrize("answer", ["lost", "bug before"])
def test_ambiguous_send_is_repeated_once_absence_is_certain(stage: WorkerHarness, answer: str) -> None:
    """A message that did not arrive is resent only after the channel's lag has passed."""
    stage.put(make_action("a"))
    stage.drain(stage.courier(stage.sender(answer)))
    delivery = stage.row("a").delivery
    assert (delivery.state, delivery.attempts) == ("delivered", 2)
    (arrived,) = stage.service.arrivals
    assert arrived[1] >= START + 30 * SECOND


def test_lookups_back_off_until_the_lag_ends(stage: WorkerHarness) -> None:
    """Lookups happen at doubling intervals, and the last one, at the end of the lag, establishes that the message is absent."""
    stage.put(make_action("a"))
    stage.drain(stage.courier(stage.sender("lost")))
    assert [(at - START) // SECOND for at in stage.service.requests] == [0, 2, 4, 8, 16, 30, 32]


def test_failed_lookup_is_retried(stage: WorkerHarness) -> None:
    """A failed lookup gives no information, so it is retried and the message is not resent in the meantime."""
    stage.put(make_action("a"))
    sender = stage.sender("arrived", looks=Scripted("503", "503", "503", "bug", "503", "503"))
    stage.drain(stage.courier(sender))
    assert (stage.row("a").delivery.state, stage.service.count("a")) == ("delivered", 1)


def test_message_is_held_if_lookup_fails_permanently(stage: WorkerHarness, golden) -> None:
    """If neither a lookup nor a resend is possible, the row is held and blocks its thread until a person resolves it."""
    stage.put(make_action("a"), make_action("b"), make_action("c", thread="u"))
    stage.drain(stage.courier(stage.sender("lost", looks=Scripted("never"))))
    entry = stage.row("a")
    assert entry.held
    assert entry.needs_attention(stage.world.now)
    assert entry.delivery.error == golden
    assert [key for key, _ in stage.service.arrivals] == ["c"]
    stage.outbox.resolve("a", "again", by="jo")
    stage.drain(stage.courier())
    assert [key for key, _ in stage.service.arrivals] == ["c", "a", "b"]


@pytest.mark.parametrize("answer", ["lost", "arrived", "killed before", "killed after"])
def test_hold_policy_never_resends(stage: WorkerHarness, answer: str) -> None:
    """With the policy ``hold``, a broken connection or a killed sender leaves the message for a person to resolve."""
    stage.put(make_action("a"))
    sender = stage.sender(answer, ambiguity_policy="hold")
    try:
        stage.courier(sender).step()
    except Killed:
        stage.world.pass_by(RETRY_POLICY.lease.ns)
    stage.drain(stage.courier(stage.sender(ambiguity_policy="hold")))
    assert stage.row("a").held
    assert stage.row("a").not_before == HELD
    assert len(stage.service.requests) == 1


@pytest.mark.parametrize("answer", ["lost", "arrived", "killed before", "killed after"])
def test_repeat_policy_delivers_at_least_once(stage: WorkerHarness, answer: str) -> None:
    """With the policy ``repeat``, a message is resent after an ambiguous attempt, so it may arrive twice."""
    stage.put(make_action("a"))
    try:
        stage.courier(stage.sender(answer, ambiguity_policy="repeat")).step()
    except Killed:
        assert stage.row("a").delivery.state == "sending"
        stage.world.pass_by(RETRY_POLICY.lease.ns)
    stage.drain(stage.courier(stage.sender(ambiguity_policy="repeat")))
    assert stage.row("a").delivery.state == "delivered"
    assert stage.service.count("a") == 1 + (answer in ("arrived", "killed after"))


@pytest.mark.parametrize("answer", ["killed before", "killed after"])
def test_message_of_a_killed_sender_is_delivered_once(stage: WorkerHarness, answer: str) -> None:
    """A kill before or after the request leaves the row in ``sending``. After the lease, it is looked up and arrives once."""
    stage.put(make_action("a"))
    with pytest.raises(Killed):
        stage.courier(stage.sender(answer)).step()
    assert (stage.row("a").delivery.state, stage.row("a").delivery.attempts) == ("sending", 1)
    waiting = stage.courier().step()
    assert isinstance(waiting, Wait), "its lease is not over"
    stage.drain(stage.courier())
    assert (stage.row("a").delivery.state, stage.service.count("a")) == ("delivered", 1)


def test_lookup_of_a_killed_worker_is_taken_over(stage: WorkerHarness) -> None:
    """If a worker dies during a lookup, another worker repeats the lookup after the lease expires."""
    stage.put(make_action("a"))
    worker = stage.courier(stage.sender("arrived", looks=Scripted("killed")))
    with pytest.raises(Killed):
        stage.drain(worker)
    stage.drain(stage.courier())
    assert (stage.row("a").delivery.state, stage.service.count("a")) == ("delivered", 1)


def test_only_success_is_recorded_after_a_lease_expired(stage: WorkerHarness) -> None:
    """A sender that has lost its lease can still record a delivery, but any other outcome is ignored."""
    stage.put(make_action("a"))
    slow, outbox = stage.courier(), stage.outbox
    claim = slow._claims.claim("slow")
    stage.world.pass_by(RETRY_POLICY.lease.ns)
    stage.courier(stage.sender(ambiguity_policy="look")).step()
    assert stage.row("a").delivery.state == "ambiguous"
    assert claim is not None
    assert not isinstance(claim, Wait)
    rejected = stage.sender("refused").send(claim.delivery.action, ())
    assert slow._claims.record_outcome(claim, rejected).state == "ambiguous"
    delivered = stage.sender("ok").send(claim.delivery.action, ())
    assert slow._claims.record_outcome(claim, delivered).state == "delivered"
    assert not outbox.entries(states=("ambiguous", "sending", "pending"))


def test_a_thread_keeps_its_order(stage: WorkerHarness) -> None:
    """Messages of a thread are sent in order, and the sender is given the thread's earlier deliveries."""
    stage.put(*(make_action(key) for key in "abc"))
    sender = stage.sender("again", "again")
    stage.drain(stage.courier(sender))
    assert [key for key, _ in stage.service.arrivals] == ["a", "b", "c"]
    assert sender.threads == [(), (), (), ("a",), ("a", "b")]


def test_deferred_message_does_not_block_its_thread(stage: WorkerHarness) -> None:
    """A reminder that is due in a week does not block a message that is due now."""
    week = 7 * 24 * 3600 * SECOND
    stage.put(make_action("digest", not_before=START + week), make_action("now"))
    stage.drain(stage.courier())
    assert stage.service.arrivals == [("now", START), ("digest", START + week)]


def test_urgent_message_is_sent_first(stage: WorkerHarness) -> None:
    """A dirty environment is reported before older messages in other threads."""
    stage.put(make_action("a"), make_action("b", thread="u"), make_action("loud", thread="v", occasion="environment-dirty"))
    stage.drain(stage.courier())
    assert [key for key, _ in stage.service.arrivals] == ["loud", "a", "b"]


def test_only_pending_messages_are_superseded(stage: WorkerHarness) -> None:
    """A replaced message is not sent, unless a worker has already claimed it."""
    stage.put(make_action("a"), make_action("b"), make_action("c"))
    with pytest.raises(Killed):
        stage.courier(stage.sender("killed before")).step()
    stage.put(make_action("d", replaces=("a", "b", "nonsense")))
    assert [stage.row(key).delivery.state for key in "abcd"] == ["sending", "superseded", "pending", "pending"]
    stage.drain(stage.courier())
    assert [key for key, _ in stage.service.arrivals] == ["a", "c", "d"]


def test_rates_hold_in_every_window(stage: WorkerHarness) -> None:
    """With two rate limits shared by two workers, no window has more requests than either limit allows."""
    rates = (RateLimit(bucket="s", count=2, per=Duration(SECOND)), RateLimit(bucket="s", count=5, per=Duration(10 * SECOND)))
    stage.put(*(make_action(f"a{number}", thread=str(number)) for number in range(20)))
    workers = [stage.courier(stage.sender(rates=rates)) for _ in range(2)]
    left = True
    while left:
        for worker in workers:
            match worker.step():
                case Wait(until=until):
                    stage.world.now = until
                case None:
                    left = False
    request_times = stage.service.requests
    assert len(request_times) == 20
    for rate in rates:
        assert all(sum(at - rate.per.ns < one <= at for one in request_times) <= rate.count for at in request_times)
    assert request_times[-1] - START <= 35 * SECOND, "and it is no slower than the limits ask for, but for a tenth"


def test_secrets_stay_out_of_rows(stage: WorkerHarness) -> None:
    """A secret that a channel echoes in an error is redacted before the error is stored."""
    stage.put(make_action("a"))
    stage.drain(stage.courier(stage.sender("lost", looks=Scripted("token hunter2 expired", "never"))))
    assert "hunter2" not in stage.row("a").delivery.error


def test_operator_can_resolve_dead_messages(stage: WorkerHarness) -> None:
    """A dead message can be marked as sent, dropped or retried. Resolving a delivered or unknown message is an error."""
    stage.put(*(make_action(key, thread=key) for key in "abc"))
    stage.drain(stage.courier(stage.sender(*["refused"] * 3)))
    stage.outbox.resolve("a", "sent", by="jo", reference="#7")
    stage.outbox.resolve("b", "drop", by="jo")
    stage.outbox.resolve("c", "again", by="jo")
    stage.drain(stage.courier())
    assert [stage.row(key).delivery.state for key in "abc"] == ["delivered", "dead", "delivered"]
    assert [stage.row(key).needs_attention(stage.world.now) for key in "abc"] == [False, False, False]
    assert [key for key, _ in stage.service.arrivals] == ["c"]
    for key, error in (("a", "already delivered"), ("z", "there is no delivery")):
        with pytest.raises(UsageError, match=error):
            stage.outbox.resolve(key, "again", by="jo")


def test_message_being_sent_cannot_be_resolved(stage: WorkerHarness) -> None:
    """A message cannot be resolved manually until its worker's lease has expired."""
    stage.put(make_action("a"))
    with pytest.raises(Killed):
        stage.courier(stage.sender("killed before")).step()
    with pytest.raises(UsageError, match="is sending the message a right now"):
        stage.outbox.resolve("a", "again", by="jo")
    stage.world.pass_by(RETRY_POLICY.lease.ns)
    stage.outbox.resolve("a", "again", by="jo")
    stage.drain(stage.courier())
    assert stage.row("a").delivery.attempts == 1


@pytest.mark.parametrize(
    ("old", "later", "sent_again"),
    [
        ("first-failure", {"occasion": "recovered"}, False),
        ("recovered", {"occasion": "first-failure", "episode": 2}, False),
        ("gate-blocked", {"occasion": "gate-opened"}, False),
        ("summary", {"occasion": "summary", "edits": True}, False),
        ("first-failure", {"occasion": "still-failing"}, True),
        ("first-failure", {"occasion": "recovered", "thread": "another"}, True),
    ],
)
def test_an_outdated_message_is_not_sent_again(stage, old, later, sent_again):
    """A retry is superseded if a later message in its thread has made it outdated."""
    stage.put(make_action("old", occasion=old), structs.replace(make_action("later"), **later))
    stage.outbox.resolve("old", "drop", by="ann")
    stage.outbox.resolve("later", "sent", by="ann")
    assert stage.outbox.resolve("old", "again", by="ann") == ("" if sent_again else "later")
    assert stage.outbox.entries(keys=["old"])[0].delivery.state == ("pending" if sent_again else "superseded")
