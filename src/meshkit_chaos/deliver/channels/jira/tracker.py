"""Work items of a Jira Cloud project as a tracker: the REST API version 3, with documents in the Atlassian Document Format.

Takes the channel's settings and an exchange that signs in with an account's API token. An item is created in one request,
with its label and with the cause's key as a property; it is searched for with ``/search/jql``, which may be minutes late, and
read by its key, which is not. Workflows differ: a state is reached by whichever transition leads to a status of the wanted
category. Written from the documentation; it has not been run against the live service.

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
    """Work items of a Jira Cloud project. ``token`` goes with ``user``. ``api``: where requests go; empty: to ``site``.

    ``lag``: how late a new work item may be found.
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
        return open_jira(self, context)


PROPERTY: Final = "meshkit-chaos"
"""Unlike the words of a description, it is not copied with them, and nobody writes it by accident."""
REFUSING: Final = frozenset(
    {"won't do", "won't fix", "wont do", "wont fix", "declined", "rejected", "cancelled", "canceled", "abandoned", "obsolete"}
)
"""Names of resolutions and statuses by which people say that it will not be fixed; compared in small letters."""
DOUBLED: Final = "duplicate"
_FIELDS: Final = ("status", "resolution", "resolutiondate", "statuscategorychangedate", "description", "creator")
_PER_MINUTE: Final = 60
_LONGEST_LABEL: Final = 255
_PAGE: Final = 20
_PAGES: Final = 10
_ITEM_KEY: Final = re.compile(r"[A-Za-z][A-Za-z0-9_]*-\d+")
_LOGIN_FAILED: Final = re.compile(r"AUTHENTICATED_FAILED|AUTHENTICATION_DENIED")
_ANONYMOUS_STATUSES: Final = frozenset({400, 403, 404})
"""Error statuses behind which a failed login can hide."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JiraCloud:
    """The tracker."""

    settings: Jira
    exchange: HttpExchange

    @property
    def rates(self) -> tuple[Rate, ...]:
        return (Rate(bucket=f"jira {host_of(self.settings.site)}", count=_PER_MINUTE, per=Duration(60 * 10**9)),)

    @property
    def lag(self) -> Duration:
        return self.settings.lag

    @property
    def _api(self) -> str:
        return f"{(self.settings.api or self.settings.site).rstrip('/')}/rest/api/3"

    def owned(self, owner: Owner) -> Owned:
        """``owner.jira`` is an account's id; an account is assigned and mentioned."""
        return Owned(name=owner.name, assignee=owner.jira, mention=owner.jira)

    def fetch(self, reference: str) -> Shown | None:
        if not _ITEM_KEY.fullmatch(reference):
            return None
        reply = self._call("GET", f"issue/{reference}", query={"fields": ",".join(_FIELDS), "properties": PROPERTY}, seen={404})
        if reply.status != 404:
            return self._shown(self._document(reply, "the item"), "")
        self._require_project(reference)
        return None

    def _require_project(self, missing: str) -> None:
        """Jira answers 404 for deleted and for hidden items. An item counts as deleted only if its project is visible."""
        reply = self._call("GET", f"project/{quote(self.settings.project, safe='')}", seen={404})
        if reply.status == 404:
            why = f"responded with status 404 for {missing} and for the project {self.settings.project}"
            hint = "check that the token has not expired, and that its account has the permission Browse projects"
            raise TrackerStopped(Refused(why=why, hint=hint))
        if not self._document(reply, "the project").get("key"):
            raise TrackerStopped(Again(why=self.exchange.unexpected(reply, "the project")))

    def marked(self, key: str) -> Sequence[Shown]:
        project = f"project = {_quoted(self.settings.project)}"
        found = list(self._search(f"{project} AND labels = {_quoted(ticket_label(key))} ORDER BY created ASC", key))
        if found:
            return found
        worded = self._search(f"{project} AND description ~ {_quoted(key)} ORDER BY created ASC", key)
        return [one for one in worded if one.marked]

    def comments(self, reference: str, *, since: int) -> Iterator[str]:
        """The newest first, until one is older."""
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
        body, dropped = self._body(draft)
        return self._rendered("issue", body, body["fields"]["description"], dropped)

    def open(self, draft: TicketDraft) -> Opened:
        """One request. What the project's create screen does not take is left out in another: the first created nothing."""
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
        text, dropped = adf.document(blocks)
        return self._rendered(f"issue/{reference}/comment", {"body": text}, text, dropped)

    def say(self, reference: str, blocks: Sequence[TextBlock]) -> None:
        reply = self._call("POST", f"issue/{reference}/comment", json={"body": adf.document(blocks)[0]})
        if reply.status != 201 or not isinstance(created := reply.document(), dict) or not created.get("id"):
            raise TrackerStopped(Unsure(why=self.exchange.unexpected(reply, "the new comment")))

    def reopen(self, reference: str) -> None:
        self._move(reference, ("new", "indeterminate"))

    def close(self, reference: str) -> None:
        self._move(reference, ("done",))

    def close_double(self, reference: str, *, kept: Shown) -> None:
        del kept  # the comment names it
        self._move(reference, ("done",))

    def _move(self, reference: str, categories: Sequence[str]) -> None:
        """By the first transition to a status of the first category that can be reached, but to none that means a refusal."""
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
        reply = self._call("POST", f"issue/{reference}/transitions", json={"transition": {"id": number}}, seen={400})
        if reply.status == 400:
            hint = "the transition requires a field: make the field optional, or let the workflow fill it"
            raise TrackerStopped(Refused(why=f"responded with status 400: {self.exchange.said(reply)}", hint=hint))
        if reply.status != 204:
            raise TrackerStopped(Unsure(why=self.exchange.unexpected(reply, "the transition's confirmation (204)")))

    def _body(self, draft: TicketDraft) -> tuple[dict[str, Any], tuple[str, ...]]:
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
        body: dict[str, Any] = {"jql": jql, "fields": list(_FIELDS), "properties": [PROPERTY], "maxResults": _PAGE}
        for _ in range(_PAGES):
            answer = self._request("POST", "search/jql", json=body)
            if isinstance(answer, Unsure):
                answer = Again(why=answer.why)  # a search changes nothing, though it is a POST
            reply = _succeeded(answer)
            yield from (self._shown(one, key) for one in self._list(reply, "issues"))
            page = self._document(reply, "search results")
            if not (token := page.get("nextPageToken")):
                if page.get("isLast") is False:
                    raise TrackerStopped(Again(why="the search has more results, but no token for the next page"))
                return
            body["nextPageToken"] = token

    def _shown(self, issue: dict[str, Any], key: str) -> Shown:
        try:
            return self._read(issue, key)
        except (KeyError, TypeError, ValueError, AttributeError) as odd:
            raise TrackerStopped(Again(why="the response contains a work item in an unexpected format")) from odd

    def _read(self, issue: dict[str, Any], key: str) -> Shown:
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
        return f"{self.settings.site.rstrip('/')}/browse/{key}"

    def _rendered(self, path: str, body: object, text: adf.Node, dropped: tuple[str, ...]) -> Rendered:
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
        return _succeeded(self._request(method, path, json=json, query=query, seen=seen or ()))

    def _request(
        self, method: str, path: str, *, json: object = None, query: dict[str, str] | None = None, seen: Collection[int] = ()
    ) -> Answered:
        """Make one request. Raises TrackerStopped if Jira rejected the login and answered as to an anonymous user."""
        answer = self.exchange.call(method, f"{self._api}/{path}", json=json, query=query, seen={*seen, *_ANONYMOUS_STATUSES})
        if not isinstance(answer, Reply):
            return answer
        if failed := _LOGIN_FAILED.search(answer.headers.get("x-seraph-loginreason", "")):
            why = f"Jira rejected the login of {self.settings.user} (X-Seraph-LoginReason: {failed[0]})"
            raise TrackerStopped(Refused(why=why, hint=_LOGIN_HINT))
        return answer if answer.status < 300 or answer.status in seen else self.exchange.judged(answer, method=method)

    def _document(self, reply: Reply, expected: str) -> dict[str, Any]:
        document = reply.document()
        if reply.status != 200 or not isinstance(document, dict):
            raise TrackerStopped(Again(why=self.exchange.unexpected(reply, expected)))
        return document

    def _list(self, reply: Reply, name: str) -> list[dict[str, Any]]:
        found = self._document(reply, f"a list of {name}").get(name)
        if not isinstance(found, list) or not all(isinstance(one, dict) for one in found):
            raise TrackerStopped(Again(why=self.exchange.unexpected(reply, f"a list of {name}")))
        return found


