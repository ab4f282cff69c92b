"""Tests that a 2xx status alone is not a delivery: each HTTP channel requires its service's documented success response."""

from collections.abc import Callable
from pathlib import Path

import pytest

from meshkit_chaos.environments.network.loopback_server import HttpResponse
from meshkit_chaos.notify.model import (
    Delivered,
    LookupFailed,
    MaybeDelivered,
    NotifyAction,
    Rejected,
    RetryLater,
    SendOutcome,
)
from tests.support.notify import tracker_harness
from tests.support.notify.chat_harness import HTTP_KINDS, Kind, make_action, open_channel, received_messages
from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.threaded_server import Fault
from tests.support.notify.tracker_harness import TOKEN, TrackerHarness, github, jira

LOGIN_PAGE = HttpResponse(body=b"<!DOCTYPE html>\n<html><head><title>Sign in</title></head><body><form></form></body></html>")
PAGES = {
    "login": LOGIN_PAGE,
    "maintenance-as-202": HttpResponse(status=202, body=b"\r\n<HTML><BODY>Back soon</BODY></HTML>"),
    "bom-and-comment": HttpResponse(body=b'\xef\xbb\xbf<!-- sso -->\n<html lang="en"></html>'),
    "script-redirect": HttpResponse(body=b"<script>location='/login'</script>", headers={"Content-Type": "application/json"}),
}
CONNECTOR_ERROR = b"Webhook message delivery failed with error: Microsoft Teams endpoint returned HTTP error %d"
RESPONSES: list[tuple[Kind, HttpResponse, type[SendOutcome]]] = [
    ("teams", HttpResponse(status=202), Delivered),
    ("teams", HttpResponse(), Delivered),
    ("teams", HttpResponse(body=b"1"), Delivered),
    ("teams", HttpResponse(body=CONNECTOR_ERROR % 429), RetryLater),
    ("teams", HttpResponse(body=CONNECTOR_ERROR % 502), MaybeDelivered),
    ("teams", HttpResponse(body=CONNECTOR_ERROR % 413), Rejected),
    ("teams", HttpResponse(body=CONNECTOR_ERROR % 403), Rejected),
    ("teams", HttpResponse(body=b"0"), Rejected),
    ("teams", HttpResponse(body=b"Summary or Text is required."), Rejected),
    ("teams", HttpResponse.from_json({"error": {"code": "WorkflowTriggerIsNotEnabled"}}, status=202), Rejected),
    ("teams", HttpResponse(body=CONNECTOR_ERROR % 429, cut=0), MaybeDelivered),
    ("alertmanager", HttpResponse(), Delivered),
    ("alertmanager", HttpResponse(body=b"OK"), MaybeDelivered),
    ("alertmanager", HttpResponse.from_json({"status": "error", "error": "no tenant"}), MaybeDelivered),
    ("alertmanager", HttpResponse(status=202), MaybeDelivered),
    ("alertmanager", HttpResponse(status=204), MaybeDelivered),
    ("alertmanager", HttpResponse(body=LOGIN_PAGE.body, cut=0), MaybeDelivered),
    ("slack-webhook", HttpResponse(body=b"ok", headers={"Content-Type": "text/html"}), Delivered),
    ("slack-webhook", HttpResponse(), MaybeDelivered),
    ("slack-webhook", HttpResponse(body=b"not ok"), MaybeDelivered),
    ("slack-webhook", HttpResponse(status=202, body=b"ok"), MaybeDelivered),
    ("slack-webhook", HttpResponse.from_json({"ok": False, "error": "fatal_error"}), MaybeDelivered),
    ("slack", HttpResponse.from_json({"ok": True, "channel": "C1", "ts": "1.000100"}), Delivered),
    ("slack", HttpResponse(), MaybeDelivered),
    ("slack", HttpResponse.from_json([]), MaybeDelivered),
    ("slack", HttpResponse.from_json({"ok": True}), MaybeDelivered),
    ("slack", HttpResponse.from_json({"ok": True, "ts": None}), MaybeDelivered),
    ("slack", HttpResponse.from_json({"ok": "true", "ts": "1.000100"}), MaybeDelivered),
    ("webhook", HttpResponse(status=204), Delivered),
    ("webhook", HttpResponse(body=b"thanks", headers={"Content-Type": "text/html"}), Delivered),
    ("webhook", HttpResponse(body=b"<p>thanks</p>"), Delivered),
    ("webhook", HttpResponse(body=b'<?xml version="1.0"?><header>queued</header>'), Delivered),
    ("webhook", HttpResponse.from_json({"echo": "<html> in a title"}, status=201), Delivered),
]


