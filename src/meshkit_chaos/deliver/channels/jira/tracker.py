"""The issue tracker client for Jira Cloud, using version 3 of the REST API.

A work item is created in one request, with its label and with the cause's key as a property. Searches with ``/search/jql`` may
lag by minutes, but reads by key do not. Workflows differ, so an item is moved by any transition that leads to a status of the
wanted category. The client follows the documentation, and has not been run against the live service.

Jira treats a request with an expired token as anonymous: a search returns 200 with no results, and an item returns 404. Only
the header ``X-Seraph-LoginReason`` shows the failed login, so every response is checked for it.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, ClassVar, Final
from urllib.parse import quote

from msgspec import structs

from meshkit_chaos.deliver.action import Again, Refused, Unsure
from meshkit_chaos.deliver.channels.channel import Channel
from meshkit_chaos.deliver.channels.jira import adf
from meshkit_chaos.deliver.channels.sender_context import SenderContext
from meshkit_chaos.deliver.exchange import Answered, HttpExchange, Reply, host_of, json_bytes
from meshkit_chaos.deliver.owner import Owner
from meshkit_chaos.deliver.sending import Rate, Rendered, Sender
from meshkit_chaos.deliver.ticket_life import Shown
from meshkit_chaos.deliver.ticket_text import Owned, TextBlock, ticket_label
from meshkit_chaos.deliver.tracking import Opened, TicketDraft, Tickets, TrackerStopped
from meshkit_chaos.report.escape import clipped, one_line
from meshkit_chaos.scenario.metric_sources import SecretRef
from meshkit_chaos.slo import Duration

LABELS: Final = ("chaos",)
LAG: Final = "1m"


class Jira(Channel, frozen=True, kw_only=True):
    """The settings of a channel that opens work items in a Jira Cloud project.

    ``token`` belongs to ``user``. Requests go to ``api``, or to ``site`` if that is empty. ``lag``: the longest time until a
    search finds a new work item.
    """

    keeps_tickets: ClassVar[bool] = True

    site: str
    project: str
    issue_type: str
    user: str
    token: SecretRef
    api: str = ""
    labels: tuple[str, ...] = LABELS
    lag: Duration = Duration.parse(LAG)

    def open(self, context: SenderContext) -> Sender:
        """Create the sender for this Jira project."""
        return open_jira(self, context)


PROPERTY: Final = "meshkit-chaos"
"""The issue property that marks our tickets. Unlike description text, it is not copied or written by accident."""
REFUSING: Final = frozenset(
    {"won't do", "won't fix", "wont do", "wont fix", "declined", "rejected", "cancelled", "canceled", "abandoned", "obsolete"}
)
"""The lower-case names of resolutions and statuses that mean "will not be fixed"."""
DOUBLED: Final = "duplicate"
_FIELDS: Final = ("status", "resolution", "resolutiondate", "statuscategorychangedate", "description", "creator")
_PER_MINUTE: Final = 60
_LONGEST_LABEL: Final = 255
_PAGE: Final = 20
_PAGES: Final = 10
_ITEM_KEY: Final = re.compile(r"[A-Za-z][A-Za-z0-9_]*-\d+")
_LOGIN_FAILED: Final = re.compile(r"AUTHENTICATED_FAILED|AUTHENTICATION_DENIED")
_ANONYMOUS_STATUSES: Final = frozenset({400, 403, 404})
"""The error statuses that a failed login can cause."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JiraCloud:
    """A ``Tracker`` for the work items of one Jira Cloud project."""

    settings: Jira
    exchange: HttpExchange

    @property
    def rates(self) -> tuple[Rate, ...]:
        """The per-minute rate limit for deliveries to this Jira site."""
        return (Rate(bucket=f"jira {host_of(self.settings.site)}", count=_PER_MINUTE, per=Duration(60 * 10**9)),)

    @property
    def lag(self) -> Duration:
        """The longest time until a search finds a new work item."""
        return self.settings.lag

    @property
    def _api(self) -> str:
        """The base URL of Jira's REST API."""
        return f"{(self.settings.api or self.settings.site).rstrip('/')}/rest/api/3"

    def owned(self, owner: Owner) -> Owned:
        """Return how to refer to an owner in Jira: the account id is both assigned and mentioned."""
        return Owned(name=owner.name, assignee=owner.jira, mention=owner.jira)

    def fetch(self, reference: str) -> Shown | None:
        """Fetch a work item by its key. Return None if it was deleted."""
        if not _ITEM_KEY.fullmatch(reference):
            return None
        reply = self._call("GET", f"issue/{reference}", query={"fields": ",".join(_FIELDS), "properties": PROPERTY}, seen={404})
        if reply.status != 404:
            return self._shown(self._document(reply, "the item"), "")
        self._require_project(reference)
        return None

    def _require_project(self, missing: str) -> None:
        """Raise TrackerError unless the project is visible, after the item ``missing`` returned 404.

        Jira returns 404 for both deleted and hidden items, so an item counts as deleted only if its project is visible.
        """
        reply = self._call("GET", f"project/{quote(self.settings.project, safe='')}", seen={404})
        if reply.status == 404:
            why = f"responded with status 404 for {missing} and for the project {self.settings.project}"
            hint = "check that the token has not expired, and that its account has the permission Browse projects"
            raise TrackerStopped(Refused(why=why, hint=hint))
        if not self._document(reply, "the project").get("key"):
            raise TrackerStopped(Again(why=self.exchange.unexpected(reply, "the project")))

    def marked(self, key: str) -> Sequence[Shown]:
        """Return the work items with this ticket key's label or, if there are none, those with its marker."""
        project = f"project = {_quoted(self.settings.project)}"
        found = list(self._search(f"{project} AND labels = {_quoted(ticket_label(key))} ORDER BY created ASC", key))
        if found:
            return found
        worded = self._search(f"{project} AND description ~ {_quoted(key)} ORDER BY created ASC", key)
        return [one for one in worded if one.marked]

    def comments(self, reference: str, *, since: int) -> Iterator[str]:
        """Yield the plain text of a work item's comments, newest first, back to ``since`` (wall-clock ns)."""
        for page in range(_PAGES):
            query = {"orderBy": "-created", "maxResults": str(_PAGE), "startAt": str(page * _PAGE)}
            found = self._list(self._call("GET", f"issue/{reference}/comment", query=query), "comments")
            for one in found:
                if (at := _instant(one.get("created"))) is not None and at < since:
                    return
                yield adf.plain_text(one.get("body"))
            if len(found) < _PAGE:
                return

    def drafted(self, draft: TicketDraft) -> Rendered:
        """Return a preview of the request that would create the work item."""
        body, dropped = self._body(draft)
        return self._rendered("issue", body, body["fields"]["description"], dropped)

    def open(self, draft: TicketDraft) -> Opened:
        """Create a work item. If Jira rejects the assignee or labels, nothing is created, and we retry without them."""
        body, _ = self._body(draft)
        notes: list[str] = []
        reply = self._call("POST", "issue", json=body, seen={400})
        for field, note in (
            ("assignee", "the owner cannot be assigned in this project"),
            ("labels", "labels are not on the project's create screen, so you cannot filter these items by label"),
        ):
            if reply.status == 400 and field in body["fields"] and field in _wrong_fields(reply):
                notes.append(note)
                del body["fields"][field]
                reply = self._call("POST", "issue", json=body, seen={400})
        if reply.status == 400:
            hint = "add these fields to the project and issue type named in the routes file, or choose another project or type"
            raise TrackerStopped(Refused(why=f"responded with status 400: {self.exchange.said(reply)}", hint=hint))
        match reply.document():
            case {"key": str(key)} if reply.status == 201 and _ITEM_KEY.fullmatch(key):
                return Opened(reference=key, url=self._url(key), note="; ".join(notes))
            case _:
                raise TrackerStopped(Unsure(why=self.exchange.unexpected(reply, "the new item")))

    def said(self, reference: str, blocks: Sequence[TextBlock]) -> Rendered:
        """Return a preview of the request that would add a comment to a work item."""
        text, dropped = adf.document(blocks)
        return self._rendered(f"issue/{reference}/comment", {"body": text}, text, dropped)

    def say(self, reference: str, blocks: Sequence[TextBlock]) -> None:
        """Add a comment to a work item."""
        reply = self._call("POST", f"issue/{reference}/comment", json={"body": adf.document(blocks)[0]})
        if reply.status != 201 or not isinstance(created := reply.document(), dict) or not created.get("id"):
            raise TrackerStopped(Unsure(why=self.exchange.unexpected(reply, "the new comment")))

    def reopen(self, reference: str) -> None:
        """Move a work item back to a "to do" or "in progress" status."""
        self._move(reference, ("new", "indeterminate"))

    def close(self, reference: str) -> None:
        """Move a work item to a "done" status."""
        self._move(reference, ("done",))

    def close_double(self, reference: str, *, kept: Shown) -> None:
        """Close a work item that duplicates ``kept``, by moving it to a "done" status."""
        del kept  # the comment already names it
        self._move(reference, ("done",))

    def _move(self, reference: str, categories: Sequence[str]) -> None:
        """Move a work item to a status of the first reachable category, but not to a won't-fix or duplicate status."""
        offered = self._list(self._call("GET", f"issue/{reference}/transitions"), "transitions")
        for category in categories:
            for one in offered:
                status = one.get("to") or {}
                reached = (status.get("statusCategory") or {}).get("key")
                if reached == category and _folded(status.get("name")) not in REFUSING | {DOUBLED}:
                    self._transition(reference, str(one.get("id")))
                    return
        why = f"{reference} cannot be moved to a status of the category {' or '.join(categories)}"
        hint = "add such a transition to the project's workflow, and allow the token's account to use it"
        raise TrackerStopped(Refused(why=why, hint=hint))

    def _transition(self, reference: str, number: str) -> None:
        """Apply a workflow transition to a work item. Raises TrackerError if Jira does not confirm it."""
        reply = self._call("POST", f"issue/{reference}/transitions", json={"transition": {"id": number}}, seen={400})
        if reply.status == 400:
            hint = "the transition requires a field: make the field optional, or let the workflow fill it"
            raise TrackerStopped(Refused(why=f"responded with status 400: {self.exchange.said(reply)}", hint=hint))
        if reply.status != 204:
            raise TrackerStopped(Unsure(why=self.exchange.unexpected(reply, "the transition's confirmation (204)")))

    def _body(self, draft: TicketDraft) -> tuple[dict[str, Any], tuple[str, ...]]:
        """Return the JSON body of the request that creates a work item, and the text parts that were omitted to fit."""
        description, dropped = adf.document(draft.blocks)
        own = (ticket_label(draft.key), *self.settings.labels, *draft.labels)
        fields: dict[str, Any] = {
            "project": {"key": self.settings.project},
            "issuetype": {"name": self.settings.issue_type},
            "summary": draft.title,
            "description": description,
            "labels": list(dict.fromkeys(found for label in own if (found := _label(label)))),
        }
        if draft.assignee:
            fields["assignee"] = {"id": draft.assignee}
        return {"fields": fields, "properties": [{"key": PROPERTY, "value": {"ticket": draft.key}}]}, dropped

    def _search(self, jql: str, key: str) -> Iterator[Shown]:
        """Yield the work items that match a JQL query, each checked for the marker of the ticket ``key``."""
        body: dict[str, Any] = {"jql": jql, "fields": list(_FIELDS), "properties": [PROPERTY], "maxResults": _PAGE}
        for _ in range(_PAGES):
            answer = self._request("POST", "search/jql", json=body)
            if isinstance(answer, Unsure):
                answer = Again(why=answer.why)  # a search is safe to repeat, although it is a POST
            reply = _succeeded(answer)
            yield from (self._shown(one, key) for one in self._list(reply, "issues"))
            page = self._document(reply, "search results")
            if not (token := page.get("nextPageToken")):
                if page.get("isLast") is False:
                    raise TrackerStopped(Again(why="the search has more results, but no token for the next page"))
                return
            body["nextPageToken"] = token

    def _shown(self, issue: dict[str, Any], key: str) -> Shown:
        """Convert a work item's JSON to a ticket. Raises TrackerError, with a retry, if its format is unexpected."""
        try:
            return self._read(issue, key)
        except (KeyError, TypeError, ValueError, AttributeError) as odd:
            raise TrackerStopped(Again(why="the response contains a work item in an unexpected format")) from odd

    def _read(self, issue: dict[str, Any], key: str) -> Shown:
        """Convert a work item's JSON to a ticket, and check its property for the ticket ``key``."""
        fields, reference = issue["fields"], str(issue["key"])
        status = fields["status"]
        standing = status["statusCategory"]["key"] != "done"
        names = {_folded(status.get("name")), _folded((fields.get("resolution") or {}).get("name"))}
        text = adf.plain_text(fields.get("description"))
        known = ((issue.get("properties") or {}).get(PROPERTY) or {}).get("ticket")
        return Shown(
            reference=reference,
            order=int(issue["id"]),
            open=standing,
            url=self._url(reference),
            closed_at=None if standing else _instant(fields.get("resolutiondate") or fields.get("statuscategorychangedate")),
            refused=not standing and bool(names & REFUSING),
            duplicate=not standing and DOUBLED in names,
            marked=not key or known == key,
            said=text,
            author=str((fields.get("creator") or {}).get("accountId") or ""),
        )

    def _url(self, key: str) -> str:
        """Return the URL of a work item's web page."""
        return f"{self.settings.site.rstrip('/')}/browse/{key}"

    def _rendered(self, path: str, body: object, text: adf.Node, dropped: tuple[str, ...]) -> Rendered:
        """Build the preview of a POST request to Jira, with the size of its text."""
        return Rendered(
            method="POST",
            target=f"{self._api}/{path}",
            body=json_bytes(body).decode(),
            size=adf.size_of(text),
            budget=adf.BUDGET,
            unit="characters",
            dropped=dropped,
        )

    def _call(
        self, method: str, path: str, *, json: object = None, query: dict[str, str] | None = None, seen: set[int] | None = None
    ) -> Reply:
        """Make one API request. Raises TrackerError unless the status is 2xx or in ``allowed``."""
        return _succeeded(self._request(method, path, json=json, query=query, seen=seen or ()))

    def _request(
        self, method: str, path: str, *, json: object = None, query: dict[str, str] | None = None, seen: Collection[int] = ()
    ) -> Answered:
        """Make one API request, and return the response or a failure outcome.

        Raises TrackerError if Jira rejected the login and treated the request as anonymous.
        """
        answer = self.exchange.call(method, f"{self._api}/{path}", json=json, query=query, seen={*seen, *_ANONYMOUS_STATUSES})
        if not isinstance(answer, Reply):
            return answer
        if failed := _LOGIN_FAILED.search(answer.headers.get("x-seraph-loginreason", "")):
            why = f"Jira rejected the login of {self.settings.user} (X-Seraph-LoginReason: {failed[0]})"
            raise TrackerStopped(Refused(why=why, hint=_LOGIN_HINT))
        return answer if answer.status < 300 or answer.status in seen else self.exchange.judged(answer, method=method)

    def _document(self, reply: Reply, expected: str) -> dict[str, Any]:
        """Return the JSON object of a 200 response, or raise TrackerError. ``expected`` names the object in the error."""
        document = reply.document()
        if reply.status != 200 or not isinstance(document, dict):
            raise TrackerStopped(Again(why=self.exchange.unexpected(reply, expected)))
        return document

    def _list(self, reply: Reply, name: str) -> list[dict[str, Any]]:
        """Return the list of objects under ``name`` in a JSON response, or raise TrackerError."""
        found = self._document(reply, f"a list of {name}").get(name)
        if not isinstance(found, list) or not all(isinstance(one, dict) for one in found):
            raise TrackerStopped(Again(why=self.exchange.unexpected(reply, f"a list of {name}")))
        return found


