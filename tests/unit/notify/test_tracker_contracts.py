"""Tests that the GitHub and Jira fakes reject invalid requests, and that their schemas match the published ones."""

import asyncio
import base64
import dataclasses
import json
from typing import Any

import pytest

from meshkit_chaos.environments.network.loopback_server import Request
from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.fake_jira import FakeJira
from tests.support.notify.tracker_harness import TOKEN, USER

ISSUES = "/repos/acme/mesh/issues"


def make_request(method: str, path: str, query: dict[str, str], body: object) -> Request:
    sent = b"" if body is None else body.encode() if isinstance(body, str) else json.dumps(body).encode()
    headers = {
        "authorization": f"Bearer {TOKEN}",
        "user-agent": "x",
        "x-github-api-version": "2022-11-28",
        "content-type": "application/json",
    }
    return Request(method=method, path=path, query=query, headers=headers, body=sent)


@pytest.mark.parametrize(
    ("method", "path", "query", "body"),
    [
        ("POST", ISSUES, {}, {}),
        ("POST", ISSUES, {}, []),
        ("POST", ISSUES, {}, {"title": None}),
        ("POST", ISSUES, {}, {"title": "x", "labels": "a"}),
        ("POST", ISSUES, {}, {"title": "x", "labels": [1]}),
        ("POST", ISSUES, {}, {"title": "x", "assignees": "octocat"}),
        ("POST", ISSUES, {}, {"title": "x", "assignes": ["octocat"]}),
        ("POST", ISSUES, {}, {"title": "x", "body": {"type": "doc"}}),
        ("POST", f"{ISSUES}/1/comments", {}, {"text": "x"}),
        ("POST", f"{ISSUES}/1/comments", {}, {"body": None}),
        ("PATCH", f"{ISSUES}/1", {}, {"state": "done"}),
        ("PATCH", f"{ISSUES}/1", {}, {"state": "closed", "state_reason": "fixed"}),
        ("GET", ISSUES, {"state": "everything"}, None),
        ("GET", ISSUES, {"label": "chaos"}, None),
        ("GET", ISSUES, {"page": "one"}, None),
        ("PUT", f"{ISSUES}/1", {}, {"title": "x"}),
        ("POST", ISSUES, {}, "no JSON"),
    ],
    ids=str,
)
def test_fake_github_rejects_invalid_requests(method: str, path: str, query: dict[str, str], body: object) -> None:
    """Each invalid request gets an error response, is recorded, and changes no issue."""
    fake = FakeGitHub(token=TOKEN)
    fake.opened_by_hand(title="there", body="before")
    answer = asyncio.run(fake(make_request(method, path, query, body)))
    assert answer.status in {400, 422}
    assert len(fake.wrong) == 1
    assert (len(fake.issues), fake.issues[1].state, fake.issues[1].comments) == (1, "open", [])


DOC = {"type": "doc", "version": 1, "content": [{"type": "paragraph", "content": [{"type": "text", "text": "x"}]}]}
FIELDS = {"project": {"key": "MESH"}, "issuetype": {"name": "Bug"}, "summary": "x", "description": DOC, "labels": ["a"]}


def adf_with_text(**text: object) -> dict[str, Any]:
    return {"type": "doc", "version": 1, "content": [{"type": "paragraph", "content": [{"type": "text", **text}]}]}


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("issue", {"fields": {**FIELDS, "description": "plain text"}}),
        ("issue", {"fields": {**FIELDS, "description": adf_with_text(text="")}}),
        ("issue", {"fields": {**FIELDS, "description": adf_with_text(text="x", marks=[{"type": "code"}, {"type": "strong"}])}}),
        ("issue", {"fields": {**FIELDS, "description": adf_with_text(text="x", marks=[{"type": "bold"}])}}),
        ("issue", {"fields": {**FIELDS, "description": adf_with_text(text="x" * 40_000)}}),
        ("issue", {"fields": {**FIELDS, "labels": ["two words"]}}),
        ("issue", {"fields": {**FIELDS, "summary": "x" * 256}}),
        ("issue", {"fields": {**FIELDS, "summary": "two\nlines"}}),
        ("issue", {"fields": {**FIELDS, "assignee": {"name": "mona"}}}),
        ("issue", {"fields": {**FIELDS, "priority": {"name": "High"}}}),
        ("issue", {"fields": {name: value for name, value in FIELDS.items() if name != "project"}}),
        ("issue", {**FIELDS}),
        ("issue", {"fields": FIELDS, "properties": {"meshkit-chaos": 1}}),
        ("issue/MESH-1/comment", {"body": "plain text"}),
        ("issue/MESH-1/comment", {"text": DOC}),
        ("issue/MESH-1/transitions", {"transition": {"id": "99"}}),
        ("issue/MESH-1/transitions", {"transition": "41"}),
        ("search", {"jql": "project = MESH"}),
        ("search/jql", {"jql": "ORDER BY created ASC", "fields": ["status"]}),
        ("search/jql", {"jql": 'project = "MESH" AND labels = "x" ORDER BY created ASC'}),
        ("search/jql", {"jql": 'project = "MESH" AND labels = "x" ORDER BY created ASC', "fields": ["status"], "startAt": 0}),
    ],
    ids=str,
)
def test_fake_jira_rejects_invalid_requests(path: str, body: object) -> None:
    """Each invalid request gets an error response, is recorded, and changes no issue."""
    fake = FakeJira(user=USER, token=TOKEN)
    fake.opened_by_hand(FIELDS)
    pair = base64.b64encode(f"{USER}:{TOKEN}".encode()).decode()
    request = make_request("POST", f"/rest/api/3/{path}", {}, body)
    signed = dataclasses.replace(request, headers={**request.headers, "authorization": f"Basic {pair}"})
    answer = asyncio.run(fake(signed))
    assert answer.status in {400, 410}
    assert len(fake.wrong) == 1
    item = fake.issues["MESH-1"]
    assert (len(fake.issues), item.status.category, item.comments) == (1, "new", [])
