"""The issue tracker client for GitHub and GitHub Enterprise Server (https://docs.github.com/rest/issues).

An issue is created with its labels and assignees in one request. Issues are listed by label and never searched for, because the
search index lags behind. Repeated requests send the ETag, so they do not count against the hourly rate limit. The client
follows the documentation and GitHub's OpenAPI description, and has not been run against the live service.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, ClassVar, Final

import msgspec

from meshkit_chaos.clock import iso
from meshkit_chaos.deliver.action import Again, Refused, Unsure
from meshkit_chaos.deliver.channels.channel import Channel
from meshkit_chaos.deliver.channels.github.markdown import BUDGET, handle, issue_text, units
from meshkit_chaos.deliver.channels.sender_context import SenderContext
from meshkit_chaos.deliver.exchange import HttpExchange, Reply, host_of, json_bytes
from meshkit_chaos.deliver.owner import Owner
from meshkit_chaos.deliver.sending import Rate, Rendered, Sender
from meshkit_chaos.deliver.ticket_life import Shown
from meshkit_chaos.deliver.ticket_text import Owned, TextBlock, marks_ticket, ticket_label
from meshkit_chaos.deliver.tracking import Opened, TicketDraft, Tickets, TrackerStopped
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.report.escape import clipped, one_line
from meshkit_chaos.scenario.metric_sources import SecretRef
from meshkit_chaos.slo import Duration

API: Final = "https://api.github.com"

LABELS: Final = ("chaos",)
LAG: Final = "1m"


class GitHubIssues(Channel, frozen=True, kw_only=True):
    """The settings of a channel that opens issues in a GitHub ``repository`` (owner/name).

    ``lag``: the longest time until a new issue is listed. If ``repository`` and ``api`` are empty, they come from the current
    workflow's ``$GITHUB_REPOSITORY`` and ``$GITHUB_API_URL``.
    """

    keeps_tickets: ClassVar[bool] = True

    token: SecretRef
    repository: str = ""
    api: str = ""
    labels: tuple[str, ...] = LABELS
    lag: Duration = Duration.parse(LAG)

    def open(self, context: SenderContext) -> Sender:
        """Create the sender for this GitHub repository."""
        return open_github(self, context)


_TRUSTED: Final = frozenset({"OWNER", "MEMBER", "COLLABORATOR"})
"""The authors whose markers count. Anyone else can write any line into an issue of a public repository."""
_VERSION: Final = "2022-11-28"
_PER_MINUTE: Final = 40
_PER_HOUR: Final = 250
"""GitHub allows 80 content-creating requests a minute and 500 an hour. A delivery makes at most two of them."""
_LONGEST_LABEL: Final = 50
_MOST_LABELS: Final = 100
_PAGE: Final = 15
"""The number of issues per page. This many issues of maximum length fit into the response size limit."""
_PAGES: Final = 7
_COMMENT_PAGES: Final = 20
_MOST_SEEN: Final = 200
_TOO_QUICK: Final = "submitted too quickly"
"""The text in GitHub's 403 or 422 response to a client that creates content too fast."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GitHub:
    """A ``Tracker`` for the issues of one GitHub repository. It caches responses by URL, with their ETag."""

    settings: GitHubIssues
    exchange: HttpExchange
    _seen: dict[str, tuple[str, Any]] = field(default_factory=dict)

    @property
    def rates(self) -> tuple[Rate, ...]:
        """GitHub's rate limits for deliveries, per minute and per hour."""
        host = host_of(self.settings.api)
        return (
            Rate(bucket=f"github {host} a minute", count=_PER_MINUTE, per=Duration(60 * 10**9)),
            Rate(bucket=f"github {host} an hour", count=_PER_HOUR, per=Duration(3600 * 10**9)),
        )

    @property
    def lag(self) -> Duration:
        """The longest time until a new issue is listed."""
        return self.settings.lag

    @property
    def _issues(self) -> str:
        """The API URL of the repository's issues."""
        return f"{self.settings.api.rstrip('/')}/repos/{self.settings.repository}/issues"

    def owned(self, owner: Owner) -> Owned:
        """Return how to refer to an owner on GitHub. A user is assigned and mentioned, and a team is only mentioned."""
        name = handle(owner.github)
        return Owned(name=owner.name, assignee="" if "/" in name else name, mention=name)

    def fetch(self, reference: str) -> Shown | None:
        """Fetch an issue by number. Return None if it was deleted or moved to another repository."""
        if not reference.isdecimal():
            return None
        found = self._get(f"{self._issues}/{reference}", gone={404, 410, 301})
        return None if found is None else _shown(found)

    def marked(self, key: str) -> Sequence[Shown]:
        """Return the issues with this ticket key's label or, if there are none, recent trusted issues with its marker."""
        labelled = list(self._listed({"labels": ticket_label(key), "direction": "asc"}, pages=_PAGES))
        if labelled:
            return [_shown(one, key) for one in labelled]
        newest = ((one, _shown(one, key)) for one in self._listed({"direction": "desc"}, pages=_PAGES))
        return [shown for one, shown in newest if shown.marked and self._is_trusted(one)]

    def comments(self, reference: str, *, since: int) -> Iterator[str]:
        """Yield the text of an issue's comments from trusted authors, starting at ``since`` (wall-clock ns)."""
        query = {"since": f"{iso(max(since, 0))[:19]}Z"}
        for one in self._pages(f"{self._issues}/{reference}/comments", query, pages=_COMMENT_PAGES):
            if self._is_trusted(one):
                yield str(one.get("body") or "")

    def _is_trusted(self, one: dict[str, Any]) -> bool:
        """Return whether an issue or comment is from a repository member or collaborator, an app, or our own account."""
        user = one.get("user")
        if not isinstance(user, dict):
            return False
        return one.get("author_association") in _TRUSTED or user.get("type") == "Bot" or user.get("login") == self._myself()

    def _myself(self) -> object:
        """Return the login of the token's account, or "" for an app's token, which has no account."""
        user = self._get(f"{self.settings.api.rstrip('/')}/user", gone={403, 404})
        if user is None:
            return ""
        if not isinstance(user, dict) or not isinstance(user.get("login"), str):
            raise TrackerStopped(Again(why="the response does not name the token's account"))
        return user["login"]

    def drafted(self, draft: TicketDraft) -> Rendered:
        """Return a preview of the request that would create the issue."""
        body, dropped = self._body(draft)
        return _rendered("POST", self._issues, body, dropped)

    def open(self, draft: TicketDraft) -> Opened:
        """Create an issue. If GitHub rejects the assignee, nothing is created, and the request is repeated without one."""
        body, _ = self._body(draft)
        reply = self._change("POST", self._issues, body, seen={422})
        note = ""
        if reply.status == 422 and "assignees" in body and b"assignees" in reply.body:
            note = f"{draft.assignee} cannot be assigned in {self.settings.repository}"
            del body["assignees"]
            reply = self._change("POST", self._issues, body)
        elif reply.status == 422:
            raise TrackerStopped(self._invalid(reply))
        match reply.document():
            case {"number": int(number), "html_url": str(url), "labels": list(labels)} if reply.status == 201:
                if ticket_label(draft.key) not in {_name(label) for label in labels}:
                    note = (
                        "GitHub ignored the labels, because the token may not set them; you cannot filter these issues by label"
                    )
                return Opened(reference=str(number), url=url, note=note)
            case _:
                raise TrackerStopped(Unsure(why=self.exchange.unexpected(reply, "the new issue")))

    def said(self, reference: str, blocks: Sequence[TextBlock]) -> Rendered:
        """Return a preview of the request that would add a comment to an issue."""
        text, dropped = issue_text(blocks)
        return _rendered("POST", f"{self._issues}/{reference}/comments", {"body": text}, dropped)

    def say(self, reference: str, blocks: Sequence[TextBlock]) -> None:
        """Add a comment to an issue."""
        reply = self._change("POST", f"{self._issues}/{reference}/comments", {"body": issue_text(blocks)[0]})
        if reply.status != 201 or not isinstance(created := reply.document(), dict) or not isinstance(created.get("id"), int):
            raise TrackerStopped(Unsure(why=self.exchange.unexpected(reply, "the new comment")))

    def reopen(self, reference: str) -> None:
        """Reopen the issue with this number."""
        self._state(reference, {"state": "open", "state_reason": "reopened"})

    def close(self, reference: str) -> None:
        """Close the issue with this number as completed."""
        self._state(reference, {"state": "closed", "state_reason": "completed"})

    def close_double(self, reference: str, *, kept: Shown) -> None:
        """Close an issue as a duplicate, or without a reason on an older Enterprise Server that lacks this reason."""
        del kept  # the comment already names it
        reply = self._change("PATCH", self._at(reference), {"state": "closed", "state_reason": "duplicate"}, seen={422})
        if reply.status == 422:
            self._state(reference, {"state": "closed"})
        else:
            self._require_state(reply, "closed")

    def _state(self, reference: str, body: dict[str, str]) -> None:
        """Open or close an issue, and check that the response confirms the new state."""
        self._require_state(self._change("PATCH", self._at(reference), body), body["state"])

    def _require_state(self, reply: Reply, state: str) -> None:
        """Raise TrackerError unless the response shows the issue in this state."""
        issue = reply.document()
        if reply.status != 200 or not isinstance(issue, dict) or issue.get("state") != state:
            raise TrackerStopped(Unsure(why=self.exchange.unexpected(reply, f"the issue in the state {state}")))

    def _at(self, reference: str) -> str:
        """Return the API URL of the issue with this number."""
        return f"{self._issues}/{reference}"

    def _body(self, draft: TicketDraft) -> tuple[dict[str, Any], tuple[str, ...]]:
        """Return the JSON body of the request that creates an issue, and the text parts that were omitted to fit."""
        text, dropped = issue_text(draft.blocks)
        own = (ticket_label(draft.key), *self.settings.labels, *draft.labels)
        labels = list(dict.fromkeys(found for label in own if (found := _label(label))))[:_MOST_LABELS]
        body: dict[str, Any] = {"title": draft.title, "body": text, "labels": labels}
        return {**body, "assignees": [draft.assignee]} if draft.assignee else body, dropped

    def _listed(self, query: Mapping[str, str], *, pages: int) -> Iterator[dict[str, Any]]:
        """Yield open and closed issues by creation time, without the pull requests that GitHub also lists."""
        for one in self._pages(self._issues, {"state": "all", "sort": "created", **query}, pages=pages):
            if "pull_request" not in one:
                yield one

    def _pages(self, url: str, query: Mapping[str, str], *, pages: int) -> Iterator[dict[str, Any]]:
        """Yield the items of a paginated list, reading at most ``pages`` pages."""
        for page in range(1, pages + 1):
            found = self._get(url, query={**query, "per_page": str(_PAGE), "page": str(page)})
            if not isinstance(found, list) or not all(isinstance(one, dict) for one in found):
                raise TrackerStopped(Again(why="the response is not a list"))
            yield from found
            if len(found) < _PAGE:
                return

    def _get(self, url: str, *, query: Mapping[str, str] | None = None, gone: frozenset[int] | set[int] = frozenset()) -> Any:
        """GET a JSON document, using the ETag cache. Return None if the response status is in ``gone``."""
        name = f"{url}?{sorted((query or {}).items())}"
        etag, known = self._seen.get(name, ("", None))
        asked = {"If-None-Match": etag} if etag else {}
        answer = self.exchange.call("GET", url, query=query, headers=asked, seen={*gone, *({304} if etag else ())})
        if not isinstance(answer, Reply):
            raise TrackerStopped(_explained(answer))
        if answer.status == 304:
            return known
        if answer.status in gone:
            return None
        document = answer.document()
        if answer.status != 200 or document is None:
            raise TrackerStopped(Again(why=self.exchange.unexpected(answer, "the requested JSON document")))
        if (etag := answer.headers.get("etag", "")) and len(self._seen) < _MOST_SEEN:
            self._seen[name] = (etag, document)
        return document

    def _change(self, method: str, url: str, body: object, *, seen: set[int] | frozenset[int] = frozenset()) -> Reply:
        """Send a request that changes data. Raises TrackerError if it fails, or on a 422 that is not ``allowed``."""
        answer = self.exchange.call(method, url, json=body, seen={422})
        if not isinstance(answer, Reply):
            raise TrackerStopped(_explained(answer))
        if answer.status == 422 and 422 not in seen:
            raise TrackerStopped(self._invalid(answer))
        return answer

    def _invalid(self, reply: Reply) -> Again | Unsure | Refused:
        """Convert a 422 response to a failure outcome that includes GitHub's message and validation errors."""
        told = reply.document()
        errors = told.get("errors", "") if isinstance(told, dict) else ""
        why = f"responded with status 422: {self.exchange.said(reply)} {self.exchange.quoted(str(errors))}".rstrip()
        return _explained(
            Refused(
                why=why,
                who="us",
                hint="GitHub rejected the request as invalid; please report this as a bug, with the message above",
            )
        )


