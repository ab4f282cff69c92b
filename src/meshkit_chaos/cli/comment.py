"""The ``comment`` command, which posts the result of ``bisect`` or ``compare`` on a ticket or a pull request.

It is a separate command so that the builds under test never see its access tokens.
"""

from __future__ import annotations

from pathlib import Path

import click

from meshkit_chaos.bisect.pull_request_comment import post_on_pull_request
from meshkit_chaos.bisect.result_json_types import BisectResult, parse_result_file
from meshkit_chaos.bisect.ticket_comment import describe_posts, post_on_tickets
from meshkit_chaos.cli.history_options import HISTORY
from meshkit_chaos.cli.notify_options import ROUTES_OPTION
from meshkit_chaos.cli.options import FORMAT, format_json
from meshkit_chaos.errors import UsageError
from meshkit_chaos.input_files import read_document
from meshkit_chaos.logs import logger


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
        posted = list(post_on_tickets(result, routes=routes, history=history, link=link))
        reason = f"{result.scenario} has no open ticket"
    elif head is None:
        raise UsageError(
            "cannot determine which pull request to comment on", hint="pass the pull request's head commit with --head"
        )
    else:
        posted = list(post_on_pull_request(result, head=head, author=author))
        reason = f"no open pull request has the head commit {head}"
    if form == "json":
        click.echo(format_json([{"did": did, "url": url} for did, url in posted]))
    else:
        logger.info(describe_posts(posted) or f"no comment was posted: {reason}")
    return 0
