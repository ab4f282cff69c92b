"""The ``notify preview`` command, which shows what ``notify send`` would send, where and why.

It sends nothing, stores nothing and reads no secrets.
"""

import contextlib
import tempfile
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import click

from meshkit_chaos.base.errors import CannotRun, HistoryProblem, UsageError
from meshkit_chaos.base.escaping import escape_unprintable, one_line
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.logs import logger
from meshkit_chaos.cli.history.options import add_history_options
from meshkit_chaos.cli.notify.options import DECISION, OVERRIDES_OPTION, ROUTES_OPTION
from meshkit_chaos.cli.options import FORMAT, format_json
from meshkit_chaos.environments.sampling.servers.requests import SourceSecrets
from meshkit_chaos.gate.evidence.commits import build_ancestry_check
from meshkit_chaos.gate.reading import read_decision_file, read_override_decisions
from meshkit_chaos.history.importing.damage import collect_results
from meshkit_chaos.history.importing.evaluation import EvaluatedBundle, evaluate_evidence
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.history.projects.identity import detect_project
from meshkit_chaos.history.projects.registry import UnknownProject
from meshkit_chaos.history.store import History
from meshkit_chaos.notify.channels.protocol import RequestPreview, Sender, call_channel
from meshkit_chaos.notify.model import Delivery, NotifyAction
from meshkit_chaos.notify.outbox.enqueue import preview_notifications
from meshkit_chaos.notify.routes.file import RoutesFile, open_channel, read_routes
from meshkit_chaos.notify.routes.matching import ExplainedEvent, explain_routing
from meshkit_chaos.notify.routes.model import Routing
from meshkit_chaos.notify.triggers import (
    build_gate_triggers,
    build_results_trigger,
    load_project_jobs,
    resolve_invocation,
)
from meshkit_chaos.scenario.environment.settings import SecretRef
from meshkit_chaos.slo.json_codec import to_plain_data


@click.command("preview", epilog="Example: meshkit-chaos notify preview results --routes chaos-notify.yaml")
@click.argument("results", metavar="[RESULTS|INVOCATION]...", nargs=-1)
@DECISION
@OVERRIDES_OPTION
@ROUTES_OPTION
@add_history_options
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
    routes_file = read_routes(routes)
    project = detect_project(routes_file.routing.project)
    made, used = [read_decision_file(file, project) for file in decisions], read_override_decisions(decisions, project)
    later = build_gate_triggers(routes_file.routing, made, overrides, override_decisions=used)
    with _open_history_or_empty(history, artifacts, routes_file) as opened:
        folders = [_evaluate_results_directory(Path(argument)) for argument in results if Path(argument).is_dir()]
        known = [resolve_invocation(opened, argument) for argument in results if not Path(argument).is_dir()]
        decided, threads = preview_notifications(
            opened, folders, known, build_results_trigger(routes_file.routing, use_project_file=True, decisions=made), later
        )
        answers = _explain_routing(opened, folders, known, routes_file.routing) if explain else ()
    shown = _render_messages(routes_file, decided.new, threads)
    if form == "json":
        messages = [_serialize_preview(action, rendered, why) for action, rendered, why in shown]
        click.echo(format_json({"messages": messages, "explained": to_plain_data(answers)} if explain else messages))
    else:
        for action, rendered, why in shown:
            click.echo("\n".join(_format_preview(action, rendered, why)) + "\n")
        for answer in answers:
            click.echo("\n".join(_format_explanation(answer)))
    earlier = "; messages that were already queued or sent are not repeated (`notify status --all` lists them)"
    logger.info(f"{format_count(len(decided.new), 'message')} would be sent{'' if decided.new else earlier}")
    return 0


@contextlib.contextmanager
def _open_history_or_empty(location: str, artifacts: str | None, routes_file: RoutesFile) -> Iterator[History]:
    """Open the history, or a temporary empty one if the history does not exist or does not know this project."""
    with contextlib.ExitStack() as stack:
        try:
            history = stack.enter_context(
                open_history(location, artifacts=artifacts, project=detect_project(routes_file.routing.project))
            )
        except HistoryProblem as problem:
            if not isinstance(problem, UnknownProject) and ("://" in location or Path(location).exists()):
                raise
            scratch = stack.enter_context(tempfile.TemporaryDirectory(prefix="meshkit-chaos-"))
            history = stack.enter_context(open_history(f"{scratch}/history", make=True))
        yield history