def open_github(settings: GitHubIssues, context: SenderContext) -> Tickets:
    """Create the sender for a GitHub channel.

    Raises CannotRun if the token, a certificate or the repository is missing.
    """
    settings = _located(settings, context.variables)
    token = context.secrets.read(settings.token, what=f"the token of {settings.id}")
    headers = {
        "Authorization": f"Bearer {token}",
        "Accept": "application/vnd.github+json",
        "X-GitHub-Api-Version": _VERSION,
    }
    tracker = GitHub(settings=settings, exchange=context.exchange(settings.reach, headers))
    return Tickets(tracker=tracker, rules=context.rules, owners=context.owners)


def _located(settings: GitHubIssues, variables: Mapping[str, str]) -> GitHubIssues:
    """Fill in a missing repository or API URL from the environment variables of the GitHub workflow."""
    repository = settings.repository or variables.get("GITHUB_REPOSITORY", "")
    if "/" not in repository:
        raise CannotRun(
            f"{settings.id}: no repository is configured, and GITHUB_REPOSITORY is not set to one",
            hint="add `repository: OWNER/NAME` to the routes file, or set GITHUB_REPOSITORY as a GitHub workflow does",
        )
    api = settings.api or variables.get("GITHUB_API_URL") or API
    return msgspec.structs.replace(settings, repository=repository, api=api)


