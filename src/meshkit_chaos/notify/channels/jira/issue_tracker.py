"""The issue tracker client for Jira Cloud, using version 3 of the REST API.

A work item is created in one request, with its label and with the cause's key as a property. Searches with ``/search/jql`` may
lag by minutes, but reads by key do not. Workflows differ, so an item is moved by any transition that leads to a status of the
wanted category. The client follows the documentation, and has not been run against the live service.

Jira treats a request with an expired token as anonymous: a search returns 200 with no results, and an item returns 404. Only
the header ``X-Seraph-LoginReason`` shows the failed login, so every response is checked for it.
"""

import base64
import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, ClassVar, Final
from urllib.parse import quote

from msgspec import structs

from meshkit_chaos.base.escaping import one_line, truncate
from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.http import ChannelHttpClient, HttpResult, Reply, host_of, json_bytes
from meshkit_chaos.notify.channels.jira import atlassian_document
from meshkit_chaos.notify.channels.protocol import RateLimit, RequestPreview, Sender
from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.model import MaybeDelivered, Rejected, RetryLater
from meshkit_chaos.notify.routes.settings import Owner
from meshkit_chaos.notify.tickets.lifecycle import TrackerTicket
from meshkit_chaos.notify.tickets.sender import CreatedTicket, TicketDraft, TicketSender, TrackerError
from meshkit_chaos.notify.tickets.text import TextBlock, TrackerOwner, ticket_label
from meshkit_chaos.scenario.environment.settings import SecretRef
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