def _explain_routing(
    history: History, results: Sequence[EvaluatedBundle], invocation_ids: Sequence[str], routing: Routing
) -> tuple[ExplainedEvent, ...]:
    """Explain which notification routes match each event, such as a failure, in the given results.

    ``results`` come from results directories, and ``invocation_ids`` select results that are stored in the history.
    """
    stored = [invocation for name in invocation_ids if (invocation := history.invocation(name)) is not None]
    invocations = [*((bundle.invocation, bundle.scenarios) for bundle in results), *stored]
    is_ancestor = build_ancestry_check(Path())
    return tuple(
        explained
        for invocation in invocations
        for explained in explain_routing(
            *invocation,
            history=history,
            routing=routing,
            is_ancestor=is_ancestor,
            jobs=load_project_jobs(invocation[0].subject.get("commit", "")),
        )
    )


def _format_explanation(explanation: ExplainedEvent) -> list[str]:
    """Return the lines that show an event, and whether and why each notification route matches it."""
    note = f" (quiet: {explanation.quiet})" if explanation.quiet else " (no route matches)" if explanation.is_unrouted else ""
    head = f"{explanation.occasion}: {explanation.what}{note}"
    routes = [f"  {'matches' if route.taken else 'no match'}  {route.route}: {route.why}" for route in explanation.matches]
    return [escape_unprintable(line.replace("\n", " ")) for line in (head, *routes)]


def _evaluate_results_directory(out: Path) -> EvaluatedBundle:
    """Evaluate the runs in a results directory as an import into the history would, but store nothing.

    Raises JournalDamaged if the directory has no invocation.
    """
    return evaluate_evidence(collect_results(out), out=out)


def _render_messages(
    routes_file: RoutesFile, actions: Sequence[NotifyAction], threads: dict[tuple[str, str], tuple[Delivery, ...]]
) -> list[tuple[NotifyAction, RequestPreview | None, str]]:
    """Render each notification as its channel would send it, for a preview.

    ``threads`` holds the earlier deliveries by channel and topic. Each result holds the notification, the rendered message, and
    an error text. The message is None if the channel cannot be opened.
    """
    messages: list[tuple[NotifyAction, RequestPreview | None, str]] = []
    senders: dict[str, Sender] = {}
    without_secrets = _with_placeholder_secrets(routes_file)
    try:
        for action in actions:
            try:
                if action.channel not in senders:
                    senders[action.channel] = open_channel(
                        without_secrets, action.channel, assumed_variables={"GITHUB_REPOSITORY": "OWNER/NAME"}
                    )
            except CannotRun as error:
                messages.append((action, None, error.message))
                continue
            thread = threads.get((action.channel, action.thread), ())
            render = partial(senders[action.channel].render, action, thread)
            messages.append((action, call_channel(action.channel, "render", render), ""))
    finally:
        for sender in senders.values():
            sender.close()
    return messages


def _with_placeholder_secrets(routes_file: RoutesFile) -> RoutesFile:

    class PlaceholderSecrets(SourceSecrets):
        """A secret source that returns a placeholder, because a preview shows no secrets and so needs none."""

        def read(self, reference: SecretRef, *, purpose: str) -> str:
            """Return a placeholder URL instead of reading the secret."""
            del reference, purpose
            return "https://placeholder-for-your-secret.invalid/"

    return RoutesFile(
        routing=routes_file.routing, secrets=PlaceholderSecrets(folder=routes_file.folder), folder=routes_file.folder
    )


def _serialize_preview(action: NotifyAction, rendered: RequestPreview | None, problem: str) -> dict[str, Any]:
    """Return the JSON object for one previewed message. ``problem`` explains why it could not be rendered."""
    return {
        "key": action.key,
        "channel": action.channel,
        "thread": action.thread,
        "occasion": action.occasion,
        "reason": action.reason,
        "title": action.message.title,
        "rendered": None if rendered is None else to_plain_data(rendered),
        "problem": problem,
    }


def _format_preview(action: NotifyAction, rendered: RequestPreview | None, problem: str) -> list[str]:
    """Return the lines that preview one message: its channel, reason, size and body, or why it cannot be rendered."""
    head = [
        f"{action.channel}: {action.occasion}: {one_line(action.message.title)}",
        f"  why   {one_line(action.reason)}",
        f"  key   {action.key}",
    ]
    if rendered is None:
        return [escape_unprintable(line) for line in (*head, f"  cannot be shown: {one_line(problem)}")]
    share = 100 * rendered.size // max(rendered.budget, 1)
    head += [
        f"  to    {rendered.method} {one_line(rendered.target)}",
        f"  size  {rendered.size} of {rendered.budget} {rendered.unit} ({share} %)",
    ]
    head += [f"  omitted to fit the size limit: {', '.join(rendered.dropped)}"] if rendered.dropped else []
    body = [f"  | {line}" for line in rendered.body.splitlines()]
    return [escape_unprintable(line) for line in (*head, *body)]