def _shown(issue: dict[str, Any], key: str = "") -> Shown:
    """Convert an issue's JSON to a ticket. Raises TrackerError, with a retry, if its format is unexpected."""
    try:
        return _read(issue, key)
    except (KeyError, TypeError, ValueError, AttributeError) as odd:
        raise TrackerStopped(Again(why="the response contains an issue in an unexpected format")) from odd


def _read(issue: dict[str, Any], key: str) -> Shown:
    """Convert an issue's JSON to a ticket, and check its body for the marker of the ticket ``key``."""
    number, state, body = issue["number"], issue["state"], issue.get("body") or ""
    if not isinstance(number, int) or state not in {"open", "closed"} or not isinstance(body, str):
        raise ValueError("an issue must have a number, a state and a body")
    closed_at, reason = issue.get("closed_at"), issue.get("state_reason")
    return Shown(
        reference=str(number),
        order=number,
        open=state == "open",
        url=str(issue.get("html_url") or ""),
        closed_at=round(datetime.fromisoformat(closed_at).timestamp()) * 10**9 if closed_at else None,
        refused=state == "closed" and reason == "not_planned",
        duplicate=state == "closed" and reason == "duplicate",
        marked=marks_ticket(body, key) if key else True,
        said=body,
        author=str((issue.get("user") or {}).get("login") or ""),
    )


