"""A fake of one Jira Cloud project, served over real HTTP, that validates every request.

Requests are checked against Atlassian's OpenAPI description (``contracts/jira.json``) and its ADF schema
(``contracts/adf.json``). That description does not constrain issue fields and predates ``/search/jql``, so the fake checks both
according to Atlassian's reference (developer.atlassian.com: "Issues", "Issue search", and "Search and reconcile" for delays). A
search must be bounded, must list its fields, and is paginated with ``nextPageToken``. ``/search`` has been removed. A new issue
can be fetched by key at once, but appears in searches only after ``lag_s`` seconds. The fake has never been compared with the
live service.

To run it standalone, use ``python fake_jira.py --user U --token T [--lag 2]``, which prints its address. ``GET /_fake/state``
returns its state.
"""

import argparse
import asyncio
import base64
import json
import re
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any

from jsonschema import Draft4Validator

from meshkit_chaos.base.clock import format_iso
from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request, serve_on_loopback
from meshkit_chaos.notify.channels.jira.atlassian_document import json_length, to_plain_text
from tests.support.notify.openapi_contract import ADF, Contract

BOT = "5b10a2844c20165700ede21g"
LONGEST_TEXT = 32_767
LONGEST_SUMMARY = 255
Category = str


@dataclass(frozen=True, slots=True, kw_only=True)
class Status:
    name: str
    category: Category
    resolution: str = ""


WORKFLOW = {
    "11": Status(name="To Do", category="new"),
    "21": Status(name="In Progress", category="indeterminate"),
    "31": Status(name="Won't Do", category="done", resolution="Won't Do"),
    "41": Status(name="Done", category="done", resolution="Done"),
}
"""Transitions by id, each available from every status. The first "done" transition is deliberately the wrong one."""


@dataclass(slots=True, kw_only=True)
class Item:
    """A Jira issue. Timestamps are wall-clock nanoseconds."""

    number: int
    key: str
    fields: dict[str, Any]
    properties: dict[str, Any]
    creator: str
    created: int
    status: Status = WORKFLOW["11"]
    resolution: str = ""
    resolved: int | None = None
    comments: list[tuple[int, Any]] = field(default_factory=list)


