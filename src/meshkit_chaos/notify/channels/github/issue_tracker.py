"""The issue tracker client for GitHub and GitHub Enterprise Server (https://docs.github.com/rest/issues).

An issue is created with its labels and assignees in one request. Issues are listed by label and never searched for, because the
search index lags behind. Repeated requests send the ETag, so they do not count against the hourly rate limit. The client
follows the documentation and GitHub's OpenAPI description, and has not been run against the live service.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, ClassVar, Final

import msgspec

from meshkit_chaos.base.clock import format_iso
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.escaping import one_line, truncate
from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.github.issue_markdown import MAX_CHARS, parse_handle, render_issue_text, utf16_length
from meshkit_chaos.notify.channels.http import ChannelHttpClient, Reply, host_of, json_bytes
from meshkit_chaos.notify.channels.protocol import RateLimit, RequestPreview, Sender
from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.model import MaybeDelivered, Rejected, RetryLater
from meshkit_chaos.notify.routes.settings import Owner
from meshkit_chaos.notify.tickets.lifecycle import TrackerTicket
from meshkit_chaos.notify.tickets.sender import CreatedTicket, TicketDraft, TicketSender, TrackerError
from meshkit_chaos.notify.tickets.text import TextBlock, TrackerOwner, has_ticket_marker, ticket_label
from meshkit_chaos.scenario.environment.settings import SecretRef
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


_TRUSTED_ASSOCIATIONS: Final = frozenset({"OWNER", "MEMBER", "COLLABORATOR"})
"""The author roles whose posts we trust. Anyone else can copy our marker into an issue of a public repository."""
_API_VERSION: Final = "2022-11-28"
_PER_MINUTE: Final = 40
_PER_HOUR: Final = 250
"""GitHub allows 80 content-creating requests a minute and 500 an hour. A delivery makes at most two of them."""
_MAX_LABEL_LENGTH: Final = 50
_MAX_LABELS: Final = 100
_PAGE_SIZE: Final = 15
"""The number of issues per page. This many issues of maximum length fit into the response size limit."""
_MAX_PAGES: Final = 7
_MAX_COMMENT_PAGES: Final = 20
_MAX_CACHED: Final = 200
_THROTTLED_TEXT: Final = "submitted too quickly"
"""The text in GitHub's 403 or 422 response to a client that creates content too fast."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GitHubTracker:
    """A ``Tracker`` for the issues of one GitHub repository. It caches responses by URL, with their ETag."""

    settings: GitHubIssues
    exchange: ChannelHttpClient
    _cache: dict[str, tuple[str, Any]] = field(default_factory=dict)

    @property
    def rates(self) -> tuple[RateLimit, ...]:
        """GitHub's rate limits for deliveries, per minute and per hour."""
        host = host_of(self.settings.api)
        return (
            RateLimit(bucket=f"github {host} a minute", count=_PER_MINUTE, per=Duration(60 * 10**9)),
            RateLimit(bucket=f"github {host} an hour", count=_PER_HOUR, per=Duration(3600 * 10**9)),
        )

    @property
    def lag(self) -> Duration:
        """The longest time until a new issue is listed."""
        return self.settings.lag

    @property
    def _issues_url(self) -> str:
        """The API URL of the repository's issues."""
        return f"{self.settings.api.rstrip('/')}/repos/{self.settings.repository}/issues"

    def resolve_owner(self, owner: Owner) -> TrackerOwner:
        """Return how to refer to an owner on GitHub. A user is assigned and mentioned, and a team is only mentioned."""
        name = parse_handle(owner.github)
        return TrackerOwner(name=owner.name, assignee="" if "/" in name else name, mention=name)

    def fetch(self, reference: str) -> TrackerTicket | None:
        """Fetch an issue by number. Return None if it was deleted or moved to another repository."""
        if not reference.isdecimal():
            return None
        issue = self._get_json(f"{self._issues_url}/{reference}", missing_statuses={404, 410, 301})
        return None if issue is None else _parse_issue(issue)

    def find_tickets(self, key: str) -> Sequence[TrackerTicket]:
        """Return the GitHub issues that were opened for the recurring failure with this key.

        Issues are found by the label derived from ``key``. If none has it, recent issues from trusted authors are checked for
        the marker line that we write into each issue's body.
        """
        labelled = list(self._list_issues({"labels": ticket_label(key), "direction": "asc"}, pages=_MAX_PAGES))
        if labelled:
            return [_parse_issue(one, key) for one in labelled]
        newest = ((one, _parse_issue(one, key)) for one in self._list_issues({"direction": "desc"}, pages=_MAX_PAGES))
        return [ticket for one, ticket in newest if ticket.marked and self._is_trusted(one)]

    def comments(self, reference: str, *, since: int) -> Iterator[str]:
        """Yield the text of an issue's comments from trusted authors, starting at ``since`` (wall-clock ns)."""
        query = {"since": f"{format_iso(max(since, 0))[:19]}Z"}
        for comment in self._paginate(f"{self._issues_url}/{reference}/comments", query, pages=_MAX_COMMENT_PAGES):
            if self._is_trusted(comment):
                yield str(comment.get("body") or "")

    def _is_trusted(self, post: dict[str, Any]) -> bool:
        """Return whether an issue or comment is from a repository member or collaborator, an app, or our own account."""
        user = post.get("user")
        if not isinstance(user, dict):
            return False
        return (
            post.get("author_association") in _TRUSTED_ASSOCIATIONS
            or user.get("type") == "Bot"
            or user.get("login") == self._fetch_own_login()
        )

    def _fetch_own_login(self) -> object:
        """Return the login of the token's account, or "" for an app's token, which has no account."""
        user = self._get_json(f"{self.settings.api.rstrip('/')}/user", missing_statuses={403, 404})
        if user is None:
            return ""
        if not isinstance(user, dict) or not isinstance(user.get("login"), str):
            raise TrackerError(RetryLater(why="the response does not name the token's account"))
        return user["login"]

    def preview_ticket(self, draft: TicketDraft) -> RequestPreview:
        """Return a preview of the request that would create the issue."""
        body, dropped = self._build_issue_body(draft)
        return _build_preview("POST", self._issues_url, body, dropped)

    def open(self, draft: TicketDraft) -> CreatedTicket:
        """Create an issue. If GitHub rejects the assignee, nothing is created, and the request is repeated without one."""
        body, _ = self._build_issue_body(draft)
        reply = self._send_change("POST", self._issues_url, body, allowed={422})
        note = ""
        if reply.status == 422 and "assignees" in body and b"assignees" in reply.body:
            note = f"{draft.assignee} cannot be assigned in {self.settings.repository}"
            del body["assignees"]
            reply = self._send_change("POST", self._issues_url, body)
        elif reply.status == 422:
            raise TrackerError(self._interpret_422(reply))
        match reply.parse_json():
            case {"number": int(number), "html_url": str(url), "labels": list(labels)} if reply.status == 201:
                if ticket_label(draft.key) not in {_label_name(label) for label in labels}:
                    note = (
                        "GitHub ignored the labels, because the token may not set them; you cannot filter these issues by label"
                    )
                return CreatedTicket(reference=str(number), url=url, note=note)
            case _:
                raise TrackerError(MaybeDelivered(why=self.exchange.describe_unexpected(reply, "the new issue")))

    def preview_comment(self, reference: str, blocks: Sequence[TextBlock]) -> RequestPreview:
        """Return a preview of the request that would add a comment to an issue."""
        text, dropped = render_issue_text(blocks)
        return _build_preview("POST", f"{self._issues_url}/{reference}/comments", {"body": text}, dropped)

    def add_comment(self, reference: str, blocks: Sequence[TextBlock]) -> None:
        """Add a comment to an issue."""
        reply = self._send_change("POST", f"{self._issues_url}/{reference}/comments", {"body": render_issue_text(blocks)[0]})
        if reply.status != 201 or not isinstance(created := reply.parse_json(), dict) or not isinstance(created.get("id"), int):
            raise TrackerError(MaybeDelivered(why=self.exchange.describe_unexpected(reply, "the new comment")))

    def reopen(self, reference: str) -> None:
        """Reopen the issue with this number."""
        self._set_state(reference, {"state": "open", "state_reason": "reopened"})

    def close(self, reference: str) -> None:
        """Close the issue with this number as completed."""
        self._set_state(reference, {"state": "closed", "state_reason": "completed"})

    def close_duplicate(self, reference: str, *, kept: TrackerTicket) -> None:
        """Close an issue as a duplicate of ``kept``.

        An older GitHub Enterprise Server does not know the reason "duplicate", so there the issue is closed without a reason.
        """
        del kept  # the closing comment already links to the kept issue
        reply = self._send_change(
            "PATCH", self._issue_url(reference), {"state": "closed", "state_reason": "duplicate"}, allowed={422}
        )
        if reply.status == 422:
            self._set_state(reference, {"state": "closed"})
        else:
            self._require_state(reply, "closed")

    def _set_state(self, reference: str, body: dict[str, str]) -> None:
        """Open or close an issue, and check that the response confirms the new state."""
        self._require_state(self._send_change("PATCH", self._issue_url(reference), body), body["state"])

    def _require_state(self, reply: Reply, state: str) -> None:
        """Raise TrackerError unless the response shows the issue in this state."""
        issue = reply.parse_json()
        if reply.status != 200 or not isinstance(issue, dict) or issue.get("state") != state:
            raise TrackerError(MaybeDelivered(why=self.exchange.describe_unexpected(reply, f"the issue in the state {state}")))

    def _issue_url(self, reference: str) -> str:
        """Return the API URL of the issue with this number."""
        return f"{self._issues_url}/{reference}"

    def _build_issue_body(self, draft: TicketDraft) -> tuple[dict[str, Any], tuple[str, ...]]:
        """Return the JSON body of the request that creates an issue, and the text parts that were omitted to fit."""
        text, dropped = render_issue_text(draft.blocks)
        wanted = (ticket_label(draft.key), *self.settings.labels, *draft.labels)
        labels = list(dict.fromkeys(found for label in wanted if (found := _sanitise_label(label))))[:_MAX_LABELS]
        body: dict[str, Any] = {"title": draft.title, "body": text, "labels": labels}
        return {**body, "assignees": [draft.assignee]} if draft.assignee else body, dropped

    def _list_issues(self, query: Mapping[str, str], *, pages: int) -> Iterator[dict[str, Any]]:
        """Yield open and closed issues by creation time, without the pull requests that GitHub also lists."""
        for issue in self._paginate(self._issues_url, {"state": "all", "sort": "created", **query}, pages=pages):
            if "pull_request" not in issue:
                yield issue

    def _paginate(self, url: str, query: Mapping[str, str], *, pages: int) -> Iterator[dict[str, Any]]:
        """Yield the items of a paginated list, reading at most ``pages`` pages."""
        for page in range(1, pages + 1):
            items = self._get_json(url, query={**query, "per_page": str(_PAGE_SIZE), "page": str(page)})
            if not isinstance(items, list) or not all(isinstance(one, dict) for one in items):
                raise TrackerError(RetryLater(why="the response is not a list"))
            yield from items
            if len(items) < _PAGE_SIZE:
                return

    def _get_json(
        self, url: str, *, query: Mapping[str, str] | None = None, missing_statuses: frozenset[int] | set[int] = frozenset()
    ) -> Any:
        """GET a JSON document from GitHub, using the ETag cache. Return None if the status is in ``missing_statuses``."""
        cache_key = f"{url}?{sorted((query or {}).items())}"
        etag, cached = self._cache.get(cache_key, ("", None))
        headers = {"If-None-Match": etag} if etag else {}
        response = self.exchange.request(
            "GET", url, query=query, headers=headers, allowed={*missing_statuses, *({304} if etag else ())}
        )
        if not isinstance(response, Reply):
            raise TrackerError(_add_hint(response))
        if response.status == 304:
            return cached
        if response.status in missing_statuses:
            return None
        document = response.parse_json()
        if response.status != 200 or document is None:
            raise TrackerError(RetryLater(why=self.exchange.describe_unexpected(response, "the requested JSON document")))
        if (etag := response.headers.get("etag", "")) and len(self._cache) < _MAX_CACHED:
            self._cache[cache_key] = (etag, document)
        return document

    def _send_change(self, method: str, url: str, body: object, *, allowed: set[int] | frozenset[int] = frozenset()) -> Reply:
        """Send a request that changes data. Raises TrackerError if it fails, or on a 422 that is not ``allowed``."""
        response = self.exchange.request(method, url, json=body, allowed={422})
        if not isinstance(response, Reply):
            raise TrackerError(_add_hint(response))
        if response.status == 422 and 422 not in allowed:
            raise TrackerError(self._interpret_422(response))
        return response

    def _interpret_422(self, reply: Reply) -> RetryLater | MaybeDelivered | Rejected:
        """Convert a 422 response to a failure outcome that includes GitHub's message and validation errors."""
        document = reply.parse_json()
        errors = document.get("errors", "") if isinstance(document, dict) else ""
        why = f"responded with status 422: {self.exchange.error_text(reply)} {self.exchange.sanitise(str(errors))}".rstrip()
        return _add_hint(
            Rejected(
                why=why,
                who="us",
                hint="GitHub rejected the request as invalid; please report this as a bug, with the message above",
            )
        )


