"""Tests against a validating fake GitHub that each cause has one ticket, despite network faults and manual edits."""

import subprocess
import sys
from pathlib import Path

import httpx2
import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.environments.network.loopback_server import HttpResponse
from meshkit_chaos.environments.sampling.servers.requests import SourceSecrets
from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.github.issue_tracker import GitHubIssues
from meshkit_chaos.notify.channels.protocol import Sender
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
from meshkit_chaos.scenario.environment.settings import SecretRef
from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.threaded_server import Fault, closed_address, create_certificates, serve_in_thread
from tests.support.notify.tracker_harness import START, TOKEN, github, make_action
from tests.support.paths import SUPPORT
from tests.support.thoroughness import sample_cases


def test_trap_17_retry_after_a_timeout_creates_one_ticket(tmp_path: Path) -> None:
    """If the response to a creation is lost, a lookup finds the issue once it is listed, and a resend creates no duplicate."""
    with github(tmp_path, timeout="1s", lag_s=30.0) as world:
        outcome = world.send(make_action(1), None, None, "late")
        assert isinstance(outcome, MaybeDelivered)
        assert world.sender.ambiguity_policy == "look"
        assert isinstance(world.sender.look_up(make_action(1), ()), NotFound), "GitHub does not list it yet"
        world.days(31 / 86_400)
        found = world.sender.look_up(make_action(1), ())
        assert isinstance(found, Found)
        assert (found.receipt.did, found.receipt.reference) == ("opened", "1")
        assert world.did(make_action(1)) == "opened"
    assert len(world.fake.issues) == 1
    assert world.fake.issues[1].comments == []


TIMEOUT_FAULTS: tuple[Fault, ...] = ("silent", "late", "drip")
"""Faults that each take a full timeout, so they are tested at only one step, and only one of them during a lookup."""


def _timeout_for(fault: Fault) -> str:
    return "1s" if fault in TIMEOUT_FAULTS else "10s"


def _param_id(value: object) -> str:
    if isinstance(value, HttpResponse):
        return f"{value.status} {value.body.decode()[:24]}{' Retry-After' if 'Retry-After' in value.headers else ''}"
    return value.__name__ if isinstance(value, type) else str(value)


RETRYABLE_FAULTS: tuple[Fault, ...] = (
    HttpResponse.from_json({"message": "Validation Failed", "errors": ["was submitted too quickly"]}, status=422),
    HttpResponse(status=429),
    HttpResponse(status=429, headers={"Retry-After": "30"}),
    HttpResponse.from_json({"message": "You have exceeded a secondary rate limit."}, status=403),
    HttpResponse.from_json(
        {"message": "API rate limit exceeded"}, status=403, x_ratelimit_remaining="0", x_ratelimit_reset="1767225700"
    ),
)
AMBIGUOUS_FAULTS: tuple[Fault, ...] = (
    "cut-before",
    "cut-after",
    "half",
    "oversized",
    HttpResponse(status=500),
    HttpResponse(status=502, body=b"<html>bad gateway</html>"),
    HttpResponse.from_json({"message": "Something went wrong"}, status=200),
    HttpResponse.from_json({"message": "Something went wrong"}, status=201),
    HttpResponse(status=201, body=b"{"),
)
PERMANENT_FAULTS: tuple[Fault, ...] = (
    HttpResponse.from_json({"message": "Bad credentials"}, status=401),
    HttpResponse.from_json({"message": "Repository was archived so is read-only."}, status=403),
    HttpResponse.from_json({"message": "Issues has been disabled in this repository."}, status=410),
    HttpResponse.from_json({"message": "Moved Permanently"}, status=301),
    HttpResponse.from_json({"message": "Not Found"}, status=404),
)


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
    with github(tmp_path, timeout=_timeout_for(fault)) as world:
        if step != "opening":
            world.did(make_action(1))
        sent = make_action(2, "clean", clean=3) if step == "closing" else make_action(2)
        before = {"opening": 2, "comment": 3, "closing": 4}[step]
        outcome = world.send(sent, *[None] * before, fault)
        if step == "closing" and expected is RetryLater:
            assert isinstance(outcome, MaybeDelivered), "the comment is there, the state is not: it must be looked for"
        else:
            assert isinstance(outcome, expected), outcome
        assert TOKEN not in str(outcome)
        for _ in range(2):
            assert isinstance(world.send(sent), Delivered)
    (issue,) = world.fake.issues.values()
    assert (len(issue.comments), issue.state) == {"opening": (0, "open"), "comment": (1, "open"), "closing": (1, "closed")}[
        step
    ]
    assert world.fake.wrong == []


