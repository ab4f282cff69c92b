"""Posts a bisect result on its ticket, and a comparison on its pull request. Posting twice creates no duplicate.

The pull request is found by its head commit, which comes from the workflow's event. The result never determines where it is
posted, because untrusted code may have written it.

This module follows https://docs.github.com/rest/issues/comments and has not been run against the live service.
"""

import os
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct, structs

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.logs import add_redactor
from meshkit_chaos.bisect.compare_report import format_comparison_markdown
from meshkit_chaos.bisect.results import BisectResult, CompareResult
from meshkit_chaos.bisect.search_report import key_facts
from meshkit_chaos.environments.sampling.servers.requests import SourceSecrets
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.notify.channels.http import ChannelHttpClient, Reply, open_http_client
from meshkit_chaos.notify.channels.transport import ServerReach
from meshkit_chaos.notify.decisions.causes import short_hash
from meshkit_chaos.notify.decisions.threads import Thread, group_threads
from meshkit_chaos.notify.messages.content import Fact, Link, Message, Point, Section
from meshkit_chaos.notify.model import Delivery, NotifyAction
from meshkit_chaos.notify.outbox.table import load_deliveries
from meshkit_chaos.notify.routes.file import open_channel, read_routes
from meshkit_chaos.notify.tickets.lifecycle import TicketStep
from meshkit_chaos.notify.tickets.sender import TicketSender, Tracker, TrackerError
from meshkit_chaos.notify.tickets.text import build_comment, delivery_key, has_delivery_marker, ticket_key
from meshkit_chaos.scenario.environment.settings import SecretRef

MARKER: Final = "<!-- meshkit-chaos compare -->"
_PAGE_SIZE: Final = 15
"""The number of maximum-length comments that fit into the largest response that is read."""
_MAX_PAGES: Final = 200


class _Head(Struct):
    """The head commit of a pull request in the GitHub API."""

    sha: str


class _PullRequest(Struct):
    """The fields of a GitHub pull request that are needed to comment on it."""

    number: int
    head: _Head
    html_url: str


class _User(Struct):
    """The author of a comment in the GitHub API."""

    login: str


class _Comment(Struct):
    """A pull request comment in the GitHub API."""

    id: int
    user: _User | None
    body: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class PullRequestClient:
    """A GitHub API client that creates or updates the comment with a build comparison on pull requests.

    ``repository`` is the repository's API address. ``author`` is the login of the token. It is checked because anyone could
    copy the hidden marker that identifies the comment.
    """

    exchange: ChannelHttpClient
    repository: str
    author: str

    def post_comment(self, text: str, *, head: str) -> Iterator[tuple[str, str]]:
        """Create or update the comment on each pull request whose head is ``head``, and yield the action and the URL.

        Nothing is posted if the pull request has a newer head, because an old result must not replace a newer one.
        """
        body = {"body": f"{MARKER}\n{text}"}
        for pull in [pull for pull in self._list_all("pulls", list[_PullRequest]) if pull.head.sha == head]:
            comments = f"issues/{pull.number}/comments"
            existing = next(
                (comment for comment in self._list_all(comments, list[_Comment]) if self._is_own_comment(comment)), None
            )
            if existing is None:
                self._request_json("POST", comments, _Comment, body)
            else:
                self._request_json("PATCH", f"issues/comments/{existing.id}", _Comment, body)
            yield "commented" if existing is None else "renewed", pull.html_url

    def _is_own_comment(self, comment: _Comment) -> bool:
        """Return whether this tool wrote a pull request comment: it starts with the hidden marker and has our author."""
        return comment.body.startswith(MARKER) and comment.user is not None and comment.user.login == self.author

    def _list_all[T](self, path: str, kind: type[list[T]]) -> Iterator[T]:
        """Yield the items from every page of a GitHub list endpoint. Raise CannotRun if there are too many pages."""
        for page in range(1, _MAX_PAGES + 1):
            items = self._request_json("GET", f"{path}?per_page={_PAGE_SIZE}&page={page}", kind)
            yield from items
            if len(items) < _PAGE_SIZE:
                return
        raise CannotRun(
            f"{self.repository}/{path} lists more than {_PAGE_SIZE * _MAX_PAGES} entries, which is the most that is read"
        )

    def _request_json[T](self, method: str, path: str, kind: type[T], body: object = None) -> T:
        """Send a GitHub API request and decode the response as ``kind``. Raise CannotRun if it does not match."""
        try:
            return msgspec.convert(self._send_request(method, path, body).parse_json(), kind)
        except msgspec.ValidationError as error:
            message = f"{self.repository}/{path.partition('?')[0]} did not return a valid GitHub response: {error}"
            raise CannotRun(message, hint="check GITHUB_API_URL") from error

    def _send_request(self, method: str, path: str, body: object = None) -> Reply:
        """Send a request to a path in the repository's GitHub API. Raise CannotRun if it fails."""
        response = self.exchange.request(method, f"{self.repository}/{path}", json=body)
        if not isinstance(response, Reply):
            hint = "the token needs `pull-requests: write`; it is safe to retry"
            raise CannotRun(f"could not comment on the pull request: {response.why}", hint=hint)
        return response