def _param_id(value: object) -> str:
    if isinstance(value, HttpResponse):
        return f"{value.status} {value.body[-30:].decode()}"
    return value.__name__ if isinstance(value, type) else str(value)


@pytest.mark.parametrize(("kind", "response", "expected"), RESPONSES, ids=_param_id)
def test_only_the_documented_response_is_a_delivery(
    kind: Kind, response: HttpResponse, expected: type[SendOutcome], tmp_path: Path
) -> None:
    """Any other 2xx response is retried, ambiguous or rejected, depending on what it shows."""
    with open_channel(kind, tmp_path, response, timeout="20s") as harness:
        outcome = harness.send(make_action("test"))
    assert isinstance(outcome, expected), outcome


@pytest.mark.parametrize("page", PAGES)
@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_web_page_in_front_of_the_service_is_not_a_delivery(kind: Kind, page: str, tmp_path: Path) -> None:
    """The error points at a login page, and the next attempt delivers the message once the page is gone."""
    with open_channel(kind, tmp_path, PAGES[page], timeout="20s") as harness:
        outcome = harness.send(make_action("test"))
        assert isinstance(outcome, MaybeDelivered), outcome
        assert "login page" in outcome.why
        assert ('"Sign in"' in outcome.why) == (page == "login")
        assert isinstance(harness.send(make_action("test")), Delivered)
        assert len(received_messages(harness.fake)) == 1


@pytest.mark.parametrize(
    "response",
    [
        LOGIN_PAGE,
        HttpResponse.from_json({"ok": True}),
        HttpResponse.from_json({"ok": True, "messages": None}),
        HttpResponse.from_json({"ok": True, "messages": [], "has_more": True}),
        HttpResponse.from_json({"ok": True, "messages": [], "has_more": True, "response_metadata": "none"}),
    ],
    ids=_param_id,
)
def test_an_incomplete_slack_history_does_not_prove_absence(response: HttpResponse, tmp_path: Path) -> None:
    """An incomplete history is a failed lookup, because "not found" would make the outbox post the message again."""
    with open_channel("slack", tmp_path, response, timeout="20s") as harness:
        lookup = harness.sender.look_up(make_action("test"), ())
    assert isinstance(lookup, LookupFailed), lookup
    assert lookup.retry


def _prepare_opening(here: TrackerHarness) -> NotifyAction:
    return tracker_harness.make_action(1)


def _prepare_closing(here: TrackerHarness) -> NotifyAction:
    here.did(tracker_harness.make_action(1))
    return tracker_harness.make_action(2, "clean", clean=3)


def _prepare_reopening(here: TrackerHarness) -> NotifyAction:
    here.did(_prepare_closing(here))
    return tracker_harness.make_action(3, at=here.days(1))


def _prepare_closing_duplicate(here: TrackerHarness) -> NotifyAction:
    here.did(tracker_harness.make_action(1))
    (first,) = here.fake.issues.values()
    if isinstance(here.fake, FakeGitHub):
        here.fake.opened_by_hand(title=first.title, body=first.body, labels=tuple(first.labels), by=first.author)
    else:
        here.fake.opened_by_hand(first.fields, properties=first.properties, by=first.creator)
    return tracker_harness.make_action(2)


STEPS = (_prepare_opening, _prepare_closing, _prepare_reopening, _prepare_closing_duplicate)
NOT_FROM_THE_TRACKER = (
    LOGIN_PAGE,
    HttpResponse(),
    HttpResponse.from_json({"message": "session expired"}),
    HttpResponse.from_json({"id": 7, "key": "QUEUE-7", "state": "closed"}, status=202),
)


def _request_count(tracker: Callable, step: Callable[[TrackerHarness], NotifyAction], folder: Path) -> int:
    with tracker(folder) as harness:
        sent = step(harness)
        before = len(harness.faulty.requests)
        harness.did(sent)
        return len(harness.faulty.requests) - before


@pytest.mark.sample(2)
@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize("tracker", [github, jira])
def test_every_request_of_a_tracker_is_checked(
    tracker: Callable, step: Callable[[TrackerHarness], NotifyAction], tmp_path: Path
) -> None:
    """A 2xx response that is not from the tracker stops the attempt at any request, and a later attempt completes the step."""
    for position in range(_request_count(tracker, step, tmp_path)):
        for response in NOT_FROM_THE_TRACKER:
            with tracker(tmp_path) as harness:
                sent = step(harness)
                outcome = harness.send(sent, *[None] * position, response)
                assert isinstance(outcome, RetryLater | MaybeDelivered), (
                    harness.faulty.requests[-1].path,
                    position,
                    response,
                    outcome,
                )
                harness.did(sent)


