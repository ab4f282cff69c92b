"""The ``comment`` command, which posts the result of ``bisect`` or ``compare`` on a ticket or a pull request.

It is a separate command so that the builds under test never see its access tokens.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import click

from meshkit_chaos.bisect.build_comparison_text import format_comparison_markdown
from meshkit_chaos.bisect.pull_request_comment import PullRequestClient
from meshkit_chaos.bisect.result_json_types import BisectResult, CompareResult, parse_result_file
from meshkit_chaos.bisect.ticket_comment import comment_on_ticket, find_failure_reports
from meshkit_chaos.cli.history_options import HISTORY
from meshkit_chaos.cli.notify_options import ROUTES_OPTION
from meshkit_chaos.cli.options import FORMAT, format_json
from meshkit_chaos.clock import SystemClock
from meshkit_chaos.errors import CannotRun, UsageError
from meshkit_chaos.history.project_store_opener import open_history
from meshkit_chaos.input_files import read_document
from meshkit_chaos.logs import add_redactor, logger
from meshkit_chaos.metric_collection.metrics_server_auth import SourceSecrets
from meshkit_chaos.notify.channels.timeout_and_tls_settings import ServerReach
from meshkit_chaos.notify.http_client import open_http_client
from meshkit_chaos.notify.routes_file import open_channel, read_routes
from meshkit_chaos.notify.ticket_sender import TicketSender, TrackerError
from meshkit_chaos.scenario.metrics_server_settings import SecretRef


@click.command("comment", epilog="Example: meshkit-chaos comment chaos-bisect/bisect.json --routes chaos-notify.yaml")
@click.argument("file", metavar="RESULT", type=click.Path(path_type=Path))
@ROUTES_OPTION
@HISTORY
@click.option("--link", metavar="URL", default="", help="The URL of the bisect report, to link from a comment on a ticket.")
@click.option("--head", metavar="COMMIT", help="Comment on the pull request whose head commit has this full hash.")
@click.option(
    "--author",
    metavar="LOGIN",
    default="github-actions[bot]",
    show_default=True,
    help="The GitHub login that GITHUB_TOKEN belongs to.",
)
@FORMAT
def comment_command(file: Path, routes: Path, history: str, link: str, head: str | None, author: str, form: str) -> int:
    """Post the RESULT of `bisect` or `compare` as a comment. Running the command twice does not post a duplicate.

    A bisect.json is posted on the open ticket for its failure, in each issue tracker of the routes file. A compare.json is
    posted on a GitHub pull request, as one comment that later runs update. As in a GitHub workflow, GITHUB_TOKEN,
    GITHUB_REPOSITORY and GITHUB_API_URL identify the repository.

    Exits with code 2 if the comment could not be posted.
    """
    result = parse_result_file(read_document(file), path=str(file))
    if isinstance(result, BisectResult):
        posted = list(_comment_on_tickets(result, routes=routes, history=history, link=link))
        reason = f"{result.scenario} has no open ticket"
    elif head is None:
        raise UsageError(
            "cannot determine which pull request to comment on", hint="pass the pull request's head commit with --head"
        )
    else:
        posted = list(_comment_on_pull_request(result, head=head, author=author))
        reason = f"no open pull request has the head commit {head}"
    if form == "json":
        click.echo(format_json([{"did": did, "url": url} for did, url in posted]))
    else:
        words = {"said already": "already posted", "renewed": "updated"}
        logger.info("\n".join(f"{words.get(did, did)}: {url}" for did, url in posted) or f"no comment was posted: {reason}")
    return 0


def _comment_on_tickets(result: BisectResult, *, routes: Path, history: str, link: str) -> Iterator[tuple[str, str]]:
    """Post a bisect result on the matching ticket in each issue tracker, and yield each action taken and its URL.

    Raises CannotRun if a tracker fails.
    """
    from meshkit_chaos.notify.outbox import load_deliveries  # noqa: PLC0415  # SQLAlchemy is slow to import

    routes_file = read_routes(routes)
    with open_history(history) as store, store.database.reading() as connection:
        sent = load_deliveries(connection)
    for channel in (one.id for one in routes_file.routing.channels if one.keeps_tickets):
        for report in find_failure_reports(result, sent, channel=channel):
            with closing(open_channel(routes_file, channel)) as sender:
                assert isinstance(sender, TicketSender)
                try:
                    yield from comment_on_ticket(sender.tracker, report, result, link=link)
                except TrackerError as error:
                    raise CannotRun(f"could not post to {channel}: {error}", hint="it is safe to retry") from error


def _comment_on_pull_request(result: CompareResult, *, head: str, author: str) -> Iterator[tuple[str, str]]:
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