def open_jira(settings: Jira, context: SenderContext) -> Tickets:
    """Create the sender for a Jira channel. Raises CannotRun if the token or a certificate cannot be read."""
    token = context.secrets.read(settings.token, what=f"the token of {settings.id}")
    pair = base64.b64encode(f"{settings.user}:{token}".encode()).decode("ascii")
    context.secrets.keep(pair)
    exchange = context.exchange(settings.reach, {"Authorization": f"Basic {pair}"})
    return Tickets(tracker=JiraCloud(settings=settings, exchange=exchange), rules=context.rules, owners=context.owners)


_LOGIN_HINT: Final = (
    "the API token has expired, was revoked or belongs to another user: create a new one (a token with scopes needs `api`)"
)
_HINTS: Final = {
    "for the field 'project'": "the project does not exist under this key, or the token's account has no access to it",
    "status 410": "Jira no longer supports this request: upgrade meshkit-chaos",
    "status 401": "the token does not belong to this user, or it is a token with scopes (as all service account tokens are), "
    "which "
    "needs `api`",
    "status 404": "there is no Jira Cloud at this site, or the token's account has no access to the item",
}


def _succeeded(answer: Answered) -> Reply:
    """Return the HTTP response, or raise TrackerError for a failed request, with a Jira-specific hint if one applies."""
    if isinstance(answer, Reply):
        return answer
    if isinstance(answer, Refused):
        hint = next((hint for word, hint in _HINTS.items() if word in answer.why), "")
        raise TrackerStopped(structs.replace(answer, hint=hint, who="operator") if hint else answer)
    raise TrackerStopped(answer)


def _wrong_fields(reply: Reply) -> frozenset[str]:
    """Return the names of the fields that Jira's error response complains about."""
    document = reply.document()
    errors = document.get("errors") if isinstance(document, dict) else None
    return frozenset(errors) if isinstance(errors, dict) else frozenset()


def _instant(text: object) -> int | None:
    """Parse an ISO 8601 timestamp to nanoseconds since the epoch. Return None if it is missing or invalid."""
    try:
        return round(datetime.fromisoformat(str(text)).timestamp() * 1000) * 10**6 if text else None
    except ValueError:
        return None


def _folded(name: object) -> str:
    """Normalise a status or resolution name for comparison: lower case, with straight apostrophes."""
    return str(name or "").strip().lower().replace("\N{RIGHT SINGLE QUOTATION MARK}", "'")


def _quoted(text: str) -> str:
    """Quote text as a JQL string literal."""
    escaped = one_line(text).replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


def _label(text: str) -> str:
    """Replace the whitespace in a label with hyphens, and shorten it to Jira's limit."""
    return clipped(re.sub(r"\s+", "-", one_line(text)), _LONGEST_LABEL)