def open_github(settings: GitHubIssues, context: SenderContext) -> TicketSender:
    """Create the sender for a GitHub channel.

    Raises CannotRun if the token, a certificate or the repository is missing.
    """
    settings = _resolve_repository(settings, context.variables)
    token = context.secrets.read(settings.token, purpose=f"the token of {settings.id}")
    headers = {
        "Authorization": f"Bearer {token}",
        "Accept": "application/vnd.github+json",
        "X-GitHub-Api-Version": _API_VERSION,
    }
    tracker = GitHubTracker(settings=settings, exchange=context.create_http_client(settings.reach, headers))
    return TicketSender(tracker=tracker, rules=context.rules, owners=context.owners)


def _resolve_repository(settings: GitHubIssues, variables: Mapping[str, str]) -> GitHubIssues:
    """Fill in a missing repository or API URL from the environment variables of the GitHub workflow."""
    repository = settings.repository or variables.get("GITHUB_REPOSITORY", "")
    if "/" not in repository:
        raise CannotRun(
            f"{settings.id}: no repository is configured, and GITHUB_REPOSITORY is not set to one",
            hint="add `repository: OWNER/NAME` to the routes file, or set GITHUB_REPOSITORY as a GitHub workflow does",
        )
    api = settings.api or variables.get("GITHUB_API_URL") or API
    return msgspec.structs.replace(settings, repository=repository, api=api)