def open_jira(settings: Jira, context: SenderContext) -> Tickets:
    """The channel, ready to send. Raises CannotRun where the token or a certificate cannot be read."""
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
    if isinstance(answer, Reply):
        return answer
    if isinstance(answer, Refused):
        hint = next((hint for word, hint in _HINTS.items() if word in answer.why), "")
        raise TrackerStopped(structs.replace(answer, hint=hint, who="operator") if hint else answer)
    raise TrackerStopped(answer)


def _wrong_fields(reply: Reply) -> frozenset[str]:
    document = reply.document()
    errors = document.get("errors") if isinstance(document, dict) else None
    return frozenset(errors) if isinstance(errors, dict) else frozenset()


def _instant(text: object) -> int | None:
    try:
        return round(datetime.fromisoformat(str(text)).timestamp() * 1000) * 10**6 if text else None
    except ValueError:
        return None


def _folded(name: object) -> str:
    return str(name or "").strip().lower().replace("\N{RIGHT SINGLE QUOTATION MARK}", "'")


def _quoted(text: str) -> str:
    """As a text in JQL."""
    escaped = one_line(text).replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


def _label(text: str) -> str:
    """A label as Jira takes it: without blanks."""
    return clipped(re.sub(r"\s+", "-", one_line(text)), _LONGEST_LABEL)
