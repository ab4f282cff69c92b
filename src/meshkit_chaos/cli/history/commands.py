"""The ``history`` command group, and its commands that import and display past results."""

from pathlib import Path
from typing import Any, Final

import click
import msgspec
from msgspec import to_builtins

from meshkit_chaos.base.errors import ChaosError, HistoryProblem, UsageError
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.logs import logger
from meshkit_chaos.cli.group import CommandGroup
from meshkit_chaos.cli.history.commit_labels import with_stored_commit
from meshkit_chaos.cli.history.maintenance import (
    invalidate_command,
    prune_command,
    rebuild_command,
    repair_command,
    verify_command,
)
from meshkit_chaos.cli.history.options import add_history_options
from meshkit_chaos.cli.history.sharing import lease_command, project_command
from meshkit_chaos.cli.history.transfer import export_command, pull_command, push_command
from meshkit_chaos.cli.options import FORMAT, format_json, parse_key_values
from meshkit_chaos.gate.log.stored import store_decision
from meshkit_chaos.gate.reading import read_decision_file
from meshkit_chaos.history.files.bundles import INVOCATION_LOG
from meshkit_chaos.history.model import PastInvocation, PastScenario, ResultQuery
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.history.operations import Imported, describe_imports, import_results, reject_import
from meshkit_chaos.history.projects.identity import detect_project
from meshkit_chaos.history.store import History
from meshkit_chaos.history.trends.comparison import compare_results
from meshkit_chaos.history.views.clusters import build_labels, cluster_of, deciding_result
from meshkit_chaos.history.views.renames import apply_current_ids, current_ids, query_with_current_ids
from meshkit_chaos.report.files import render_reports
from meshkit_chaos.report.history import (
    comparison_lines,
    invocation_detail_lines,
    invocation_lines,
    mark_line,
    run_lines,
    trend_lines,
)
from meshkit_chaos.slo.json_codec import to_plain_data

_MORE_COMMANDS: Final = (
    export_command,
    push_command,
    pull_command,
    prune_command,
    rebuild_command,
    repair_command,
    verify_command,
    invalidate_command,
    lease_command,
    project_command,
)


@click.group(
    "history",
    cls=CommandGroup,
    commands=_MORE_COMMANDS,
    epilog="Example: meshkit-chaos history import results && meshkit-chaos history list",
)
def history_command() -> None:
    """Store the results of runs, inspect them, and synchronise them between machines."""


@history_command.command("import", epilog="Example: meshkit-chaos history import chaos-results/20260101-020000")
@click.argument("outs", metavar="OUT...", nargs=-1, required=True, type=click.Path(path_type=Path))
@add_history_options
@FORMAT
def import_command(outs: tuple[Path, ...], history: str, artifacts: str | None, form: str) -> int:
    """Import the results directories OUT into the history. Importing twice creates no duplicates, and a directory that has
    gained runs is updated.

    OUT can also be a decision of `gate check`, as its JSON output or its log. This command sends no notifications. Use `notify
    send` to import and notify in one step.

    Exits with code 2 if a directory is damaged or could not be imported. The other directories are still imported.
    """
    with open_history(history, artifacts=artifacts, make=True) as opened:
        imports = [_import(opened, out) for out in outs]
    if form == "json":
        click.echo(format_json(to_builtins(imports)))
    else:
        click.echo(describe_imports(imports), nl=False)
    return HistoryProblem.exit_code if any(imported.why for imported in imports) else 0


def _import(history: History, out: Path) -> Imported:
    if not out.is_file() or (out.parent / INVOCATION_LOG).exists():
        return import_results(history, out, documents=render_reports)
    try:
        return Imported(
            out=str(out), how="decision", name=store_decision(history.store, read_decision_file(out, detect_project()))
        )
    except ChaosError as error:
        return reject_import(out, error)