@dataclass(slots=True, kw_only=True)
class FakeJira:
    """The request handler and state of the fake Jira.

    ``screen`` lists the fields on the project's create screen, and ``workflow`` maps transition ids to statuses. ``gateway`` is
    the path prefix for scoped tokens; if it is set, the token is rejected on other paths. ``anonymous`` holds the headers that
    mark a failed login; if it is set, Jira responds as it does to a user who cannot see the project.
    """

    user: str
    token: str
    gateway: str = ""
    project: str = "MESH"
    issue_types: tuple[str, ...] = ("Bug", "Task")
    accounts: tuple[str, ...] = ("acc-mesh",)
    screen: frozenset[str] = frozenset({"project", "issuetype", "summary", "description", "labels", "assignee"})
    workflow: dict[str, Status] = field(default_factory=lambda: dict(WORKFLOW))
    lag_s: float = 0.0
    anonymous: dict[str, str] | None = None
    wall: Callable[[], int] = time.time_ns
    issues: dict[str, Item] = field(default_factory=dict)
    wrong: list[str] = field(default_factory=list)
    asked: list[str] = field(default_factory=list)
    contract: Contract = field(default_factory=lambda: Contract.kept("jira"))
    documents: Draft4Validator = field(default_factory=lambda: ADF)

    async def __call__(self, request: Request) -> HttpResponse:
        if request.path == "/_fake/state":
            comments = {key: [to_plain_text(body) for _, body in item.comments] for key, item in self.issues.items()}
            told = [self._told(item, list(item.fields)) for item in self.issues.values()]
            return HttpResponse.from_json({"issues": told, "comments": comments, "wrong": self.wrong, "asked": self.asked})
        self.asked.append(f"{request.method} {request.path}")
        answer = self._answer(request)
        if answer.status in {400, 410, 415}:
            self.wrong.append(f"{request.method} {request.path}: {answer.status} {answer.body.decode()}")
        return answer

    # Manual actions by users

    def moved_by_hand(self, key: str, transition: str) -> None:
        self._move(self.issues[key], self.workflow[transition])

    def opened_by_hand(self, fields: dict[str, Any], *, properties: dict[str, Any] | None = None, by: str = "acc-mona") -> Item:
        return self._created(fields, properties or {}, by)

    # Request handling

    def _answer(self, request: Request) -> HttpResponse:
        pair = base64.b64encode(f"{self.user}:{self.token}".encode()).decode()
        if request.headers.get("authorization") != f"Basic {pair}" or not request.path.startswith(f"{self.gateway}/rest/"):
            return HttpResponse(status=401, body=b"Client must be authenticated to access this resource.")
        request = replace(request, path=request.path.removeprefix(self.gateway))
        if request.body and not request.headers.get("content-type", "").startswith("application/json"):
            return HttpResponse(status=415)
        path = request.path.removeprefix("/rest/api/3/")
        if self.anonymous is not None:
            answer = _no_access_response(request.method, path)
            return replace(answer, headers={**answer.headers, **self.anonymous})
        return self._routed(request, path)

    def _routed(self, request: Request, path: str) -> HttpResponse:
        if request.method == "GET" and path.startswith("project/"):
            found = path == f"project/{self.project}"
            return (
                HttpResponse.from_json({"id": "10000", "key": self.project})
                if found
                else _error_response(404, "no such project")
            )
        if path == "search":
            return _error_response(410, "The requested API has been removed. Please migrate to the /rest/api/3/search/jql API.")
        if path == "search/jql" and request.method == "POST":
            return self._search(request)
        problems = self.contract.problems(request.method, request.path, query=request.query, body=request.body)
        if problems:
            return _error_response(400, *problems)
        match request.method, path.split("/"):
            case "POST", ["issue"]:
                return self._create(json.loads(request.body))
            case method, ["issue", key, *rest] if key in self.issues:
                return self._one(method, self.issues[key], rest, request)
        return _error_response(404, "Issue does not exist or you do not have permission to see it.")

    def _one(self, method: str, item: Item, rest: list[str], request: Request) -> HttpResponse:
        match method, rest:
            case "GET", []:
                return HttpResponse.from_json(self._told(item, request.query.get("fields", "*all").split(",")))
            case "GET", ["comment"]:
                return self._comments(item, request)
            case "POST", ["comment"]:
                return self._comment(item, json.loads(request.body))
            case "GET", ["transitions"]:
                return HttpResponse.from_json(
                    {"expand": "transitions", "transitions": [_transition(*one) for one in self.workflow.items()]}
                )
            case "POST", ["transitions"]:
                return self._transition(item, json.loads(request.body))
        return _error_response(404, "no such thing of an issue")

    def _create(self, asked: dict[str, Any]) -> HttpResponse:
        problems = dict.fromkeys(set(asked) - {"fields", "properties", "update", "transition"}, "not known of a creation")
        fields = asked.get("fields", {})
        problems |= {
            name: f"Field '{name}' cannot be set. It is not on the appropriate screen, or unknown."
            for name in set(fields) - self.screen
        }
        if fields.get("project") != {"key": self.project}:
            problems["project"] = "valid project is required"
        if fields.get("issuetype") not in [{"name": name} for name in self.issue_types]:
            problems["issuetype"] = "The issue type selected is invalid."
        problems |= self._text_problems(fields)
        if problems:
            return HttpResponse.from_json({"errorMessages": [], "errors": problems}, status=400)
        properties = {one["key"]: one["value"] for one in asked.get("properties", ())}
        item = self._created(fields, properties, BOT)
        return HttpResponse.from_json(
            {"id": str(item.number), "key": item.key, "self": f"/rest/api/3/issue/{item.number}"}, status=201
        )

    def _text_problems(self, fields: dict[str, Any]) -> dict[str, str]:
        found = {}
        summary, labels = fields.get("summary"), fields.get("labels", [])
        if not isinstance(summary, str) or not summary.strip():
            found["summary"] = "You must specify a summary of the issue."
        elif len(summary) > LONGEST_SUMMARY:
            found["summary"] = "Summary can't exceed 255 characters."
        elif "\n" in summary or "\r" in summary:
            found["summary"] = "The summary is invalid because it contains newline characters."
        if not all(isinstance(label, str) and label and len(label) <= 255 and not re.search(r"\s", label) for label in labels):
            found["labels"] = "The label contains spaces which is invalid."
        if "assignee" in fields and fields["assignee"] not in [{"id": account} for account in self.accounts]:
            found["assignee"] = "Specify a valid value for assignee"
        if "description" in fields and (problem := self._document_problem(fields["description"])):
            found["description"] = problem
        return found

    def _document_problem(self, body: Any) -> str:
        if not isinstance(body, dict):
            return "Operation value must be an Atlassian Document (see the Atlassian Document Format)"
        if errors := [error.message[:200] for error in self.documents.iter_errors(body)]:
            return f"INVALID_INPUT: {errors[0]}"
        return "CONTENT_LIMIT_EXCEEDED" if json_length(body) > LONGEST_TEXT else ""

    def _created(self, fields: dict[str, Any], properties: dict[str, Any], creator: str) -> Item:
        number = 10_000 + len(self.issues)
        key = f"{self.project}-{len(self.issues) + 1}"
        self.issues[key] = Item(
            number=number, key=key, fields=dict(fields), properties=properties, creator=creator, created=self.wall()
        )
        return self.issues[key]

    def _comments(self, item: Item, request: Request) -> HttpResponse:
        start, size = int(request.query.get("startAt", "0")), int(request.query.get("maxResults", "50"))
        found = sorted(item.comments, key=lambda one: one[0], reverse=request.query.get("orderBy") == "-created")
        page = [{"id": str(at), "body": body, "created": _format_timestamp(at)} for at, body in found[start : start + size]]
        return HttpResponse.from_json({"comments": page, "maxResults": size, "startAt": start, "total": len(found)})

    def _comment(self, item: Item, asked: dict[str, Any]) -> HttpResponse:
        problem = (
            "not known of a comment"
            if set(asked) - {"body", "visibility", "properties"}
            else self._document_problem(asked.get("body"))
        )
        if problem:
            return HttpResponse.from_json({"errorMessages": [], "errors": {"comment": problem}}, status=400)
        item.comments.append((self.wall(), asked["body"]))
        return HttpResponse.from_json(
            {"id": str(len(item.comments)), "body": asked["body"], "created": _format_timestamp(self.wall())}, status=201
        )

    def _transition(self, item: Item, asked: dict[str, Any]) -> HttpResponse:
        found = self.workflow.get((asked.get("transition") or {}).get("id", ""))
        if found is None:
            return _error_response(400, "It seems that you have tried to perform a workflow operation that is not valid.")
        self._move(item, found)
        return HttpResponse(status=204)

    def _move(self, item: Item, to: Status) -> None:
        item.status, item.resolution = to, to.resolution
        item.resolved = self.wall() if to.category == "done" else None

    def _search(self, request: Request) -> HttpResponse:
        asked = json.loads(request.body)
        known = {
            "jql",
            "fields",
            "properties",
            "maxResults",
            "nextPageToken",
            "reconcileIssues",
            "expand",
            "fieldsByKeys",
            "failFast",
        }
        if set(asked) - known or not isinstance(asked.get("fields"), list):
            return _error_response(
                400, "a search takes jql and fields; this fake is stricter than Jira, which shows only ids without them"
            )
        found = re.fullmatch(
            r'project = "(?P<project>\w+)" AND (?:labels = "(?P<label>[^"]+)"|description ~ "(?P<word>\w+)")'
            r" ORDER BY created ASC",
            asked.get("jql", ""),
        )
        if found is None:
            return _error_response(400, "this fake does not know such JQL, or it is not bounded")
        if found["project"] != self.project:
            return _error_response(400, f"The value '{found['project']}' does not exist for the field 'project'.")
        visible = [one for one in self.issues.values() if one.created <= self.wall() - round(self.lag_s * 10**9)]
        if found["label"]:
            visible = [one for one in visible if found["label"] in one.fields.get("labels", ())]
        else:
            visible = [
                one for one in visible if found["word"] in re.findall(r"\w+", to_plain_text(one.fields.get("description")))
            ]
        start, size = int(asked.get("nextPageToken", "0")), min(asked.get("maxResults", 50), 100)
        page = [self._told(one, asked["fields"]) for one in visible[start : start + size]]
        last = start + size >= len(visible)
        return HttpResponse.from_json(
            {"issues": page, "isLast": last, **({} if last else {"nextPageToken": str(start + size)})}
        )

    def _told(self, item: Item, fields: list[str]) -> dict[str, Any]:
        category = {"new": "To Do", "indeterminate": "In Progress", "done": "Done"}[item.status.category]
        every = {
            **item.fields,
            "status": {"name": item.status.name, "statusCategory": {"key": item.status.category, "name": category}},
            "resolution": {"name": item.resolution} if item.resolution else None,
            "resolutiondate": _format_timestamp(item.resolved) if item.resolved and item.resolution else None,
            "statuscategorychangedate": _format_timestamp(item.resolved or item.created),
            "creator": {"accountId": item.creator, "accountType": "app"},
        }
        wanted = {name: every.get(name) for name in (every if "*all" in fields else fields)}
        return {"id": str(item.number), "key": item.key, "fields": wanted, "properties": item.properties}


