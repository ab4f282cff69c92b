"""The ``notify preview`` command, which shows what ``notify send`` would send, where and why.

It sends nothing, stores nothing and reads no secrets.
"""

from __future__ import annotations

import contextlib
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from meshkit_chaos.cli.history_options import placed
from meshkit_chaos.cli.notify_options import DECISION, OVERRIDES_OPTION, ROUTES_OPTION
from meshkit_chaos.cli.options import FORMAT, json_text
from meshkit_chaos.errors import CannotRun, HistoryProblem, UsageError
from meshkit_chaos.gate.input_files import decision_in
from meshkit_chaos.history.current_project import this_project
from meshkit_chaos.history.project_history import open_history
from meshkit_chaos.history.project_registry import UnknownProject
from meshkit_chaos.json_codec import to_plain_data
from meshkit_chaos.logs import logger
from meshkit_chaos.notify.routes_file import RoutesFile, open_channel, read_routes
from meshkit_chaos.notify.triggers import by_decisions, by_results, known_invocation
from meshkit_chaos.text_formatting import format_count

if TYPE_CHECKING:
    from meshkit_chaos.history.repository import EvaluatedBundle, History
    from meshkit_chaos.notify.delivery_types import Delivery, NotifyAction
    from meshkit_chaos.notify.route_explanations import ExplainedEvent
    from meshkit_chaos.notify.sender_protocol import RequestPreview, Sender
    from meshkit_chaos.notify.settings import Routing
    from meshkit_chaos.scenario.metric_sources import SecretRef


@click.command("preview", epilog="Example: meshkit-chaos notify preview results --routes chaos-notify.yaml")
@click.argument("results", metavar="[RESULTS|INVOCATION]...", nargs=-1)
@DECISION
@OVERRIDES_OPTION
@ROUTES_OPTION
@placed
@click.option("--explain", is_flag=True, help="Also show whether each route matches each event, and if not, why.")
@FORMAT
def preview_command(
    results: tuple[str, ...],
    decisions: tuple[Path, ...],
    overrides: Path | None,
    routes: Path,
    history: str,
    artifacts: str | None,
    explain: bool,
    form: str,
) -> int:
    """Show what `notify send` would send with the same arguments: each message, its channel, the reason, and its size against
    the channel's limit.

    The preview uses the current history, if there is one. Nothing is sent or stored, and no secret is read.
    """
    if not results and not decisions:
        raise UsageError("there is nothing to notify about", hint="pass results directories, invocation ids or --decision")
    ways = read_routes(routes)
    later = by_decisions(ways.routing, [decision_in(file) for file in decisions], overrides)
    with _history(history, artifacts, ways) as opened:
        from meshkit_chaos.notify.result_ingestion import preview_notifications  # noqa: PLC0415  # start-up time

        folders = [_derived(Path(one)) for one in results if Path(one).is_dir()]
        known = [known_invocation(opened, one) for one in results if not Path(one).is_dir()]
        decided, threads = preview_notifications(opened, folders, known, by_results(ways.routing), later)
        answers = _explained(opened, folders, known, ways.routing) if explain else ()
    shown = _rendered(ways, decided.new, threads)
    if form == "json":
        messages = [_data(action, rendered, why) for action, rendered, why in shown]
        click.echo(json_text({"messages": messages, "explained": to_plain_data(answers)} if explain else messages))
    else:
        for action, rendered, why in shown:
            click.echo("\n".join(_lines(action, rendered, why)) + "\n")
        for answer in answers:
            click.echo("\n".join(_answer_lines(answer)))
    earlier = "; messages that were already queued or sent are not repeated (`notify status --all` lists them)"
    logger.info(f"{format_count(len(decided.new), 'message')} would be sent{'' if decided.new else earlier}")
    return 0


@contextlib.contextmanager
def _history(location: str, artifacts: str | None, ways: RoutesFile) -> Iterator[History]:
    """Open the history, or a temporary empty one if the history does not exist or does not know this project."""
    with contextlib.ExitStack() as stack:
        try:
            opened = stack.enter_context(
                open_history(location, artifacts=artifacts, project=this_project(ways.routing.project))
            )
        except HistoryProblem as problem:
            if not isinstance(problem, UnknownProject) and ("://" in location or Path(location).exists()):
                raise
            scratch = stack.enter_context(tempfile.TemporaryDirectory(prefix="meshkit-chaos-"))
            opened = stack.enter_context(open_history(f"{scratch}/history", make=True))
        yield opened


def _explained(
    opened: History, folders: Sequence[EvaluatedBundle], known: Sequence[str], routing: Routing
) -> tuple[ExplainedEvent, ...]:
    """Explain which routes match each event of the given results and of the given stored invocations."""
    from meshkit_chaos.notify.route_explanations import explain_routing  # noqa: PLC0415  # start-up time

    held = [whole for name in known if (whole := opened.invocation(name)) is not None]
    every = [*((one.invocation, one.scenarios) for one in folders), *held]
    return tuple(one for whole in every for one in explain_routing(*whole, history=opened, routing=routing))


