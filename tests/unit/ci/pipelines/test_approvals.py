"""Tests for identifying an override's approver: only another person's approval, recorded by the platform, counts."""

import json

import pytest

from meshkit_chaos.base.errors import CannotRun, UsageError
from meshkit_chaos.ci.pipelines.approvals import azure_approver, find_approval_id, github_approver
from tests.support.ci.pipelines.fake_approvals_api import APPROVAL_ID, STAGE_ID, azure_approval, make_azure_timeline


def make_github_approval(login: str, state: str = "approved", environment: str = "chaos-override") -> dict[str, object]:
    """Return one GitHub approval entry, including fields that the product does not read."""
    return {
        "state": state,
        "comment": "ship it",
        "environments": [{"id": 1, "name": environment, "html_url": "https://github.com/o/r/deployments/x"}],
        "user": {"login": login, "id": 1, "type": "User"},
    }


def find_github_approver(*entries: object) -> str:
    return github_approver(json.dumps(entries).encode(), environment="chaos-override", authors=("kim",))


def test_github_approver_is_the_last_other_person() -> None:
    """The last approver is returned. The author and approvals of other environments do not count."""
    assert find_github_approver(make_github_approval("lee")) == "lee"
    assert (
        find_github_approver(
            make_github_approval("lee"),
            make_github_approval("mia"),
            make_github_approval("Kim"),
            make_github_approval("nobody", environment="production"),
        )
        == "mia"
    )


@pytest.mark.parametrize(
    "entries",
    [
        (),
        (make_github_approval("kim"),),
        (make_github_approval("KIM "),),
        (make_github_approval("lee", environment="production"),),
        (make_github_approval("lee", environment="chaos-override-2"),),
        (make_github_approval("lee", state="pending"),),
        (make_github_approval("lee", state="rejected"),),
        (make_github_approval("mia"), make_github_approval("lee", state="rejected")),
    ],
)
def test_github_requires_approval_by_another_person(entries: tuple[object, ...]) -> None:
    """An environment without required reviewers records no approver, so it cannot grant an override."""
    with pytest.raises(CannotRun):
        find_github_approver(*entries)


@pytest.mark.parametrize("data", [b"", b"{}", b"[{}]", b'[{"state": "approved"}]', b"<html>"])
def test_malformed_github_response_is_rejected(data: bytes) -> None:
    """An error page or an incomplete response is rejected with a clear error."""
    with pytest.raises(UsageError, match="not GitHub's list"):
        github_approver(data, environment="chaos-override", authors=("kim",))


def test_neither_requester_nor_rerunner_can_approve() -> None:
    """Both the person who requested the run and the person who reran it count as authors."""

    def approver_among(*people: str) -> str:
        approvals = json.dumps([make_github_approval(login) for login in people]).encode()
        return github_approver(approvals, environment="chaos-override", authors=("kim", "lee"))

    for author in ("kim", "lee"):
        with pytest.raises(CannotRun):
            approver_among(author)
    assert approver_among("kim", "mia", "lee") == "mia"


AUTHOR_IDENTITIES = ("kim@example.org", "id-of-kim")


def find_azure_approver(*approvals: object, authors: tuple[str, ...] = AUTHOR_IDENTITIES) -> str:
    return azure_approver(json.dumps({"count": len(approvals), "value": approvals}).encode(), authors=authors)


def test_azure_approver_is_the_last_other_person() -> None:
    """The last approver is returned. The author, identified by address or id, does not count."""
    assert find_azure_approver(azure_approval(("approved", "lee"))) == "lee@example.org"
    assert (
        find_azure_approver(azure_approval(("approved", "lee"), ("approved", "mia"), ("approved", "kim"))) == "mia@example.org"
    )
    assert find_azure_approver(azure_approval(("approved", "lee"), ("skipped", ""))) == "lee@example.org"