@pytest.mark.parametrize(
    ("response", "expected"),
    [
        (HttpResponse.from_json({}), RetryLater),
        (HttpResponse.from_json([]), RetryLater),
        (LOGIN_PAGE, RetryLater),
        (HttpResponse(status=401), Rejected),
    ],
    ids=_param_id,
)
def test_github_must_name_the_tokens_account(response: HttpResponse, expected: type[SendOutcome], tmp_path: Path) -> None:
    """An unlabelled issue is recognised by its author, so an unknown account must not read as "there is no ticket"."""
    with github(tmp_path, may_label=False) as harness:
        sent = _prepare_closing(harness)
        harness.fake.issues[1].association = "NONE"
        outcome = harness.send(sent, None, None, response, thread=())
        assert harness.faulty.requests[-1].path == "/user"
    assert isinstance(outcome, expected), outcome


@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize("reason", ["AUTHENTICATED_FAILED", "AUTHENTICATION_DENIED", "OUT, AUTHENTICATED_FAILED"])
def test_an_expired_jira_token_is_a_permanent_failure(
    reason: str, step: Callable[[TrackerHarness], NotifyAction], tmp_path: Path
) -> None:
    """The empty results that Jira gives an anonymous user are not trusted. With a new token, the same delivery succeeds."""
    with jira(tmp_path) as harness:
        sent = step(harness)
        harness.fake.anonymous = {"X-Seraph-LoginReason": reason}
        outcome, lookup = harness.send(sent), harness.sender.look_up(sent, harness.thread)
        harness.fake.anonymous = None
        assert harness.did(sent) != "left"
    assert isinstance(outcome, Rejected), outcome
    assert (outcome.who, "expired" in outcome.hint, TOKEN in str(outcome)) == ("operator", True, False)
    assert isinstance(lookup, LookupFailed)
    assert not lookup.retry


@pytest.mark.parametrize("status", [200, 400, 403, 404])
def test_jira_token_expiring_between_requests_is_reported(status: int, tmp_path: Path) -> None:
    """The failed login is reported, whichever request encounters it first."""
    expired = HttpResponse.from_json({"errorMessages": ["no"]}, status=status, X_Seraph_LoginReason="AUTHENTICATED_FAILED")
    for position in range(_request_count(jira, _prepare_closing, tmp_path)):
        with jira(tmp_path) as harness:
            outcome = harness.send(_prepare_closing(harness), *[None] * position, expired)
        assert isinstance(outcome, Rejected), outcome
        assert "AUTHENTICATED_FAILED" in outcome.why


@pytest.mark.parametrize("headers", [{}, {"X-Seraph-LoginReason": "OK"}], ids=["header-stripped", "permission-lost"])
@pytest.mark.parametrize("step", STEPS[1:])
def test_hidden_jira_issue_is_not_treated_as_deleted(
    step: Callable[[TrackerHarness], NotifyAction], headers: dict[str, str], tmp_path: Path
) -> None:
    """If the headers show no failed login, an invisible project is reported as a missing permission."""
    with jira(tmp_path) as harness:
        sent = step(harness)
        harness.fake.anonymous = headers
        outcome = harness.send(sent)
    assert isinstance(outcome, Rejected), outcome
    assert "Browse projects" in outcome.hint


@pytest.mark.parametrize("project", [None, *NOT_FROM_THE_TRACKER], ids=_param_id)
def test_jira_issue_counts_as_deleted_only_in_a_visible_project(project: Fault | None, tmp_path: Path) -> None:
    """Only Jira's own description of the project confirms that there is nothing left to close."""
    with jira(tmp_path) as harness:
        sent = _prepare_closing(harness)
        harness.fake.issues.clear()
        outcome = harness.send(sent, None, None, None, project)
        assert harness.faulty.requests[-1].path == "/rest/api/3/project/MESH"
    assert isinstance(outcome, Delivered if project is None else RetryLater), outcome


def test_an_incomplete_jira_search_opens_no_ticket(tmp_path: Path) -> None:
    """An empty page that is not the last one does not prove that the cause has no ticket."""
    with jira(tmp_path) as harness:
        outcome = harness.send(_prepare_opening(harness), HttpResponse.from_json({"issues": [], "isLast": False}))
    assert isinstance(outcome, RetryLater), outcome
    assert not harness.fake.issues
