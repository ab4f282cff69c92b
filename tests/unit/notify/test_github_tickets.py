"""Tests against a validating fake GitHub that each cause has one ticket, despite network faults and manual edits."""

import dataclasses
import json
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request
from meshkit_chaos.environments.sampling.servers.requests import SourceSecrets
from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.github.issue_tracker import GitHubIssues
from meshkit_chaos.notify.channels.protocol import Sender
from meshkit_chaos.notify.model import (
    Delivered,
    NotifyAction,
    Occasion,
    Rejected,
    RetryLater,
)
from meshkit_chaos.scenario.environment.settings import SecretRef
from tests.support.notify.fake_github import Comment, FakeGitHub
from tests.support.notify.threaded_server import serve_in_thread
from tests.support.notify.tracker_harness import DAY, START, TOKEN, TrackerHarness, github, make_action


def test_ticket_is_opened_updated_closed_and_reopened(tmp_path: Path) -> None:
    """A first failure opens a ticket, later failures comment on it, passes close it, and a new failure reopens it."""
    with github(tmp_path) as world:
        assert world.did(make_action(1, at=START)) == "opened"
        assert world.did(make_action(2, at=world.days(1))) == "commented"
        assert world.did(make_action(3, "changed", at=world.days(1))) == "commented"
        assert world.did(make_action(4, "clean", at=world.days(1), clean=1)) == "left"
        assert world.did(make_action(5, "clean", at=world.days(2), clean=3)) == "closed"
        assert world.did(make_action(6, at=world.days(2))) == "reopened"
    (issue,) = world.fake.issues.values()
    assert (issue.state, len(issue.comments), issue.assignees) == ("open", 4, ["octocat"])
    assert [label for label in issue.labels if not label.startswith("chaos-")] == ["chaos", "module:leadership"]
    assert world.fake.wrong == []


def test_ticket_is_found_without_a_delivery_record(tmp_path: Path) -> None:
    """If the history is lost, the ticket is found by its label and marker, or by its marker alone."""
    with github(tmp_path) as world:
        world.did(make_action(1))
        world.thread.clear()
        assert world.did(make_action(2)) == "commented"
        world.thread.clear()
        world.fake.issues[1].labels.clear()
        assert world.did(make_action(3)) == "commented"
    assert len(world.fake.issues) == 1


def test_manually_rewritten_ticket_is_still_found(tmp_path: Path, golden) -> None:
    """A rewritten ticket is found by the delivery record or the label alone, and its new text is preserved."""
    with github(tmp_path) as world:
        world.did(make_action(1))
        world.fake.issues[1].body, world.fake.issues[1].title = "We are on it.", "Leader election is slow"
        world.fake.issues[1].labels = ["p1"]
        assert world.did(make_action(2)) == "commented"
        world.fake.issues[1].labels.append(next(label for label in _labels_of(world) if label.startswith("chaos-")))
        world.thread.clear()
        assert world.did(make_action(3)) == "commented"
    (issue,) = world.fake.issues.values()
    assert issue.labels[0] == "p1"
    assert issue.body == golden
    assert issue.title == golden


def _labels_of(world: TrackerHarness[FakeGitHub]) -> list[str]:
    """Return the labels with which a ticket is created."""
    rendered = world.sender.render(make_action(9), ())
    return [part for part in rendered.body.split('"') if part.startswith("chaos")]


def test_deleted_ticket_is_replaced(tmp_path: Path) -> None:
    """If the recorded issue was deleted and the failure persists, a new issue is opened."""
    with github(tmp_path) as world:
        world.did(make_action(1))
        del world.fake.issues[1]
        world.fake.gone.add(1)
        world.fake.opened_by_hand(title="other", body="other")
        world.fake.opened_by_hand(title="another", body="another")
        assert world.did(make_action(2)) == "opened"


def test_record_from_another_repository_is_ignored(tmp_path: Path) -> None:
    """After a channel moves to another repository, an unrelated issue with the recorded number is left alone."""
    with github(tmp_path) as world:
        world.did(make_action(1))
        recorded = world.thread[-1].receipt
        assert recorded is not None
        elsewhere = structs.replace(recorded, url=recorded.url.replace("acme/mesh", "acme/before"))
        world.thread[-1] = structs.replace(world.thread[-1], receipt=elsewhere)
        world.fake.issues.clear()
        unrelated = world.fake.opened_by_hand(title="something else", body="by a person")
        assert str(unrelated.number) == recorded.reference
        assert world.did(make_action(2, "clean", at=world.days(1), clean=3)) == "left"
        assert world.did(make_action(3, at=world.days(1))) == "opened"
    assert (unrelated.state, unrelated.comments) == ("open", [])


def test_ticket_closed_as_not_planned_stays_closed(tmp_path: Path) -> None:
    """The ticket is neither reopened nor replaced, and the receipt suggests an override instead."""
    with github(tmp_path) as world:
        world.did(make_action(1))
        world.fake.close_by_hand(1, reason="not_planned")
        for night in range(2, 40):
            outcome = world.send(make_action(night, at=world.days(1)))
            assert isinstance(outcome, Delivered)
            assert outcome.receipt.did == "left"
            assert "override" in outcome.receipt.note
    assert len(world.fake.issues) == 1
    assert world.fake.issues[1].state == "closed"