def _parse_issue(issue: dict[str, Any], key: str = "") -> TrackerTicket:
    """Convert a GitHub issue's JSON to a ticket, and note whether it belongs to the recurring failure ``key``.

    Raises TrackerError, which requests a retry, if the format is unexpected.
    """
    try:
        return _read_issue_fields(issue, key)
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        raise TrackerError(RetryLater(why="the response contains an issue in an unexpected format")) from error


def _read_issue_fields(issue: dict[str, Any], key: str) -> TrackerTicket:
    """Convert a GitHub issue's JSON to a ticket, and note whether its body marks it as our issue for the failure ``key``."""
    number, state, body = issue["number"], issue["state"], issue.get("body") or ""
    if not isinstance(number, int) or state not in {"open", "closed"} or not isinstance(body, str):
        raise ValueError("an issue must have a number, a state and a body")
    closed_at, reason = issue.get("closed_at"), issue.get("state_reason")
    return TrackerTicket(
        reference=str(number),
        order=number,
        open=state == "open",
        url=str(issue.get("html_url") or ""),
        closed_at=round(datetime.fromisoformat(closed_at).timestamp()) * 10**9 if closed_at else None,
        refused=state == "closed" and reason == "not_planned",
        duplicate=state == "closed" and reason == "duplicate",
        marked=has_ticket_marker(body, key) if key else True,
        description=body,
        author=str((issue.get("user") or {}).get("login") or ""),
    )


