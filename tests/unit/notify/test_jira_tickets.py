"""Tests against a validating fake Jira that each cause has one ticket, despite network faults, workflows and manual edits."""

import re
from pathlib import Path

import pytest

from meshkit_chaos.notify.channels.jira.atlassian_document import to_plain_text
from meshkit_chaos.notify.model import (
    Delivered,
    Rejected,
)
from tests.support.notify.fake_jira import Status
from tests.support.notify.tracker_harness import DAY, START, jira, make_action

WONT_DO, DONE, TO_DO = "31", "41", "11"


def test_ticket_is_opened_updated_closed_and_reopened(tmp_path: Path) -> None:
    """A first failure opens a ticket, later failures comment on it, passes close it, and a new failure reopens it."""
    with jira(tmp_path) as world:
        assert world.did(make_action(1, at=START)) == "opened"
        assert world.did(make_action(2, at=world.days(1))) == "commented"
        assert world.did(make_action(3, "clean", at=world.days(1), clean=1)) == "left"
        assert world.did(make_action(4, "clean", at=world.days(2), clean=3)) == "closed"
        assert world.fake.issues["MESH-1"].status.name == "Done", "never the transition that means a refusal"
        assert world.did(make_action(5, at=world.days(2))) == "reopened"
    (item,) = world.fake.issues.values()
    assert (item.status.category, len(item.comments), item.fields["assignee"]) == ("new", 3, {"id": "acc-mesh"})
    assert "module:leadership" in item.fields["labels"]
    assert list(item.properties) == ["meshkit-chaos"]
    assert world.fake.wrong == []


def test_scoped_token_works_through_the_api_gateway(tmp_path: Path) -> None:
    """Service accounts have only scoped tokens.

    Requests go to ``api`` and links to the site, and a hint names a missing ``api``.
    """
    with jira(tmp_path, settings={"api": "/ex/jira/1b2c"}, gateway="/ex/jira/1b2c") as world:
        outcome = world.send(make_action(1))
        assert isinstance(outcome, Delivered)
        assert re.fullmatch(r"http://127\.0\.0\.1:[0-9]+/browse/MESH-1", outcome.receipt.url)
    with jira(tmp_path, gateway="/ex/jira/1b2c") as world:
        rejected = world.send(make_action(1))
        assert isinstance(rejected, Rejected)
        assert (rejected.who, "`api`" in rejected.hint) == ("operator", True)


def test_ticket_is_found_without_a_delivery_record(tmp_path: Path) -> None:
    """If the history is lost, the ticket is found by its label, or else by the marker in its description."""
    with jira(tmp_path) as world:
        world.did(make_action(1))
        world.thread.clear()
        assert world.did(make_action(2)) == "commented"
        world.thread.clear()
        world.fake.issues["MESH-1"].fields["labels"] = ["p1"]
        assert world.did(make_action(3)) == "commented"
    assert len(world.fake.issues) == 1


@pytest.mark.parametrize("resolution", ["Won't Do", "Won\N{RIGHT SINGLE QUOTATION MARK}t Fix", "Declined"])
def test_ticket_resolved_as_wont_fix_stays_closed(tmp_path: Path, resolution: str) -> None:
    """A ticket that a person declined is not reopened, and the receipt suggests an override instead."""
    with jira(tmp_path) as world:
        world.did(make_action(1))
        world.fake.workflow["51"] = Status(name="Closed", category="done", resolution=resolution)
        world.fake.moved_by_hand("MESH-1", "51")
        outcome = world.send(make_action(2, at=world.days(30)))
        assert isinstance(outcome, Delivered)
        assert (outcome.receipt.did, "override" in outcome.receipt.note) == ("left", True)
    assert len(world.fake.issues) == 1


def test_manually_closed_ticket_reopens_only_for_a_newer_failure(tmp_path: Path) -> None:
    """A failure from before the ticket was closed does not disprove the fix, but a later one reopens the ticket."""
    with jira(tmp_path) as world:
        world.did(make_action(1))
        world.days(2)
        world.fake.moved_by_hand("MESH-1", DONE)
        assert world.did(make_action(2, at=START + DAY)) == "left"
        assert world.did(make_action(3, at=world.days(1))) == "reopened"