@history_command.command("list", epilog="Example: meshkit-chaos history list --subject branch=main --limit 5")
@add_history_options
@click.option(
    "--subject",
    metavar="KEY=VALUE",
    multiple=True,
    help="List only invocations with this subject label, such as branch=main. Can be repeated.",
)
@click.option(
    "--limit",
    type=click.IntRange(1),
    default=20,
    show_default=True,
    help="The maximum number of invocations to list, newest first.",
)
@FORMAT
def list_command(history: str, artifacts: str | None, subject: tuple[str, ...], limit: int, form: str) -> int:
    """List invocations (executions of `meshkit-chaos run`), newest first."""
    labels = parse_key_values(subject, option="--subject")
    with open_history(history, artifacts=artifacts) as opened:
        wanted = with_stored_commit(opened, labels).items()
        found = [invocation for invocation in opened.invocations() if wanted <= invocation.subject.items()]
        simulated = opened.simulated([invocation.invocation for invocation in found[:limit]])
        experiments = _find_experiments(opened, found[:limit], dict(wanted)) if form != "json" else {}
    if form == "json":
        click.echo(
            format_json(
                [{**to_plain_data(invocation), "simulated": invocation.invocation in simulated} for invocation in found[:limit]]
            )
        )
        return 0
    for line in invocation_lines(found[:limit], simulated=simulated, experiments=experiments) if found else ():
        click.echo(line)
    if len(found) > limit:
        logger.info(f"{format_count(len(found) - limit, 'older invocation')} not shown; --limit shows more")
    elif not found:
        logger.info("no invocations found")
    return 0


def _find_experiments(history: History, invocations: list[PastInvocation], subject: dict[str, str]) -> dict[str, str]:
    """Describe, by invocation, the files that a developer ran instead of the labelled commit's."""
    if not invocations:
        return {}
    results = history.results(
        ResultQuery(subject=subject, since=min(invocation.at for invocation in invocations), invalidated=True)
    )
    return {result.invocation: result.context.describe_experiment() for result in results if result.context.is_experiment}


@history_command.command("show", epilog="Example: meshkit-chaos history show latest")
@click.argument("name", metavar="INVOCATION|RUN|latest")
@add_history_options
@FORMAT
def show_command(name: str, history: str, artifacts: str | None, form: str) -> int:
    """Show the result of every objective for one run, or for one invocation (an execution of `meshkit-chaos run`)."""
    with open_history(history, artifacts=artifacts) as opened:
        invocation, scenarios = _load_invocation(opened, name)
        marks = opened.marks(name)
    runs = [run for result in scenarios for run in result.runs if run.run == name]
    if form == "json":
        whole = {"invocation": to_plain_data(invocation), "scenarios": to_plain_data(scenarios)}
        click.echo(format_json({**to_plain_data(runs[0]), "marks": marks} if runs else whole))
        return 0
    lines = [line for run in runs for line in run_lines(run)] or invocation_detail_lines(invocation, scenarios)
    lines += [mark_line(mark) for mark in marks]
    click.echo("\n".join(lines))
    return 0


def _load_invocation(history: History, name: str) -> tuple[PastInvocation, tuple[PastScenario, ...]]:
    """Return one stored execution of ``meshkit-chaos run`` (an invocation), with its scenario results.

    ``name`` is its id, the id of one of its runs, or ``latest``. Raises UsageError if the history has no such invocation.
    """
    if name == "latest":
        newest = history.invocations()
        name = newest[0].invocation if newest else name
    found = history.invocation(history.invocation_of_run(name) or name)
    if found is None:
        raise UsageError(f"the history has no invocation or run {name}", hint="`meshkit-chaos history list` lists them")
    return found


@history_command.command("trend", epilog="Example: meshkit-chaos history trend leader-killed --limit 30")
@click.argument("scenario")
@add_history_options
@click.option("--objective", help="Show only this objective.")
@click.option(
    "--subject",
    metavar="KEY=VALUE",
    multiple=True,
    help="Show only results with this subject label, such as branch=main. Can be repeated.",
)
@click.option(
    "--limit",
    type=click.IntRange(1),
    default=20,
    show_default=True,
    help="The maximum number of results to show, newest first.",
)
@FORMAT
def trend_command(
    scenario: str,
    history: str,
    artifacts: str | None,
    objective: str | None,
    subject: tuple[str, ...],
    limit: int,
    form: str,
) -> int:
    """Show how the recovery times of SCENARIO changed from run to run. Runs that were marked invalid are labelled."""
    wanted = parse_key_values(subject, option="--subject")
    with open_history(history, artifacts=artifacts) as opened:
        found = query_with_current_ids(
            opened,
            ResultQuery(scenarios=(scenario,), subject=with_stored_commit(opened, wanted), newest=limit, invalidated=True),
        )
        known = () if found else opened.known()
    if not found:
        known_ids = ", ".join(result.scenario for result in known) or "none"
        raise UsageError(
            f"the history has no matching result for the scenario {scenario!r}", hint=f"known scenarios: {known_ids}"
        )
    names = {objective.name for past in found for run in past.runs for objective in run.objectives}
    if objective is not None and objective not in names:
        raise UsageError(f"{scenario} has no objective {objective!r}", hint=f"available: {', '.join(sorted(names)) or 'none'}")
    click.echo(
        format_json(_build_trend_rows(found, objective))
        if form == "json"
        else "\n".join(trend_lines(found[0].scenario, found, objective))
    )
    return 0