PROPERTY_KEY: Final = "meshkit-chaos"
"""The issue property that marks our tickets. Unlike description text, it is not copied or written by accident."""
WONT_FIX_NAMES: Final = frozenset(
    {"won't do", "won't fix", "wont do", "wont fix", "declined", "rejected", "cancelled", "canceled", "abandoned", "obsolete"}
)
"""The lower-case names of resolutions and statuses that mean "will not be fixed"."""
DUPLICATE_NAME: Final = "duplicate"
_FIELDS: Final = ("status", "resolution", "resolutiondate", "statuscategorychangedate", "description", "creator")
_PER_MINUTE: Final = 60
_MAX_LABEL_LENGTH: Final = 255
_PAGE_SIZE: Final = 20
_MAX_PAGES: Final = 10
_ITEM_KEY: Final = re.compile(r"[A-Za-z][A-Za-z0-9_]*-\d+")
_LOGIN_FAILED: Final = re.compile(r"AUTHENTICATED_FAILED|AUTHENTICATION_DENIED")
_ANONYMOUS_STATUSES: Final = frozenset({400, 403, 404})
"""The error statuses that a failed login can cause."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JiraTracker:
    """A ``Tracker`` for the work items of one Jira Cloud project."""

    settings: Jira
    exchange: ChannelHttpClient

    @property
    def rates(self) -> tuple[RateLimit, ...]:
        """The per-minute rate limit for deliveries to this Jira site."""
        return (RateLimit(bucket=f"jira {host_of(self.settings.site)}", count=_PER_MINUTE, per=Duration(60 * 10**9)),)

    @property
    def lag(self) -> Duration:
        """The longest time until a search finds a new work item."""
        return self.settings.lag

    @property
    def _api_url(self) -> str:
        """The base URL of Jira's REST API."""
        return f"{(self.settings.api or self.settings.site).rstrip('/')}/rest/api/3"

    def resolve_owner(self, owner: Owner) -> TrackerOwner:
        """Return how to refer to an owner in Jira: the account id is both assigned and mentioned."""
        return TrackerOwner(name=owner.name, assignee=owner.jira, mention=owner.jira)

    def fetch(self, reference: str) -> TrackerTicket | None:
        """Fetch a work item by its key. Return None if it was deleted."""
        if not _ITEM_KEY.fullmatch(reference):
            return None
        reply = self._call_or_raise(
            "GET", f"issue/{reference}", query={"fields": ",".join(_FIELDS), "properties": PROPERTY_KEY}, allowed={404}
        )
        if reply.status != 404:
            return self._parse_issue(self._require_object(reply, "the item"), "")
        self._require_project(reference)
        return None

    def _require_project(self, missing: str) -> None:
        """Raise TrackerError unless the project is visible, after the item ``missing`` returned 404.

        Jira returns 404 for both deleted and hidden items, so an item counts as deleted only if its project is visible.
        """
        reply = self._call_or_raise("GET", f"project/{quote(self.settings.project, safe='')}", allowed={404})
        if reply.status == 404:
            why = f"responded with status 404 for {missing} and for the project {self.settings.project}"
            hint = "check that the token has not expired, and that its account has the permission Browse projects"
            raise TrackerError(Rejected(why=why, hint=hint))
        if not self._require_object(reply, "the project").get("key"):
            raise TrackerError(RetryLater(why=self.exchange.describe_unexpected(reply, "the project")))

    def find_tickets(self, key: str) -> Sequence[TrackerTicket]:
        """Return the Jira work items that were opened for the recurring failure with this key.

        Items are found by the label derived from ``key``. If none has it, descriptions are searched for the key, and the items
        whose issue property confirms it are returned.
        """
        project = f"project = {_quote_jql(self.settings.project)}"
        found = list(self._search(f"{project} AND labels = {_quote_jql(ticket_label(key))} ORDER BY created ASC", key))
        if found:
            return found
        by_text = self._search(f"{project} AND description ~ {_quote_jql(key)} ORDER BY created ASC", key)
        return [one for one in by_text if one.marked]

    def comments(self, reference: str, *, since: int) -> Iterator[str]:
        """Yield the plain text of a work item's comments, newest first, back to ``since`` (wall-clock ns)."""
        for page in range(_MAX_PAGES):
            query = {"orderBy": "-created", "maxResults": str(_PAGE_SIZE), "startAt": str(page * _PAGE_SIZE)}
            found = self._require_list(self._call_or_raise("GET", f"issue/{reference}/comment", query=query), "comments")
            for comment in found:
                if (at := _parse_timestamp(comment.get("created"))) is not None and at < since:
                    return
                yield atlassian_document.to_plain_text(comment.get("body"))
            if len(found) < _PAGE_SIZE:
                return

    def preview_ticket(self, draft: TicketDraft) -> RequestPreview:
        """Return a preview of the request that would create the work item."""
        body, dropped = self._build_issue_body(draft)
        return self._build_preview("issue", body, body["fields"]["description"], dropped)

    def open(self, draft: TicketDraft) -> CreatedTicket:
        """Create a work item. If Jira rejects the assignee or labels, nothing is created, and we retry without them."""
        body, _ = self._build_issue_body(draft)
        notes: list[str] = []
        reply = self._call_or_raise("POST", "issue", json=body, allowed={400})
        for field, note in (
            ("assignee", "the owner cannot be assigned in this project"),
            ("labels", "labels are not on the project's create screen, so you cannot filter these items by label"),
        ):
            if reply.status == 400 and field in body["fields"] and field in _rejected_fields(reply):
                notes.append(note)
                del body["fields"][field]
                reply = self._call_or_raise("POST", "issue", json=body, allowed={400})
        if reply.status == 400:
            hint = "add these fields to the project and issue type named in the routes file, or choose another project or type"
            raise TrackerError(Rejected(why=f"responded with status 400: {self.exchange.error_text(reply)}", hint=hint))
        match reply.parse_json():
            case {"key": str(key)} if reply.status == 201 and _ITEM_KEY.fullmatch(key):
                return CreatedTicket(reference=key, url=self._browse_url(key), note="; ".join(notes))
            case _:
                raise TrackerError(MaybeDelivered(why=self.exchange.describe_unexpected(reply, "the new item")))

    def preview_comment(self, reference: str, blocks: Sequence[TextBlock]) -> RequestPreview:
        """Return a preview of the request that would add a comment to a work item."""
        text, dropped = atlassian_document.build_document(blocks)
        return self._build_preview(f"issue/{reference}/comment", {"body": text}, text, dropped)

    def add_comment(self, reference: str, blocks: Sequence[TextBlock]) -> None:
        """Add a comment to a work item."""
        reply = self._call_or_raise(
            "POST", f"issue/{reference}/comment", json={"body": atlassian_document.build_document(blocks)[0]}
        )
        if reply.status != 201 or not isinstance(created := reply.parse_json(), dict) or not created.get("id"):
            raise TrackerError(MaybeDelivered(why=self.exchange.describe_unexpected(reply, "the new comment")))

    def reopen(self, reference: str) -> None:
        """Move a work item back to a "to do" or "in progress" status."""
        self._move_to_category(reference, ("new", "indeterminate"))

    def close(self, reference: str) -> None:
        """Move a work item to a "done" status."""
        self._move_to_category(reference, ("done",))

    def close_duplicate(self, reference: str, *, kept: TrackerTicket) -> None:
        """Close a work item that duplicates ``kept``, by moving it to a "done" status."""
        del kept  # the closing comment already links to the kept item
        self._move_to_category(reference, ("done",))

    def _move_to_category(self, reference: str, categories: Sequence[str]) -> None:
        """Move a Jira work item to a status in the first of the status ``categories`` that a transition can reach.

        Statuses that mean "won't fix" or "duplicate" are skipped. Raises TrackerError if no transition fits.
        """
        offered = self._require_list(self._call_or_raise("GET", f"issue/{reference}/transitions"), "transitions")
        for category in categories:
            for transition in offered:
                status = transition.get("to") or {}
                reached = (status.get("statusCategory") or {}).get("key")
                if reached == category and _normalise_name(status.get("name")) not in WONT_FIX_NAMES | {DUPLICATE_NAME}:
                    self._apply_transition(reference, str(transition.get("id")))
                    return
        why = f"{reference} cannot be moved to a status of the category {' or '.join(categories)}"
        hint = "add such a transition to the project's workflow, and allow the token's account to use it"
        raise TrackerError(Rejected(why=why, hint=hint))

    def _apply_transition(self, reference: str, transition_id: str) -> None:
        """Apply a workflow transition to a work item. Raises TrackerError if Jira does not confirm it."""
        reply = self._call_or_raise(
            "POST", f"issue/{reference}/transitions", json={"transition": {"id": transition_id}}, allowed={400}
        )
        if reply.status == 400:
            hint = "the transition requires a field: make the field optional, or let the workflow fill it"
            raise TrackerError(Rejected(why=f"responded with status 400: {self.exchange.error_text(reply)}", hint=hint))
        if reply.status != 204:
            raise TrackerError(
                MaybeDelivered(why=self.exchange.describe_unexpected(reply, "the transition's confirmation (204)"))
            )

    def _build_issue_body(self, draft: TicketDraft) -> tuple[dict[str, Any], tuple[str, ...]]:
        """Return the JSON body of the request that creates a work item, and the text parts that were omitted to fit."""
        description, dropped = atlassian_document.build_document(draft.blocks)
        wanted = (ticket_label(draft.key), *self.settings.labels, *draft.labels)
        fields: dict[str, Any] = {
            "project": {"key": self.settings.project},
            "issuetype": {"name": self.settings.issue_type},
            "summary": draft.title,
            "description": description,
            "labels": list(dict.fromkeys(found for label in wanted if (found := _sanitise_label(label)))),
        }
        if draft.assignee:
            fields["assignee"] = {"id": draft.assignee}
        return {"fields": fields, "properties": [{"key": PROPERTY_KEY, "value": {"ticket": draft.key}}]}, dropped

    def _search(self, jql: str, key: str) -> Iterator[TrackerTicket]:
        """Yield the work items that match a JQL query, noting for each whether it is our ticket for the failure ``key``."""
        body: dict[str, Any] = {"jql": jql, "fields": list(_FIELDS), "properties": [PROPERTY_KEY], "maxResults": _PAGE_SIZE}
        for _ in range(_MAX_PAGES):
            response = self._request("POST", "search/jql", json=body)
            if isinstance(response, MaybeDelivered):
                response = RetryLater(why=response.why)  # a search is safe to repeat, although it is a POST
            reply = _require_reply(response)
            yield from (self._parse_issue(one, key) for one in self._require_list(reply, "issues"))
            page = self._require_object(reply, "search results")
            if not (token := page.get("nextPageToken")):
                if page.get("isLast") is False:
                    raise TrackerError(RetryLater(why="the search has more results, but no token for the next page"))
                return
            body["nextPageToken"] = token

    def _parse_issue(self, issue: dict[str, Any], key: str) -> TrackerTicket:
        """Convert a Jira work item's JSON to a ticket, and note whether it belongs to the recurring failure ``key``.

        Raises TrackerError, which requests a retry, if the format is unexpected.
        """
        try:
            return self._read_issue_fields(issue, key)
        except (KeyError, TypeError, ValueError, AttributeError) as error:
            raise TrackerError(RetryLater(why="the response contains a work item in an unexpected format")) from error

    def _read_issue_fields(self, issue: dict[str, Any], key: str) -> TrackerTicket:
        """Convert a Jira work item's JSON to a ticket, and note whether its issue property names the failure ``key``."""
        fields, reference = issue["fields"], str(issue["key"])
        status = fields["status"]
        is_open = status["statusCategory"]["key"] != "done"
        names = {_normalise_name(status.get("name")), _normalise_name((fields.get("resolution") or {}).get("name"))}
        text = atlassian_document.to_plain_text(fields.get("description"))
        stored_key = ((issue.get("properties") or {}).get(PROPERTY_KEY) or {}).get("ticket")
        return TrackerTicket(
            reference=reference,
            order=int(issue["id"]),
            open=is_open,
            url=self._browse_url(reference),
            closed_at=None
            if is_open
            else _parse_timestamp(fields.get("resolutiondate") or fields.get("statuscategorychangedate")),
            refused=not is_open and bool(names & WONT_FIX_NAMES),
            duplicate=not is_open and DUPLICATE_NAME in names,
            marked=not key or stored_key == key,
            description=text,
            author=str((fields.get("creator") or {}).get("accountId") or ""),
        )

    def _browse_url(self, key: str) -> str:
        """Return the URL of a work item's web page."""
        return f"{self.settings.site.rstrip('/')}/browse/{key}"

    def _build_preview(
        self, path: str, body: object, text: atlassian_document.Node, dropped: tuple[str, ...]
    ) -> RequestPreview:
        """Build the preview of a POST request to Jira, with the size of its text."""
        return RequestPreview(
            method="POST",
            target=f"{self._api_url}/{path}",
            body=json_bytes(body).decode(),
            size=atlassian_document.json_length(text),
            budget=atlassian_document.MAX_CHARS,
            unit="characters",
            dropped=dropped,
        )

    def _call_or_raise(
        self,
        method: str,
        path: str,
        *,
        json: object = None,
        query: dict[str, str] | None = None,
        allowed: set[int] | None = None,
    ) -> Reply:
        """Make one API request. Raises TrackerError unless the status is 2xx or in ``allowed``."""
        return _require_reply(self._request(method, path, json=json, query=query, allowed=allowed or ()))

    def _request(
        self, method: str, path: str, *, json: object = None, query: dict[str, str] | None = None, allowed: Collection[int] = ()
    ) -> HttpResult:
        """Make one API request, and return the response or a failure outcome.

        Raises TrackerError if Jira rejected the login and treated the request as anonymous.
        """
        response = self.exchange.request(
            method, f"{self._api_url}/{path}", json=json, query=query, allowed={*allowed, *_ANONYMOUS_STATUSES}
        )
        if not isinstance(response, Reply):
            return response
        if failed := _LOGIN_FAILED.search(response.headers.get("x-seraph-loginreason", "")):
            why = f"Jira rejected the login of {self.settings.user} (X-Seraph-LoginReason: {failed[0]})"
            raise TrackerError(Rejected(why=why, hint=_LOGIN_HINT))
        return (
            response
            if response.status < 300 or response.status in allowed
            else self.exchange.classify_failure(response, method=method)
        )

    def _require_object(self, reply: Reply, expected: str) -> dict[str, Any]:
        """Return the JSON object of a 200 response, or raise TrackerError. ``expected`` names the object in the error."""
        document = reply.parse_json()
        if reply.status != 200 or not isinstance(document, dict):
            raise TrackerError(RetryLater(why=self.exchange.describe_unexpected(reply, expected)))
        return document

    def _require_list(self, reply: Reply, name: str) -> list[dict[str, Any]]:
        """Return the list of objects under ``name`` in a JSON response, or raise TrackerError."""
        items = self._require_object(reply, f"a list of {name}").get(name)
        if not isinstance(items, list) or not all(isinstance(one, dict) for one in items):
            raise TrackerError(RetryLater(why=self.exchange.describe_unexpected(reply, f"a list of {name}")))
        return items