def _answer_lines(answer: ExplainedEvent) -> list[str]:
    """Return the lines that show an event, and whether and why each route matches it."""
    from meshkit_chaos.report.text_escaping import escape_unprintable  # noqa: PLC0415  # start-up time

    note = f" (quiet: {answer.quiet})" if answer.quiet else " (no route matches)" if answer.is_unrouted else ""
    head = f"{answer.occasion}: {answer.what}{note}"
    routes = [f"  {'matches' if one.taken else 'no match'}  {one.route}: {one.why}" for one in answer.matches]
    return [escape_unprintable(line.replace("\n", " ")) for line in (head, *routes)]


def _derived(out: Path) -> EvaluatedBundle:
    """Derive the history entries of a results directory without storing them.

    Raises HistoryProblem if the directory contains no invocation.
    """
    from meshkit_chaos.history.evidence_bundles import collect_evidence  # noqa: PLC0415  # start-up time
    from meshkit_chaos.history.evidence_files import INVOCATION_LOG  # noqa: PLC0415  # start-up time
    from meshkit_chaos.history.repository import evaluate_evidence  # noqa: PLC0415  # start-up time

    evidence = collect_evidence(out)
    if INVOCATION_LOG not in evidence:
        raise HistoryProblem(f"{out} contains no {INVOCATION_LOG}", hint="pass the directory that you used as --out")
    return evaluate_evidence(evidence)


def _rendered(
    ways: RoutesFile, actions: Sequence[NotifyAction], threads: dict[tuple[str, str], tuple[Delivery, ...]]
) -> list[tuple[NotifyAction, RequestPreview | None, str]]:
    """Render each notification as its channel would send it.

    Each result holds the action, the rendered message, and an error text. The message is None if the channel cannot be opened.
    """
    found: list[tuple[NotifyAction, RequestPreview | None, str]] = []
    senders: dict[str, Sender] = {}
    unread = _unread(ways)
    try:
        for action in actions:
            try:
                if action.channel not in senders:
                    senders[action.channel] = open_channel(
                        unread, action.channel, elsewhere={"GITHUB_REPOSITORY": "OWNER/NAME"}
                    )
            except CannotRun as error:
                found.append((action, None, error.message))
                continue
            thread = threads.get((action.channel, action.thread), ())
            found.append((action, senders[action.channel].render(action, thread), ""))
    finally:
        for sender in senders.values():
            sender.close()
    return found


def _unread(ways: RoutesFile) -> RoutesFile:
    """Return a copy of the routes file in which every secret resolves to a placeholder."""
    from meshkit_chaos.measure.server_access import SourceSecrets  # noqa: PLC0415  # start-up time

    class Unread(SourceSecrets):
        """A secret source that returns a placeholder, because a preview shows no secrets and so needs none."""

        def read(self, reference: SecretRef, *, purpose: str) -> str:
            """Return a placeholder URL instead of reading the secret."""
            del reference, purpose
            return "https://placeholder-for-your-secret.invalid/"

    return RoutesFile(routing=ways.routing, secrets=Unread(folder=ways.folder), folder=ways.folder)


def _data(action: NotifyAction, rendered: RequestPreview | None, why: str) -> dict[str, Any]:
    """Return the JSON object for one previewed message. ``problem`` explains why it could not be rendered."""
    return {
        "key": action.key,
        "channel": action.channel,
        "thread": action.thread,
        "occasion": action.occasion,
        "reason": action.reason,
        "title": action.message.title,
        "rendered": None if rendered is None else to_plain_data(rendered),
        "problem": why,
    }


def _lines(action: NotifyAction, rendered: RequestPreview | None, why: str) -> list[str]:
    """Return the lines that preview one message: its channel, reason, size and body, or why it cannot be rendered."""
    from meshkit_chaos.report.text_escaping import escape_unprintable, one_line  # noqa: PLC0415  # start-up time

    head = [
        f"{action.channel}: {action.occasion}: {one_line(action.message.title)}",
        f"  why   {one_line(action.reason)}",
        f"  key   {action.key}",
    ]
    if rendered is None:
        return [escape_unprintable(line) for line in (*head, f"  cannot be shown: {one_line(why)}")]
    share = 100 * rendered.size // max(rendered.budget, 1)
    head += [
        f"  to    {rendered.method} {one_line(rendered.target)}",
        f"  size  {rendered.size} of {rendered.budget} {rendered.unit} ({share} %)",
    ]
    head += [f"  omitted to fit the size limit: {', '.join(rendered.dropped)}"] if rendered.dropped else []
    body = [f"  | {line}" for line in rendered.body.splitlines()]
    return [escape_unprintable(line) for line in (*head, *body)]
