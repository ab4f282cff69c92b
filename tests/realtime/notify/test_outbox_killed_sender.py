"""Tests that kill the real sender with SIGKILL at seeded points: each cause gets one ticket, even if the
tracker lists it late.
"""

import contextlib
import json
import random
import signal
import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.notify.model import NotifyAction
from meshkit_chaos.notify.outbox.table import Outbox, OutboxRow, enqueue
from tests.support.history.history_builder import open_test_history
from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.fake_slack import FakeSlack
from tests.support.notify.sender_killing import KillingHandler, KillPhase, KillPoint, random_kill_point
from tests.support.notify.threaded_server import serve_in_thread
from tests.support.notify.tracker_harness import TOKEN, make_action
from tests.support.thoroughness import thorough

ROUTES = """
version: 1
project: mesh
channels:
  - id: tracker
    github: {{repository: acme/mesh, token: {{env: TRACKER_TOKEN}}, api: "{api}", lag: {lag}}}
routes:
  - {{id: all, to: [tracker]}}
"""


def first_failure_action(number: int) -> NotifyAction:
    """Build the first-failure notification of the cause with this number."""
    base = make_action(1)
    name = f"cause {number:03d}"
    message = structs.replace(base.message, cause=name, title=f"{name} failed")
    return structs.replace(base, key=f"key {number:03d}", thread=name, message=message)


@dataclass
class KillTrial:
    """A history with an outbox, a fake service, and senders to kill. ``deaths`` counts the kills in each phase."""

    folder: Path
    fake: FakeGitHub | FakeSlack
    reaper: KillingHandler
    deaths: Counter[KillPhase] = field(default_factory=Counter)

    def put(self, *numbers: int) -> None:
        """Enqueue new causes, and reset the rate limits so that a long trial need not wait for GitHub's hourly limit."""
        with open_test_history(self.folder / "h") as history, history.database.writing() as connection:
            enqueue(connection, tuple(first_failure_action(number) for number in numbers))
            connection.exec_driver_sql("DELETE FROM rates")

    def flush(self, *, wait: str, death: KillPoint | None = None) -> int:
        options = ("--routes", self.folder / "routes.yaml", "--history", self.folder / "h", "--lease", "1s", "--wait", wait)
        status = self.reaper.run("notify", "flush", *options, death=death)
        if death is not None and status == -signal.SIGKILL:
            self.deaths[death.when] += 1
        return status

    def entries(self) -> tuple[OutboxRow, ...]:
        with open_test_history(self.folder / "h") as history:
            return Outbox(history.database).entries()

    def tickets(self) -> Counter[str]:
        """Count the issues of each cause, identified by the key in their text."""
        assert isinstance(self.fake, FakeGitHub)
        named = [f"cause {number:03d}" for number in range(1000)]
        return Counter(name for issue in self.fake.issues.values() for name in named if name in issue.body)


@contextlib.contextmanager
def open_trial(folder: Path, *, listed_after: float, lag: str) -> Iterator[KillTrial]:
    fake = FakeGitHub(token=TOKEN, lag_s=listed_after)
    with serve_in_thread(reaper := KillingHandler(fake)) as api:
        (folder / "routes.yaml").write_text(ROUTES.format(api=api, lag=lag), encoding="utf-8")
        yield KillTrial(folder, fake, reaper)


def kill_senders(found: KillTrial, times: int, *, seed: int = 0) -> int:
    """Enqueue a cause and start a sender until ``times`` senders were killed at random points. Return the number of causes."""
    rng = random.Random(1000 * seed + times)
    found.put(999)
    assert found.flush(wait="30s") == 0
    requests, first_s = found.reaper.asked, found.reaper.first_s
    for number in range(4 * times):
        if found.deaths.total() == times:
            return number
        found.put(number)
        status = found.flush(wait="0s", death=random_kill_point(rng, requests=requests, first_s=first_s))
        assert status in (0, 2, -signal.SIGKILL), status
    raise AssertionError(f"only {found.deaths.total()} of {4 * times} were killed")


CHAT_ROUTES = """
version: 1
project: mesh
channels:
  - id: tracker
    {channel}
routes:
  - {{id: all, to: [tracker]}}
"""
BOT = "slack: {{channel: C0123456789, token: {{env: CHAT_TOKEN}}, api: '{url}/api'}}"
HOOK = "slack_webhook: {{url: {{env: CHAT_HOOK}}}}"


def count_messages(fake: FakeSlack, causes: int) -> Counter[int]:
    """Count the Slack messages about each cause."""
    texts = [json.dumps(one["blocks"]) + one["text"] for one in fake.messages]
    return Counter({number: sum(f"cause {number:03d}" in text for text in texts) for number in (*range(causes), 999)})


