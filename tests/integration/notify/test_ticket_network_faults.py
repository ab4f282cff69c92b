"""Tests that no ticket or comment is lost or duplicated when the tracker lags and any request may fail."""

import random
from collections import Counter
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import pytest

from meshkit_chaos.environments.network.loopback_server import HttpResponse
from meshkit_chaos.notify.channels.jira.atlassian_document import to_plain_text
from meshkit_chaos.notify.model import (
    Delivered,
    Delivery,
    Found,
    LookupFailed,
    MaybeDelivered,
    NotifyAction,
    RetryLater,
)
from meshkit_chaos.notify.tickets.text import delivery_key, has_delivery_marker
from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.threaded_server import Fault
from tests.support.notify.tracker_harness import TrackerHarness, github, jira, make_action

FAULTS: tuple[Fault, ...] = (
    "cut-before",
    "cut-after",
    "half",
    HttpResponse(status=500),
    HttpResponse(status=502),
    HttpResponse(status=429, headers={"Retry-After": "5"}),
    HttpResponse.from_json({"message": "oh"}, status=200),
)
LAG_S = 20.0
TRACKERS: dict[str, Callable[..., AbstractContextManager[TrackerHarness[Any]]]] = {"github": github, "jira": jira}


def deliver_with_retries(world: TrackerHarness[Any], sent: NotifyAction, chance: random.Random) -> int:
    """Retry and look up one action as the outbox does until it is delivered, and return the number of attempts."""
    for attempt in range(1, 200):
        world.faulty.faults = [chance.choice(FAULTS) if chance.random() < 0.35 else None for _ in range(12)]  # type: ignore[misc]  # None means no fault
        outcome = world.sender.send(sent, world.thread)
        world.days(chance.uniform(1, 10) / 86_400)
        if isinstance(outcome, Delivered):
            world.thread.append(Delivery(action=sent, state="delivered", attempts=attempt, receipt=outcome.receipt))
            return attempt
        assert isinstance(outcome, RetryLater | MaybeDelivered), outcome
        if isinstance(outcome, MaybeDelivered):
            world.days((LAG_S + 1) / 86_400)
            lookup = world.sender.look_up(sent, world.thread)
            while isinstance(lookup, LookupFailed):
                lookup = world.sender.look_up(sent, world.thread)
            if isinstance(lookup, Found):
                world.thread.append(Delivery(action=sent, state="delivered", attempts=attempt, receipt=lookup.receipt))
                return attempt
    raise AssertionError("never delivered")


def tracker_texts(world: TrackerHarness[Any]) -> list[str]:
    """Return all descriptions and comments in the tracker."""
    if isinstance(world.fake, FakeGitHub):
        issues = list(world.fake.issues.values())
        return [*(one.body for one in issues), *(comment.body for one in issues for comment in one.comments)]
    items = list(world.fake.issues.values())
    return [
        *(to_plain_text(one.fields["description"]) for one in items),
        *(to_plain_text(body) for one in items for _, body in one.comments),
    ]


def is_open(world: TrackerHarness[Any]) -> bool:
    (ticket,) = world.fake.issues.values()
    return bool(ticket.state == "open" if isinstance(world.fake, FakeGitHub) else ticket.status.category != "done")


def run_with_network_faults(folder: Path, kind: str, seed: int) -> int:
    """Deliver eight nights of one cause under seeded faults, check the tracker, and return the number of attempts."""
    rng = random.Random(seed)
    attempts = 0
    with TRACKERS[kind](folder, lag_s=LAG_S) as world:
        actions: list[NotifyAction] = []
        for number in range(1, 9):
            night = world.days(1)
            clean = rng.random() < 0.4 and number > 1
            sent = make_action(number, "clean", at=night, clean=3) if clean else make_action(number, at=night)
            actions.append(sent)
            attempts += deliver_with_retries(world, sent, rng)
        written = Counter(
            one.key for one in actions for text in tracker_texts(world) if has_delivery_marker(text, delivery_key(one))
        )
        assert len(world.fake.issues) == 1, f"seed {seed}"
        assert max(written.values()) == 1, f"seed {seed}: {written}"
        assert all(
            written[one.key] == 1
            for one, record in zip(actions, world.thread, strict=True)
            if record.receipt and record.receipt.did != "left"
        ), f"seed {seed}"
        last = actions[-1].ticket
        assert last is not None
        assert is_open(world) is (last.wish != "clean"), f"seed {seed}"
        assert world.fake.wrong == []
    return attempts


@pytest.mark.sample(*(f"{seed}-{kind}" for seed in (0, 1) for kind in TRACKERS))
@pytest.mark.parametrize("kind", sorted(TRACKERS))
@pytest.mark.parametrize("seed", range(33))
def test_network_faults_lose_and_duplicate_nothing(tmp_path: Path, kind: str, seed: int) -> None:
    """With a third of all requests failing, there is one ticket, each text appears once, and the final state is correct."""
    assert run_with_network_faults(tmp_path, kind, seed) >= 8
