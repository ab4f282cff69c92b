"""Tests against a validating fake Jira that each cause has one ticket, despite network faults, workflows and manual edits."""

from pathlib import Path

import pytest

from meshkit_chaos.environments.network.loopback_server import HttpResponse
from meshkit_chaos.notify.model import (
    Delivered,
    Found,
    LookupFailed,
    MaybeDelivered,
    NotFound,
    Rejected,
    RetryLater,
    SendOutcome,
)
from tests.support.notify.threaded_server import Fault
from tests.support.notify.tracker_harness import TOKEN, jira, make_action
from tests.support.thoroughness import sample_cases


def test_trap_17_retry_after_a_timeout_creates_one_ticket(tmp_path: Path) -> None:
    """If the response to a creation is lost, a lookup finds the issue once it is listed, and a resend creates no duplicate."""
    with jira(tmp_path, timeout="1s", lag_s=30.0) as world:
        assert isinstance(world.send(make_action(1), None, None, "late"), MaybeDelivered)
        assert isinstance(world.sender.look_up(make_action(1), ()), NotFound), "Jira does not list it yet"
        world.days(31 / 86_400)
        found = world.sender.look_up(make_action(1), ())
        assert isinstance(found, Found)
        assert (found.receipt.did, found.receipt.reference) == ("opened", "MESH-1")
        assert world.did(make_action(1)) == "opened"
    assert len(world.fake.issues) == 1


RETRYABLE_FAULTS: tuple[Fault, ...] = (HttpResponse(status=429), HttpResponse(status=429, headers={"Retry-After": "30"}))
AMBIGUOUS_FAULTS: tuple[Fault, ...] = (
    "cut-before",
    "cut-after",
    "half",
    HttpResponse(status=500),
    HttpResponse(status=503, body=b"<html>maintenance</html>"),
    HttpResponse.from_json({"errorMessages": ["Something went wrong"]}, status=200),
    HttpResponse(status=201, body=b"{"),
)
PERMANENT_FAULTS: tuple[Fault, ...] = (
    HttpResponse(status=401, body=b"Client must be authenticated"),
    HttpResponse.from_json({"errorMessages": ["You do not have permission"]}, status=403),
    HttpResponse.from_json({"errorMessages": ["removed"]}, status=410),
    HttpResponse.from_json({"errorMessages": ["not there"]}, status=404),
)


TIMEOUT_FAULTS: tuple[Fault, ...] = ("silent", "late", "drip")
"""Faults that each take a full timeout, so they are tested at only one step, and only one of them during a lookup."""


def _timeout_for(fault: Fault) -> str:
    return "1s" if fault in TIMEOUT_FAULTS else "10s"


def _param_id(value: object) -> str:
    if isinstance(value, HttpResponse):
        return f"{value.status} {value.body.decode()[:24]}{' Retry-After' if 'Retry-After' in value.headers else ''}"
    return value.__name__ if isinstance(value, type) else str(value)


FAULT_OUTCOMES = [
    *((fault, RetryLater) for fault in RETRYABLE_FAULTS),
    *((fault, MaybeDelivered) for fault in AMBIGUOUS_FAULTS),
    *((fault, Rejected) for fault in PERMANENT_FAULTS),
]


@pytest.mark.parametrize(
    ("fault", "expected", "step"),
    sample_cases(
        [
            *((fault, expected, step) for step in ("opening", "comment", "closing") for fault, expected in FAULT_OUTCOMES),
            *((fault, MaybeDelivered, "opening") for fault in TIMEOUT_FAULTS),
        ]
    ),
    ids=_param_id,
)
def test_failed_write_is_classified_and_safe_to_repeat(
    tmp_path: Path, fault: Fault, expected: type[SendOutcome], step: str
) -> None:
    """For any fault in a write request, the outcome reflects what is known, and a retry duplicates nothing."""
    with jira(tmp_path, timeout=_timeout_for(fault)) as world:
        if step != "opening":
            world.did(make_action(1))
        sent = make_action(2, "clean", clean=3) if step == "closing" else make_action(2)
        before = {"opening": 2, "comment": 3, "closing": 5}[step]
        outcome = world.send(sent, *[None] * before, fault)
        if step == "closing" and expected is RetryLater:
            assert isinstance(outcome, MaybeDelivered), "the comment is there, the state is not: it must be looked for"
        elif step == "closing" and fault == "half":
            assert isinstance(outcome, Delivered), "an answer without a body is whole"
        else:
            assert isinstance(outcome, expected), outcome
        assert TOKEN not in str(outcome)
        for _ in range(2):
            assert isinstance(world.send(sent), Delivered)
    (item,) = world.fake.issues.values()
    assert (len(item.comments), item.status.category) == {"opening": (0, "new"), "comment": (1, "new"), "closing": (1, "done")}[
        step
    ]
    assert world.fake.wrong == []


@pytest.mark.parametrize("fault", [*RETRYABLE_FAULTS, *AMBIGUOUS_FAULTS, *PERMANENT_FAULTS, "silent"], ids=_param_id)
def test_failed_search_opens_no_ticket(tmp_path: Path, fault: Fault) -> None:
    """If the search for an existing ticket fails, no ticket is opened and a lookup reports the failure."""
    with jira(tmp_path, timeout=_timeout_for(fault)) as world:
        outcome = world.send(make_action(1), fault)
        assert isinstance(outcome, RetryLater | Rejected), outcome
        world.faulty.faults = [fault]
        lookup = world.sender.look_up(make_action(1), ())
        assert isinstance(lookup, LookupFailed)
        assert lookup.retry is (isinstance(outcome, RetryLater))
    assert world.fake.issues == {}