def open_jira(settings: Jira, context: SenderContext) -> TicketSender:
    """Create the sender for a Jira channel. Raises CannotRun if the token or a certificate cannot be read."""
    token = context.secrets.read(settings.token, purpose=f"the token of {settings.id}")
    pair = base64.b64encode(f"{settings.user}:{token}".encode()).decode("ascii")
    context.secrets.keep(pair)
    exchange = context.create_http_client(settings.reach, {"Authorization": f"Basic {pair}"})
    return TicketSender(tracker=JiraTracker(settings=settings, exchange=exchange), rules=context.rules, owners=context.owners)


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


def _require_reply(result: HttpResult) -> Reply:
    """Return the HTTP response, or raise TrackerError for a failed request, with a Jira-specific hint if one applies."""
    if isinstance(result, Reply):
        return result
    if isinstance(result, Rejected):
        hint = next((hint for word, hint in _HINTS.items() if word in result.why), "")
        raise TrackerError(structs.replace(result, hint=hint, who="operator") if hint else result)
    raise TrackerError(result)


def _rejected_fields(reply: Reply) -> frozenset[str]:
    """Return the names of the fields that Jira's error response complains about."""
    document = reply.parse_json()
    errors = document.get("errors") if isinstance(document, dict) else None
    return frozenset(errors) if isinstance(errors, dict) else frozenset()


def _parse_timestamp(text: object) -> int | None:
    """Parse an ISO 8601 timestamp to nanoseconds since the epoch. Return None if it is missing or invalid."""
    try:
        return round(datetime.fromisoformat(str(text)).timestamp() * 1000) * 10**6 if text else None
    except ValueError:
        return None


def _normalise_name(name: object) -> str:
    """Normalise a status or resolution name for comparison: lower case, with straight apostrophes."""
    return str(name or "").strip().lower().replace("\N{RIGHT SINGLE QUOTATION MARK}", "'")


def _quote_jql(text: str) -> str:
    """Quote text as a JQL string literal."""
    escaped = one_line(text).replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


def _sanitise_label(text: str) -> str:
    """Replace the whitespace in a label with hyphens, and shorten it to Jira's limit."""
    return truncate(re.sub(r"\s+", "-", one_line(text)), _MAX_LABEL_LENGTH)