@pytest.mark.parametrize("fault", [*RETRYABLE_FAULTS, *AMBIGUOUS_FAULTS, *PERMANENT_FAULTS, "silent"], ids=_param_id)
def test_failed_search_opens_no_ticket(tmp_path: Path, fault: Fault) -> None:
    """If the search for an existing ticket fails, no ticket is opened and a lookup reports the failure."""
    with github(tmp_path, timeout=_timeout_for(fault)) as world:
        outcome = world.send(make_action(1), fault)
        assert isinstance(outcome, RetryLater | Rejected), outcome
        world.faulty.faults = [fault]
        lookup = world.sender.look_up(make_action(1), ())
        assert isinstance(lookup, LookupFailed)
        assert lookup.retry is (isinstance(outcome, RetryLater))
    assert world.fake.issues == {}


def test_duplicate_from_excessive_lag_is_closed_later(tmp_path: Path) -> None:
    """If GitHub lags more than configured, a second issue is opened, and the next delivery closes it as a duplicate."""
    with github(tmp_path, timeout="1s", lag_s=300.0) as world:
        assert isinstance(world.send(make_action(1), None, None, "late"), MaybeDelivered)
        world.days(61 / 86_400)
        assert isinstance(world.sender.look_up(make_action(1), ()), NotFound)
        assert world.did(make_action(1)) == "opened"
        assert len(world.fake.open_ones()) == 2
        assert world.did(make_action(2, at=world.days(1))) == "commented"
    assert [issue.number for issue in world.fake.open_ones()] == [1]
    assert world.fake.issues[2].reason == "duplicate"


def _sender_to(url: str, folder: Path) -> Sender:
    settings = GitHubIssues(id="tracker", repository="acme/mesh", token=SecretRef(env="TOKEN"), api=url)
    secrets = SourceSecrets(folder=folder, variables={"TOKEN": TOKEN})
    return settings.open(SenderContext(secrets=secrets, clock=ManualClock(wall_ns=START), folder=folder))


def test_unreachable_server_is_retried(tmp_path: Path) -> None:
    """A DNS failure, a closed port or an untrusted certificate means that nothing arrived, so the send is retried."""
    with serve_in_thread(FakeGitHub(token=TOKEN), tls=create_certificates(tmp_path)) as behind_tls:
        for url in ("http://github.invalid", closed_address(), behind_tls):
            outcome = _sender_to(url, tmp_path).send(make_action(1), ())
            assert isinstance(outcome, RetryLater), outcome
            assert TOKEN not in str(outcome)


def test_fake_github_runs_as_a_standalone_server(tmp_path: Path) -> None:
    """The fake also works as a separate process, and exposes its issues and the invalid requests it received."""
    program = SUPPORT / "notify/fake_github.py"
    with subprocess.Popen([sys.executable, program, "--token", TOKEN], stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            url = process.stdout.readline().strip()
            assert isinstance(_sender_to(url, tmp_path).send(make_action(1), ()), Delivered)
            state = httpx2.get(f"{url}/_fake/state", trust_env=False).json()
        finally:
            process.kill()
    assert [(issue["number"], issue["state"]) for issue in state["issues"]] == [(1, "open")]
    assert state["wrong"] == []