def _explained(answer: Again | Unsure | Refused) -> Again | Unsure | Refused:
    """Add a hint to a well-known GitHub rejection, and turn a throttling rejection into a retry."""
    if not isinstance(answer, Refused):
        return answer
    if _TOO_QUICK in answer.why:
        return Again(why=answer.why, after=Duration(60 * 10**9), everybody=True)
    for word, hint in _HINTS.items():
        if word in answer.why.lower():
            return msgspec.structs.replace(answer, hint=hint)
    return answer


_SWITCH_ON: Final = "enable issues in the repository's settings, or choose another repository in the routes file"
_HINTS: Final = {
    "archived": "the repository is archived and read-only: choose another one in the routes file",
    "issues are disabled": _SWITCH_ON,
    "issues has been disabled": _SWITCH_ON,
    "not accessible by": "give the token the permission `issues: write`",
    "status 404": "the repository does not exist under this name, or the token has no access to it",
    "status 301": "the repository was renamed or moved: put its new name in the routes file",
}


def _label(text: str) -> str:
    """Shorten a label to GitHub's limit, and remove commas, which would split it in a list query."""
    return clipped(one_line(text).replace(",", " "), _LONGEST_LABEL)


def _name(label: object) -> str:
    """Return the name of a label, which GitHub gives as an object or as a string."""
    return str(label.get("name")) if isinstance(label, dict) else str(label)


def _rendered(method: str, target: str, body: dict[str, Any], dropped: tuple[str, ...]) -> Rendered:
    """Build the preview of a GitHub request, with the size of its text."""
    text = json_bytes(body).decode()
    size = units(str(body["body"]))
    return Rendered(method=method, target=target, body=text, size=size, budget=BUDGET, unit="characters", dropped=dropped)