def _add_hint(outcome: RetryLater | MaybeDelivered | Rejected) -> RetryLater | MaybeDelivered | Rejected:
    """Add a hint to a well-known GitHub rejection, and turn a throttling rejection into a retry."""
    if not isinstance(outcome, Rejected):
        return outcome
    if _THROTTLED_TEXT in outcome.why:
        return RetryLater(why=outcome.why, after=Duration(60 * 10**9), everybody=True)
    for word, hint in _HINTS.items():
        if word in outcome.why.lower():
            return msgspec.structs.replace(outcome, hint=hint)
    return outcome


_ENABLE_ISSUES_HINT: Final = "enable issues in the repository's settings, or choose another repository in the routes file"
_HINTS: Final = {
    "archived": "the repository is archived and read-only: choose another one in the routes file",
    "issues are disabled": _ENABLE_ISSUES_HINT,
    "issues has been disabled": _ENABLE_ISSUES_HINT,
    "not accessible by": "give the token the permission `issues: write`",
    "status 404": "the repository does not exist under this name, or the token has no access to it",
    "status 301": "the repository was renamed or moved: put its new name in the routes file",
}


def _sanitise_label(text: str) -> str:
    """Shorten a label to GitHub's limit, and remove commas, which would split it in a list query."""
    return truncate(one_line(text).replace(",", " "), _MAX_LABEL_LENGTH)


def _label_name(label: object) -> str:
    """Return the name of a label, which GitHub gives as an object or as a string."""
    return str(label.get("name")) if isinstance(label, dict) else str(label)


def _build_preview(method: str, target: str, body: dict[str, Any], dropped: tuple[str, ...]) -> RequestPreview:
    """Build the preview of a GitHub request, with the size of its text."""
    text = json_bytes(body).decode()
    size = utf16_length(str(body["body"]))
    return RequestPreview(
        method=method, target=target, body=text, size=size, budget=MAX_CHARS, unit="characters", dropped=dropped
    )