def test_manually_closed_ticket_reopens_only_for_a_newer_failure(tmp_path: Path, golden) -> None:
    """A failure from before the ticket was closed does not disprove the fix, but a later one reopens the ticket."""
    with github(tmp_path) as world:
        world.did(make_action(1))
        world.days(2)
        world.fake.close_by_hand(1)
        assert world.did(make_action(2, at=START + DAY)) == "left"
        assert world.did(make_action(3, at=world.days(1))) == "reopened"
        assert world.fake.issues[1].comments[-1].body == golden


def test_duplicate_ticket_is_closed(tmp_path: Path) -> None:
    """The oldest ticket is kept and our newer one is closed as a duplicate with a comment. A person's copy stays open."""
    with github(tmp_path) as world:
        world.did(make_action(1))
        first = world.fake.issues[1]
        twin = world.fake.opened_by_hand(title=first.title, body=first.body, labels=tuple(first.labels), by=first.author)
        copy = world.fake.opened_by_hand(title="copy", body=first.body, labels=tuple(first.labels), by="mona")
        assert world.did(make_action(2)) == "commented"
    assert (first.state, twin.state, twin.reason, copy.state) == ("open", "closed", "duplicate", "open")
    assert "ticket 1" in twin.comments[0].body
    assert len(first.comments) == 1
    assert world.fake.wrong == []


def test_rate_limit_pauses_the_whole_channel(tmp_path: Path) -> None:
    """The channel pauses for the ``Retry-After`` time, or for a minute after a secondary rate limit without that header."""
    with github(tmp_path, secondary_after=0) as world:
        with_header = world.send(make_action(1), None, None, HttpResponse(status=429, headers={"Retry-After": "30"}))
        without_header = world.send(make_action(1))
    assert isinstance(with_header, RetryLater)
    assert isinstance(without_header, RetryLater)
    assert (str(with_header.after), with_header.everybody, str(without_header.after), without_header.everybody) == (
        "30s",
        True,
        "1m",
        True,
    )


@pytest.mark.parametrize(
    ("settings", "hint"),
    [
        ({"archived": True}, "read-only"),
        ({"disabled": True}, "enable issues"),
        ({"repository": "acme/renamed"}, "does not exist"),
    ],
)
def test_unusable_repository_is_rejected_with_a_hint(tmp_path: Path, settings: dict[str, object], hint: str) -> None:
    """An archived or renamed repository, or one with issues disabled, causes a rejection with a hint for the operator."""
    with github(tmp_path, **settings) as world:
        outcome = world.send(make_action(1))
    assert isinstance(outcome, Rejected)
    assert (outcome.who, hint in outcome.hint) == ("operator", True), outcome


def test_enterprise_server_api_path_is_used(tmp_path: Path) -> None:
    """Requests to GitHub Enterprise Server keep the ``/api/v3`` path prefix."""
    fake = FakeGitHub(token=TOKEN)

    async def below(request: Request) -> HttpResponse:
        assert request.path.startswith("/api/v3/repos/")
        return await fake(dataclasses.replace(request, path=request.path.removeprefix("/api/v3")))

    with serve_in_thread(below) as url:
        assert isinstance(_sender_to(f"{url}/api/v3/", tmp_path).send(make_action(1), ()), Delivered)
    assert len(fake.issues) == 1


def test_dropped_labels_are_noted_in_the_receipt(tmp_path: Path, golden) -> None:
    """Without label permission, GitHub drops the labels. The receipt notes this, and the marker still identifies the ticket."""
    with github(tmp_path, may_label=False) as world:
        outcome = world.send(make_action(1))
        assert isinstance(outcome, Delivered)
        assert outcome.receipt.note == golden
        world.thread.clear()
        assert world.did(make_action(2)) == "commented"
    assert len(world.fake.issues) == 1


def test_invalid_assignee_does_not_prevent_the_ticket(tmp_path: Path, golden) -> None:
    """If GitHub rejects the assignee, the ticket is opened unassigned and the receipt notes this."""
    with github(tmp_path, assignable=()) as world:
        outcome = world.send(make_action(1))
    assert isinstance(outcome, Delivered)
    assert outcome.receipt.note == golden
    assert len(world.fake.issues) == 1


def test_duplicate_is_closed_on_a_server_without_state_reasons(tmp_path: Path) -> None:
    """If an older server rejects the state reason ``duplicate``, the duplicate is closed without a reason."""
    with github(tmp_path, knows_reasons=False) as world:
        world.did(make_action(1))
        first = world.fake.issues[1]
        twin = world.fake.opened_by_hand(title=first.title, body=first.body, labels=tuple(first.labels), by=first.author)
        assert world.did(make_action(2)) == "commented"
    assert twin.state == "closed"