def _build_trend_rows(results: tuple[PastScenario, ...], objective: str | None) -> list[dict[str, Any]]:
    """Return the measurements of a scenario's past runs as JSON rows, one per run and objective, oldest first.

    If ``objective`` is given, only that objective is included.
    """
    return [
        {
            "at": past.at,
            "invocation": past.invocation,
            "run": run.run,
            "subject": past.subject,
            "invalidated": run.invalidated,
            "simulated": run.simulated,
        }
        | ({"experiment": past.context.describe_experiment()} if past.context.is_experiment else {})
        | ({} if run.moment is None else {"moment": run.moment, "spread": run.spread})
        | to_plain_data(measured)
        for past in reversed(results)
        for run in past.runs
        for measured in run.objectives
        if objective in (None, measured.name)
    ]


@history_command.command("compare", epilog="Example: meshkit-chaos history compare version=1.4.1 version=1.4.2")
@click.argument("before", metavar="A")
@click.argument("after", metavar="B")
@add_history_options
@FORMAT
def compare_command(before: str, after: str, history: str, artifacts: str | None, form: str) -> int:
    """Compare the verdicts and recovery times of A and B. Each is an invocation id, a run id, `latest`, or a subject label
    KEY=VALUE.

    For a subject label, the command uses the newest result of each scenario. If the same build failed that scenario in another
    cluster, or before a rerun without a verdict, it uses that failure instead.
    """
    with open_history(history, artifacts=artifacts) as opened:
        results = compare_results(_find_results(opened, before), _find_results(opened, after))
    click.echo(
        format_json(to_plain_data(results)) if form == "json" else "\n".join(comparison_lines(results, names=(before, after)))
    )
    return 0


def _find_results(history: History, selector: str) -> tuple[PastScenario, ...]:
    """Return the scenario results selected by an invocation id, a run id, ``latest`` or a subject label KEY=VALUE.

    Raises UsageError if nothing matches.
    """
    if "=" not in selector:
        _, scenarios = _load_invocation(history, selector)
        scenarios = apply_current_ids(scenarios, current_ids(history.known()))
        matching = ((result, run) for result in scenarios for run in result.runs if run.run == selector)
        alone = (msgspec.structs.replace(result, runs=(run,), verdict=run.verdict, objectives={}) for result, run in matching)
        return tuple(alone) or scenarios
    subject = with_stored_commit(history, parse_key_values([selector], option="subject"))
    found = _newest_of_commit(history, ResultQuery(subject=subject, newest=1))
    if not found:
        raise UsageError(
            f"no result has the subject label {selector}",
            hint="`meshkit-chaos history list` shows the subject of each invocation",
        )
    return found if "cluster" in subject else tuple(_find_deciding_result(history, result) for result in found)


def _newest_of_commit(history: History, query: ResultQuery) -> tuple[PastScenario, ...]:
    """Return the newest result of each scenario, and prefer those that ran the labelled commit's own files."""
    found = query_with_current_ids(history, query)
    if not any(result.context.is_experiment for result in found):
        return found
    every = query_with_current_ids(history, ResultQuery(subject=query.subject))
    own = {result.scenario: result for result in reversed(every) if not result.context.is_experiment}
    for name in sorted({result.scenario for result in found} - set(own)):
        logger.warning(f"warning: every matching result of {name} ran with files that are not those of its commit")
    return tuple(own.get(result.scenario, result) for result in found)


def _find_deciding_result(history: History, newest: PastScenario) -> PastScenario:
    """Return the result that decides a scenario's verdict across all clusters that ran the same build as ``newest``."""
    if not cluster_of(newest) and newest.verdict in ("pass", "fail"):
        return newest
    results = query_with_current_ids(history, ResultQuery(scenarios=(newest.scenario,), subject=build_labels(newest)))
    return deciding_result([result for result in results if not result.context.is_experiment]) or newest