def _no_access_response(method: str, path: str) -> HttpResponse:
    if path == "search/jql":
        return HttpResponse.from_json({"issues": [], "isLast": True})
    if (method, path) == ("POST", "issue"):
        return HttpResponse.from_json({"errorMessages": [], "errors": {"project": "valid project is required"}}, status=400)
    return _error_response(404, "not found, or no permission")


def _transition(number: str, to: Status) -> dict[str, Any]:
    return {"id": number, "name": to.name, "to": {"name": to.name, "statusCategory": {"key": to.category}}, "hasScreen": False}


def _format_timestamp(wall_ns: int) -> str:
    return f"{format_iso(wall_ns)[:-1]}+0000"


def _error_response(status: int, *messages: str) -> HttpResponse:
    return HttpResponse.from_json({"errorMessages": list(messages), "errors": {}}, status=status)


async def _main() -> None:
    parser = argparse.ArgumentParser(description="A fake of a Jira Cloud project on loopback.")
    parser.add_argument("--user", required=True)
    parser.add_argument("--token", required=True)
    parser.add_argument("--lag", type=float, default=0.0)
    asked = parser.parse_args()
    async with serve_on_loopback(FakeJira(user=asked.user, token=asked.token, lag_s=asked.lag)) as url:
        sys.stdout.write(f"{url}\n")
        sys.stdout.flush()
        await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(_main())