@pytest.mark.timeout(900)
@pytest.mark.parametrize("channel", [HOOK, BOT], ids=["webhook", "bot"])
@pytest.mark.parametrize("times", [24 if thorough() else 6])
def test_chat_delivery_guarantees_hold_when_senders_are_killed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, channel: str, times: int
) -> None:
    """A bot can look up messages, so each arrives exactly once. A webhook cannot, so each arrives at least once."""
    fake = FakeSlack(clock_s=SystemClock().wall_ns() // 10**9, page_size=15)  # a lookup reads ten pages at most
    with serve_in_thread(reaper := KillingHandler(fake)) as url:
        monkeypatch.setenv("CHAT_TOKEN", fake.token)
        monkeypatch.setenv("CHAT_HOOK", f"{url}{fake.path}")
        (tmp_path / "routes.yaml").write_text(CHAT_ROUTES.format(channel=channel.format(url=url)), encoding="utf-8")
        found = KillTrial(tmp_path, fake, reaper)
        causes = kill_senders(found, times)
        found.put()
        assert found.flush(wait="5m") == 0
        counts = count_messages(fake, causes)
        attempts = {one.delivery.action.thread: one.delivery.attempts for one in found.entries()}
    doubled = sum(count > 1 for count in counts.values())
    print_statistics(f"{times} of {causes} senders killed {dict(found.deaths)}; {doubled} messages came more than once")
    assert {one.delivery.state for one in found.entries()} == {"delivered"}
    assert min(counts.values()) >= 1, "nothing is lost"
    if channel == BOT:
        assert doubled == 0
    assert all(count <= attempts[f"cause {number:03d}"] for number, count in counts.items())


def print_statistics(text: str) -> None:
    """Print a line of statistics, which is visible with ``pytest -s``."""
    sys.stdout.write(f"\n{text}\n")


@pytest.mark.timeout(900)
@pytest.mark.parametrize(("times", "seed"), [(50, seed) for seed in range(1, 5)] if thorough() else [(8, 1)])
def test_one_ticket_for_each_cause_whenever_the_sender_dies(tmp_path: Path, times: int, seed: int) -> None:
    """With senders killed at seeded points and a tracker that lists issues two seconds late, no ticket is lost or duplicated.

    A thorough run has four trials of fifty kills, because one longer trial would hit GitHub's hourly creation
    limit.
    """
    with open_trial(tmp_path, listed_after=2.0, lag="3s") as found:
        causes = kill_senders(found, times, seed=seed)
        found.put()
        assert found.flush(wait="5m") == 0
        states = Counter(one.delivery.state for one in found.entries())
        again = sum(one.delivery.attempts > 1 for one in found.entries())
        print_statistics(
            f"{times} of {causes} senders killed {dict(found.deaths)}; {again} rows tried more than once; {dict(states)}"
        )
        assert states == {"delivered": causes + 1}
        assert found.tickets() == {f"cause {number:03d}": 1 for number in (*range(causes), 999)}
        assert found.fake.wrong == []


@pytest.mark.parametrize("processed", [True, False])
@pytest.mark.parametrize("lag", ["1s", "10m"])
def test_kill_during_a_request_creates_no_duplicate_ticket(tmp_path: Path, processed: bool, lag: str) -> None:
    """After a kill during a request, there is one ticket once the tracker's lag has passed. Until then the row is ambiguous."""
    with open_trial(tmp_path, listed_after=0.5 if lag == "1s" else 600.0, lag=lag) as found:
        found.put(0)
        death = KillPoint(when="processed" if processed else "arrived", writing=True)
        assert found.flush(wait="0s", death=death) == -signal.SIGKILL
        assert [one.delivery.state for one in found.entries()] == ["sending"]
        assert found.flush(wait="20s" if lag == "1s" else "3s") == (0 if lag == "1s" else 2)
        (entry,) = found.entries()
        assert entry.delivery.state == ("delivered" if lag == "1s" else "ambiguous")
        assert found.tickets() == ({"cause 000": 1} if processed or lag == "1s" else {})


@pytest.mark.timeout(900)
@pytest.mark.parametrize("times", [24])
def test_delivery_stays_ambiguous_within_the_tracker_lag(tmp_path: Path, times: int) -> None:
    """If the tracker may lag by ten minutes, a short flush leaves rows ambiguous and exits with code 2, with
    no second ticket.
    """
    with open_trial(tmp_path, listed_after=600.0, lag="10m") as found:
        kill_senders(found, times)
        found.put()
        last = found.flush(wait="4s")
        left = [one for one in found.entries() if one.delivery.state != "delivered"]
        print_statistics(f"{found.deaths.total()} senders killed; {len(left)} rows left ambiguous")
        assert all(one.delivery.state == "ambiguous" and one.delivery.error.startswith("it may have arrived") for one in left)
        assert last == (2 if left else 0)
        assert left, "at least one died in the middle of it"
        assert max(found.tickets().values()) == 1
        delivered = {one.delivery.action.thread for one in found.entries() if one.delivery.state == "delivered"}
        assert delivered <= found.tickets().keys()