@pytest.mark.parametrize(
    "approval",
    [
        azure_approval(),
        azure_approval(("approved", "")),
        azure_approval(("approved", "kim")),
        azure_approval(("approved", "KIM")),
        azure_approval(("pending", ""), status="pending"),
        azure_approval(("pending", "lee")),
        azure_approval(("approved", "lee"), ("pending", ""), status="pending"),
        azure_approval(("approved", "lee"), status="canceled"),
        azure_approval(("skipped", "lee"), status="skipped"),
        azure_approval(("timedOut", ""), status="timedOut"),
        azure_approval(("rejected", "lee"), status="rejected"),
        azure_approval(("approved", "mia"), ("rejected", "lee")),
    ],
)
def test_azure_requires_approval_by_another_person(approval: object) -> None:
    """Only a completed approval by another person counts, not a bypassed, pending or timed-out one."""
    with pytest.raises(CannotRun):
        find_azure_approver(approval)


def test_author_is_matched_by_address_or_id(golden) -> None:
    """The id also identifies the author, because a guest's address may differ from their name in Azure."""
    with pytest.raises(CannotRun) as raised:
        find_azure_approver(azure_approval(("approved", "kim")), authors=("kim@home", "ID-OF-KIM"))
    assert str(raised.value) == golden


@pytest.mark.parametrize("authors", [(), ("",), ("kim@example.org", " ")])
def test_blank_author_is_rejected(authors: tuple[str, ...], golden) -> None:
    """A missing or blank author is rejected, because no approver could be distinguished from them."""
    with pytest.raises(UsageError) as raised:
        find_azure_approver(azure_approval(("approved", "lee")), authors=authors)
    assert str(raised.value) == golden


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"[]",
        b"{}",
        b"<html>sign in</html>",
        b'{"value": []}',
        b'{"value": [{"status": "approved"}]}',
        json.dumps({"value": [azure_approval(("approved", "lee"))] * 2}).encode(),
        b'{"value": [{"status": "approved", "steps": [{"status": "approved", "actualApprover": {"displayName": "Lee"}}]}]}',
    ],
)
def test_malformed_azure_response_is_rejected(data: bytes) -> None:
    """A sign-in page, an incomplete response, and zero or several approvals are all rejected."""
    with pytest.raises(UsageError, match="Azure's list"):
        azure_approver(data, authors=AUTHOR_IDENTITIES)


def test_the_approval_of_a_stage_is_found_in_the_timeline() -> None:
    """The approval is found through its parent records, so approvals of other stages are ignored."""
    assert find_approval_id(json.dumps(make_azure_timeline(APPROVAL_ID)).encode(), stage="__default") == APPROVAL_ID
    other = {"id": "s2", "type": "Stage", "name": "deploy", "identifier": "deploy"}
    later = {"id": STAGE_ID.replace("0", "1"), "type": "Checkpoint.Approval", "parentId": "s2"}
    records = [*make_azure_timeline(APPROVAL_ID)["records"], other, later]  # type: ignore[misc]  # the records are a list
    assert find_approval_id(json.dumps({"records": records}).encode(), stage="__default") == APPROVAL_ID


@pytest.mark.parametrize("approvals", [(), (APPROVAL_ID, STAGE_ID.replace("0", "1"))])
def test_stage_needs_exactly_one_approval(approvals: tuple[str, ...]) -> None:
    """With none, no approval was requested. With several, Azure does not say which belongs to the environment."""
    with pytest.raises(CannotRun):
        find_approval_id(json.dumps(make_azure_timeline(*approvals)).encode(), stage="__default")


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"null",
        b"<html>",
        b'{"records": [{}]}',
        json.dumps(make_azure_timeline(APPROVAL_ID, stage="deploy")).encode(),
        json.dumps(make_azure_timeline("1&approvalIds=2")).encode(),
        b'{"records": [{"id": "a", "type": "Stage", "parentId": "b"}, {"id": "b", "type": "Stage", "parentId": "a"}]}',
    ],
)
def test_malformed_timeline_is_rejected(data: bytes) -> None:
    """Invalid JSON, another stage's timeline, a malformed id and a cycle of parents are all rejected."""
    with pytest.raises(UsageError, match="timeline"):
        find_approval_id(data, stage="__default")