def post_on_pull_request(result: CompareResult, *, head: str, author: str) -> Iterator[tuple[str, str]]:
    """Post a comparison on the GitHub pull request with the head commit ``head``, and yield each action and its URL.

    Raises CannotRun if GITHUB_API_URL or GITHUB_REPOSITORY is not set.
    """
    api, repository = os.environ.get("GITHUB_API_URL"), os.environ.get("GITHUB_REPOSITORY")
    if not api or not repository:
        hint = "set them as a GitHub workflow does, for example to https://api.github.com and OWNER/NAME"
        raise CannotRun("GITHUB_API_URL or GITHUB_REPOSITORY is missing or invalid", hint=hint)
    secrets = SourceSecrets(folder=Path())
    add_redactor(secrets.redact)
    token = secrets.read(SecretRef(env="GITHUB_TOKEN"), purpose="the token for the pull request")
    headers = {"Authorization": f"Bearer {token}", "Accept": "application/vnd.github+json"}
    exchange = open_http_client(ServerReach(), secrets=secrets, folder=Path(), clock=SystemClock(), headers=headers)
    pulls = PullRequestClient(exchange=exchange, repository=f"{api.rstrip('/')}/repos/{repository}", author=author)
    return pulls.post_comment(format_comparison_markdown(result), head=head)


# Posts the result of a bisect search as a comment on the open ticket for the failure.
#
# It never opens, reopens or closes a ticket. Posting is idempotent: the comment carries a key derived from the result, and is
# skipped if the ticket already has that key. It bypasses the outbox, where it would count as an update on the failure itself.


def find_failure_reports(result: BisectResult, deliveries: Sequence[Delivery], *, channel: str) -> list[NotifyAction]:
    """Return the first notification of each open thread in a channel that is about the bisected failure."""
    return [
        thread.now[0].action
        for thread in group_threads(deliveries, channel).values()
        if thread.open and _is_about_failure(thread, result)
    ]


def _is_about_failure(thread: Thread, result: BisectResult) -> bool:
    """Return whether a notification thread matches a search's scenario, environment class, branch and objective."""
    causes = thread.causes_by_scenario.get((result.scenario, result.environment_class), ())
    same_branch = not result.branch or thread.named_branch in ("", result.branch)
    return same_branch and any(cause.kind == "missed" and result.objective in ("", cause.objective) for cause in causes)


def comment_on_ticket(tracker: Tracker, report: NotifyAction, result: BisectResult, *, link: str) -> Iterator[tuple[str, str]]:
    """Post a bisect result on the failure's open ticket, at most once, and yield the action taken and the ticket's URL.

    ``report`` is the notification that first reported the failure. Nothing is yielded if the ticket has been closed. Raises
    TrackerError.
    """
    key = short_hash(report.key, result.scenario, result.outcome, result.suspects, result.steps)
    action = structs.replace(report, key=f"bisect:{key}", message=_build_message(result, cause=report.message.cause, link=link))
    ticket = min(
        (delivery for delivery in tracker.find_tickets(ticket_key(report)) if delivery.open),
        key=lambda delivery: delivery.order,
        default=None,
    )
    if ticket is None:
        return
    if any(has_delivery_marker(text, delivery_key(action)) for text in tracker.comments(ticket.reference, since=0)):
        yield "said already", ticket.url
    else:
        tracker.add_comment(
            ticket.reference, build_comment(action, TicketStep(do="comment", on=ticket, reason="a bisect search finished"))
        )
        yield "commented", ticket.url


def _build_message(result: BisectResult, *, cause: str, link: str) -> Message:
    notes = Section(heading="Notes", points=tuple(Point(text=note) for note in result.notes))
    return Message(
        title=result.sentence,
        lead=f"{result.sentence}.",
        tone="neutral",
        facts=tuple(Fact(label=label, value=value) for label, value in key_facts(result)),
        sections=(notes,) if result.notes else (),
        command=result.command,
        links=(Link(text="All runs of the search", url=link),) if link else (),
        cause=cause,
    )


def post_on_tickets(result: BisectResult, *, routes: Path, history: str, link: str) -> Iterator[tuple[str, str]]:
    """Post a bisect result on the matching ticket in each issue tracker, and yield each action taken and its URL.

    Raises CannotRun if a tracker fails.
    """
    routes_file = read_routes(routes)
    with open_history(history) as store, store.database.reading() as connection:
        sent = load_deliveries(connection)
    for channel in (configured.id for configured in routes_file.routing.channels if configured.keeps_tickets):
        for report in find_failure_reports(result, sent, channel=channel):
            with closing(open_channel(routes_file, channel)) as sender:
                assert isinstance(sender, TicketSender)
                try:
                    yield from comment_on_ticket(sender.tracker, report, result, link=link)
                except TrackerError as error:
                    raise CannotRun(f"could not post to {channel}: {error}", hint="it is safe to retry") from error


def describe_posts(posted: Iterable[tuple[str, str]]) -> str:
    """Return a line for each action and URL."""
    words = {"said already": "already posted", "renewed": "updated"}
    return "\n".join(f"{words.get(did, did)}: {url}" for did, url in posted)