def test_pull_requests_and_quoted_markers_are_not_tickets(tmp_path: Path) -> None:
    """Neither a pull request with the label nor an issue that quotes the marker is mistaken for the ticket."""
    with github(tmp_path) as world:
        world.did(make_action(1))
        first = world.fake.issues.pop(1)
        world.thread.clear()
        marker = next(line for line in first.body.splitlines() if line.startswith("Chaos ticket"))
        world.fake.opened_by_hand(title="fix", body=first.body, labels=tuple(first.labels)).pull = True
        world.fake.opened_by_hand(title="talk", body=f"> {marker}\nas in {marker}")
        assert world.did(make_action(2)) == "opened"


def test_marker_written_by_an_outsider_is_ignored(tmp_path: Path) -> None:
    """Anyone can write to a public repository, so an outsider's copy of our marker must not suppress a ticket or comment."""
    with github(tmp_path) as world:
        draft = json.loads(world.sender.render(make_action(1), ()).body)
        forged = world.fake.opened_by_hand(title="forged", body=draft["body"], by="stranger", association="NONE")
        world.fake.close_by_hand(forged.number, reason="not_planned", by="stranger")
        assert world.did(make_action(1)) == "opened"
        ticket = world.fake.issues[2]
        comment_body = json.loads(world.sender.render(make_action(2), world.thread).body)["body"]
        ticket.comments.append(
            Comment(id=99, body=comment_body, author="stranger", at=world.clock.wall_ns(), association="CONTRIBUTOR")
        )
        assert world.did(make_action(2)) == "commented"
    assert [comment.author for comment in ticket.comments] == ["stranger", "chaos-bot"]
    assert world.fake.wrong == []


def test_every_page_is_read(tmp_path: Path) -> None:
    """Our issue among many newer issues, and our comment among many other comments, are found on later pages."""
    with github(tmp_path) as world:
        world.did(make_action(1))
        world.fake.issues[1].labels.clear()
        for number in range(40):
            world.fake.opened_by_hand(title=f"other {number}", body="nothing of ours")
        world.thread.clear()
        assert world.did(make_action(2)) == "commented"
        ours = world.fake.issues[1].comments
        for number in range(50):
            ours.insert(0, Comment(id=1000 + number, body="talk", author="mona", at=world.clock.wall_ns()))
        assert world.did(make_action(2)) == "commented"
    assert len([comment for comment in ours if comment.author == "chaos-bot"]) == 1


def test_repeated_reads_use_etags(tmp_path: Path) -> None:
    """Repeated reads send the ETag, and a 304 response reuses the cached result."""
    with github(tmp_path) as world:
        world.did(make_action(1))
        world.did(make_action(2, "clean", clean=1))
        request_count = len(world.faulty.requests)
        assert world.did(make_action(3, "clean", clean=2)) == "left"
    again = world.faulty.requests[request_count:]
    assert [request.method for request in again] == ["GET", "GET"]
    assert all(request.headers.get("if-none-match") for request in again)


def test_message_without_a_cause_is_rejected(tmp_path: Path) -> None:
    """A summary that is routed to a tracker is rejected as an error of the routes file's author."""
    with github(tmp_path) as world:
        outcome = world.send(_without_ticket("summary"))
    assert isinstance(outcome, Rejected)
    assert outcome.who == "author"
    assert world.fake.asked == []


def test_a_test_message_leaves_a_closed_ticket(tmp_path: Path) -> None:
    """``notify test`` opens and closes an issue to check the token, and a second test reuses that issue."""
    with github(tmp_path) as world:
        assert world.did(_without_ticket("test")) == "opened"
        world.days(1)
        again = _without_ticket("test", number=2, at=world.clock.wall_ns())
        assert world.did(again) == "reopened"
    assert [issue.state for issue in world.fake.issues.values()] == ["closed"]


def _sender_to(url: str, folder: Path) -> Sender:
    settings = GitHubIssues(id="tracker", repository="acme/mesh", token=SecretRef(env="TOKEN"), api=url)
    secrets = SourceSecrets(folder=folder, variables={"TOKEN": TOKEN})
    return settings.open(SenderContext(secrets=secrets, clock=ManualClock(wall_ns=START), folder=folder))


def test_preview_shows_the_request_without_sending_it(tmp_path: Path) -> None:
    """A preview shows the full text, its size and its budget. It makes no request and omits the token."""
    with github(tmp_path) as world:
        first = world.sender.render(make_action(1), ())
        world.did(make_action(1))
        request_count = len(world.fake.asked)
        second = world.sender.render(make_action(2), world.thread)
        assert len(world.fake.asked) == request_count
    assert world.sender.render(make_action(3, "clean", clean=3), ()).target.endswith("/issues/…/comments")
    assert first.target.endswith("/repos/acme/mesh/issues")
    assert json.loads(first.body)["body"] == world.fake.issues[1].body
    assert second.target.endswith("/repos/acme/mesh/issues/1/comments")
    assert (first.budget, first.unit, 0 < first.size < first.budget) == (65_536, "characters", True)
    assert TOKEN not in str((first, second))


def _without_ticket(occasion: Occasion, *, number: int = 1, at: int = START) -> NotifyAction:
    return structs.replace(make_action(number, at=at), occasion=occasion, ticket=None)