def test_duplicate_ticket_is_closed(tmp_path: Path) -> None:
    """The oldest ticket is kept and our newer one is closed with a comment that refers to it. A person's copy stays open."""
    with jira(tmp_path) as world:
        world.did(make_action(1))
        first = world.fake.issues["MESH-1"]
        twin = world.fake.opened_by_hand(first.fields, properties=first.properties, by=first.creator)
        copy = world.fake.opened_by_hand(first.fields)
        assert world.did(make_action(2)) == "commented"
    assert [one.status.category for one in (first, twin, copy)] == ["new", "done", "new"]
    assert "ticket MESH-1" in to_plain_text(twin.comments[0][1])
    assert world.fake.wrong == []


@pytest.mark.parametrize(
    ("missing", "note"),
    [("labels", "labels are not on"), ("assignee", "cannot be assigned"), ("labels assignee", "cannot be assigned")],
)
def test_field_missing_from_the_create_screen_is_omitted(tmp_path: Path, missing: str, note: str) -> None:
    """The ticket is created without the unsupported field, the receipt notes this, and the ticket can be found again."""
    screen = frozenset({"project", "issuetype", "summary", "description", "labels", "assignee"}) - set(missing.split())
    with jira(tmp_path, screen=screen) as world:
        outcome = world.send(make_action(1))
        assert isinstance(outcome, Delivered)
        assert note in outcome.receipt.note
        world.thread.clear()
        assert world.did(make_action(2)) == "commented"
    assert len(world.fake.issues) == 1


@pytest.mark.parametrize(
    ("settings", "hint"),
    [({"project": "OTHER"}, "does not exist under this key"), ({"issue_type": "Epic"}, "issue type")],
)
def test_wrong_project_or_issue_type_is_rejected_with_a_hint(tmp_path: Path, settings: dict[str, str], hint: str) -> None:
    """An unknown project or issue type causes a rejection with a hint for the operator."""
    with jira(tmp_path, settings=settings) as world:
        outcome = world.send(make_action(1))
    assert isinstance(outcome, Rejected)
    assert (outcome.who, hint in outcome.hint) == ("operator", True), outcome


def test_every_page_is_read(tmp_path: Path) -> None:
    """Search results and comments are read to the last page, so a duplicate or our own comment is found there."""
    with jira(tmp_path) as world:
        world.did(make_action(1))
        first = world.fake.issues["MESH-1"]
        for _ in range(45):
            world.fake.opened_by_hand({**first.fields, "description": None}, by="acc-mona")
        world.fake.opened_by_hand(first.fields, properties=first.properties, by=first.creator)
        assert world.did(make_action(2)) == "commented"
        assert world.fake.issues["MESH-47"].status.category == "done", "the double on the third page"
        first.comments += [(world.clock.wall_ns() + 10**9, "talk")] * 50
        first.comments.sort(key=lambda one: one[1] == "talk")
        assert world.did(make_action(2)) == "commented"
    assert len(first.comments) == 51


def test_workflow_without_a_done_transition_is_reported(tmp_path: Path) -> None:
    """If the only closing transition means "won't do", the ticket stays open and the error points to the workflow."""
    with jira(tmp_path) as world:
        world.did(make_action(1))
        del world.fake.workflow[DONE]
        outcome = world.send(make_action(2, "clean", clean=3))
    assert isinstance(outcome, Rejected)
    assert "workflow" in outcome.hint
    assert world.fake.issues["MESH-1"].status.category == "new"


def test_closing_time_is_known_without_a_resolution(tmp_path: Path) -> None:
    """If the workflow sets no resolution, the time at which the status category changed is used as the closing time."""
    with jira(tmp_path) as world:
        world.did(make_action(1))
        world.fake.workflow["61"] = Status(name="Finished", category="done")
        world.days(2)
        world.fake.moved_by_hand("MESH-1", "61")
        assert world.did(make_action(2, at=START + DAY)) == "left"
        assert world.did(make_action(3, at=world.days(1))) == "reopened"
