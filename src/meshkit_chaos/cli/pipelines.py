"""``pipelines``: write CI definitions, check a user's own, publish a verdict where CI shows it."""

from __future__ import annotations

import dataclasses
import os
import shlex
from pathlib import Path
from typing import Final

import click

from meshkit_chaos.cli.agent_commands import print_commands
from meshkit_chaos.cli.app import USAGE, say
from meshkit_chaos.cli.groups import CommandGroup
from meshkit_chaos.cli.options import FORMAT, json_text
from meshkit_chaos.errors import DocumentError, Problem, UsageError
from meshkit_chaos.pipelines.settings import PLATFORMS, PipelineSettings, Platform, checked

FOUND, NOTHING_CHECKED = 1, 2
_USUAL: Final = (
    ".github/workflows/*.yml",
    ".github/workflows/*.yaml",
    ".github/actions/*/action.yml",
    ".github/actions/*/action.yaml",
    "action.yml",
    "action.yaml",
    "azure-pipelines*.yml",
    "azure-pipelines*.yaml",
    "azure-pipelines/*.yml",
    "azure-pipelines/*.yaml",
)


@click.group("pipelines", cls=CommandGroup, epilog="Example: meshkit-chaos pipelines init github --env etcd-lab.yaml")
def pipelines_command() -> None:
    """Write CI pipelines for GitHub or Azure, and find what makes a pipeline look green."""


@pipelines_command.command(
    "init", epilog="Example: meshkit-chaos pipelines init github --env etcd-lab.yaml --shards 2 --tag smoke"
)
@click.argument("platform", type=click.Choice(PLATFORMS))
@click.option("--dir", "folder", type=click.Path(path_type=Path), default=Path(), help="The repository.  [default: here]")
@click.option("--force", is_flag=True, help="Write over files that are there.")
@click.option("--file", "-f", "file", default="chaos-scenarios.yaml", show_default=True, help="The scenario file.")
@click.option("--tests", default="chaos-scenarios.test.yaml", show_default=True, help="Its tests.")
@click.option("--env", "environments", metavar="FILE|ID", multiple=True, help="Where the nightly runs; repeatable.")
@click.option("--matrix", metavar="FILE", default="", help="Instead of --env: clusters, each with its own runner and secrets.")
@click.option("--tag", "tags", multiple=True, help="Only scenarios with this tag; repeatable.")
@click.option(
    "--shards", type=click.IntRange(1, 64), default=1, show_default=True, help="Jobs that share each environment's work."
)
@click.option("--simulated", metavar="FILE", default="", help="A simulated environment for pull requests.")
@click.option("--native", is_flag=True, help="Build the binaries that the environments name first, and run exactly those.")
@click.option("--bisect", metavar="DURATION", default="", help="After a first failure, search so long for the commit.")
@click.option("--compare", metavar="FILE", default="", help="Build pull requests; compare with their base in this environment.")
@click.option("--policy", default="chaos-gate.yaml", show_default=True, help="The gate's policy.")
@click.option(
    "--branch", default="main", show_default=True, help="The protected branch: policy and overrides are read from it."
)
@click.option(
    "--install",
    "install",
    metavar="LINE",
    multiple=True,
    help="Shell that installs meshkit-chaos, from a place that you trust; repeatable. Without it, jobs fail there.",
)
@click.option(
    "--runs-on",
    "runs_on",
    metavar="LABEL",
    multiple=True,
    help="Run scenarios on a machine of yours: a runner's label (GitHub, repeatable), a pool (Azure).  [default: hosted]",
)
@click.option("--python", default="3.13", show_default=True, help="The Python to run with.")
@click.option(
    "--spread",
    metavar="DURATION",
    default="10s",
    show_default=True,
    help="Runs strike within this window, each at another moment; where a scenario has no `spread`.",
)
@click.option("--control", is_flag=True, help="Nights run each scenario without its faults, too: twice the time.")
@click.option("--cron", default="17 2 * * *", show_default=True, help="When the nightly runs, in UTC.")
@click.option(
    "--recover-cron", default="47 5 * * *", show_default=True, help="When what a night left broken is undone, in UTC."
)
@click.option("--routes", metavar="FILE", default="", help="Tell people as this file says, such as chaos-notify.yaml.")
@click.option(
    "--watch-cron", default="47 8 * * *", show_default=True, help="When a missing nightly is looked for, in UTC; with --routes."
)
@click.option("--pages", is_flag=True, help="Deploy the dashboard to GitHub Pages: read by all who may see those.")
@click.option("--allow-commands", is_flag=True, help="Runs may start commands that documents name; pull requests never may.")
@FORMAT
def init_command(platform: Platform, folder: Path, force: bool, form: str, **given: object) -> int:
    """Write the nightly, on-demand, release-gate, pull-request and recover pipelines into a repository.

    The nightly keeps all runs as pages, too: the artifact chaos-dashboard. With --routes they tell people, and there are two
    more: one for the workflow that releases, and one that tells when the nightly did not come. The file must be there: the
    names of the secrets come from it.
    With --matrix each cluster has a job, which gets the secrets of no other.
    Nothing is overwritten without --force: ends with 4, and says what is in the way, if one of the files is there.
    """
    from meshkit_chaos.cli.pipeline_notes import notes  # noqa: PLC0415  # only here
    from meshkit_chaos.pipelines.writing import definitions  # noqa: PLC0415  # templates are only needed here

    if given["pages"] and platform != "github":
        raise UsageError("--pages is for GitHub only", hint="on Azure the pages are the artifact chaos-dashboard")
    if platform == "azure" and len(given["runs_on"]) > 1:  # type: ignore[arg-type]  # click made a tuple
        raise UsageError("--runs-on was given more than once", hint="a job of Azure runs in one pool")
    settings = _settings(platform, folder, given)
    texts = definitions(platform, settings)
    taken = [str(folder / name) for name in texts if (folder / name).exists() or (folder / name).is_symlink()]
    if taken and not force:
        raise UsageError(f"nothing was written: {', '.join(taken)} would be overwritten", hint="--force writes over them")
    for name, text in texts.items():
        _write(folder / name, text)
    written = [str(folder / name) for name in texts]
    click.echo(json_text(written) if form == "json" else "\n".join(written))
    for note in notes(platform, settings, folder):
        say(f"note: {note}")
    say("next: commit them; `meshkit-chaos pipelines check` after every edit")
    return 0


def _settings(platform: Platform, folder: Path, given: dict[str, object]) -> PipelineSettings:
    """The settings of a command line, and that line itself, so that the files can be written again."""
    from meshkit_chaos.cli.pipeline_clusters import settings_of_matrix  # noqa: PLC0415  # only here
    from meshkit_chaos.cli.pipeline_secrets import secrets_of_routes, secrets_of_runs  # noqa: PLC0415  # only here

    words = ["meshkit-chaos", "pipelines", "init", platform]
    for parameter in init_command.params:
        value = given.get(parameter.name or "")
        if parameter.name not in given or value in (parameter.default, (), parameter.get_default(click.Context(init_command))):
            continue
        if isinstance(value, bool):
            words += [parameter.opts[0]]
        else:
            words += [f"{parameter.opts[0]}={item}" for item in (value if isinstance(value, tuple) else (value,))]
    if given["routes"]:
        given |= secrets_of_routes(folder / str(given["routes"]), platform)
    if matrix := str(given.pop("matrix")):
        if given["environments"]:
            raise UsageError("--env and --matrix were both given", hint=f"make each environment a cluster in {matrix}")
        given |= settings_of_matrix(folder, matrix, platform)
    else:
        places = tuple(folder / name for name in given["environments"])  # type: ignore[attr-defined]  # click made a tuple
        given["run_secrets"] = secrets_of_runs(places, platform)
    return checked(PipelineSettings(command=shlex.join(words), **given))  # type: ignore[arg-type]  # click made them


def _write(path: Path, text: str) -> None:
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8", newline="\n")
    except OSError as error:
        raise UsageError(f"{path} cannot be written: {error.strerror}", hint="name another folder with --dir") from error


@pipelines_command.command("check", epilog="Example: meshkit-chaos pipelines check .github/workflows --format github")
@click.argument("paths", nargs=-1, type=click.Path(path_type=Path))
@click.option(
    "--format", "form", type=click.Choice(["text", "json", "github"]), default="text", show_default=True, help="How to print."
)
def check_command(paths: tuple[Path, ...], form: str) -> int:
    """Find what lets a failure look green in pipeline definitions (default: those of the repository here).

    Ends with 0 when nothing was found, with 1 otherwise; with 2 when no file calls meshkit-chaos, so nothing was checked; with
    4 when a file cannot be read.
    """
    from meshkit_chaos.pipelines.definition import Definition, read_definition  # noqa: PLC0415  # only here
    from meshkit_chaos.pipelines.false_greens import false_greens, runs_chaos  # noqa: PLC0415  # only here
    from meshkit_chaos.pipelines.job_roles import linked  # noqa: PLC0415  # only here
    from meshkit_chaos.scenario.render import github_annotations, render_problems  # noqa: PLC0415  # only here

    read: list[Definition] = []
    problems: list[Problem] = []
    sources: dict[str, bytes] = {}
    unreadable = used = 0
    for path in _files(paths):
        sources[str(path)] = _bytes(path)
        try:
            definition = read_definition(sources[str(path)], path=str(path))
        except DocumentError as error:
            problems += error.problems
            unreadable += 1
            continue
        read.append(definition)
    for definition in linked(read):
        used += runs_chaos(definition)
        problems += false_greens(definition)
    match form:
        case "json":
            click.echo(json_text([dataclasses.asdict(problem) for problem in problems]))
        case "github":
            print_commands(github_annotations(problems))
        case _:
            click.echo(render_problems(problems, sources), nl=False)
    say(f"{len(sources)} read, {used} of them with meshkit-chaos; {len(problems)} found")
    if unreadable:
        return USAGE
    if problems:
        return FOUND
    if not used:
        say("nothing was checked: no file calls meshkit-chaos")
        return NOTHING_CHECKED
    return 0


def _files(paths: tuple[Path, ...]) -> list[Path]:
    if not paths:
        return sorted({path for pattern in _USUAL for path in Path().glob(pattern)})
    found: list[Path] = []
    for path in paths:
        found += sorted([*path.glob("*.yml"), *path.glob("*.yaml")]) if path.is_dir() else [path]
    return found


def _bytes(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        raise UsageError(f"{path} cannot be read: {error.strerror}", hint="name files or folders of definitions") from error


@pipelines_command.command("publish", epilog="Example: meshkit-chaos pipelines publish chaos-results --to github")
@click.argument("out", type=click.Path(path_type=Path))
@click.option("--to", type=click.Choice(PLATFORMS), required=True, help="The CI that this runs in.")
def publish_command(out: Path, to: Platform) -> int:
    """Show the verdict of OUT where CI shows things: annotations and the summary page.

    Ends as `report` does: with 0 for a pass only. Documents are derived again from the records, so a run that was killed is
    shown, too. A log that a secret leaked into is withheld; where the record itself holds one, OUT is put aside.
    """
    from meshkit_chaos.campaign.results import read_results  # noqa: PLC0415  # only here
    from meshkit_chaos.cli.leaked_secrets import withhold  # noqa: PLC0415  # only here
    from meshkit_chaos.cli.outcome import write_documents  # noqa: PLC0415  # only here
    from meshkit_chaos.judge.exit_code import exit_code  # noqa: PLC0415  # only here
    from meshkit_chaos.pipelines.announcing import announcements, summary_upload  # noqa: PLC0415  # only here

    results = read_results(out)
    for sentence in withhold(out, results):
        say(sentence)
    write_documents(out, results, recover=f"meshkit-chaos recover {out}")
    print_commands(announcements(results.verdict, to=to))
    summary = out / "summary.md"
    if to == "azure":
        print_commands(summary_upload(str(summary.resolve())))
    elif page := os.environ.get("GITHUB_STEP_SUMMARY"):
        with Path(page).open("ab") as file:
            file.write(summary.read_bytes())
    else:
        say("GITHUB_STEP_SUMMARY is not set: there is no summary page to write to")
    return exit_code(results.verdict)


@pipelines_command.command(
    "approver", epilog="Example: meshkit-chaos pipelines approver approvals.json --environment chaos-override --author kim"
)
@click.argument("file", type=click.Path(path_type=Path))
@click.option(
    "--from", "platform", type=click.Choice(PLATFORMS), default="github", show_default=True, help="Whose answer it is."
)
@click.option("--environment", default="", help="The protected environment; needed for GitHub, and only there.")
@click.option(
    "--author",
    "authors",
    multiple=True,
    required=True,
    help="Who asks; another person must have approved. Repeatable: everybody who asks, on Azure by each name and id.",
)
def approver_command(file: Path, platform: Platform, environment: str, authors: tuple[str, ...]) -> int:
    """Print who approved a protected environment, from GitHub's or Azure's list of approvals of a run.

    Ends with 2 where nobody did, where it was rejected, or where only the author did.
    """
    from meshkit_chaos.pipelines.approvals import approver, azure_approver  # noqa: PLC0415  # only here

    if platform == "azure":
        if environment:
            raise UsageError("Azure's answer names no environment", hint="leave --environment out")
        click.echo(azure_approver(_bytes(file), authors=authors))
        return 0
    if not environment:
        raise UsageError("--environment is missing", hint="GitHub's answer is about every environment of the run")
    click.echo(approver(_bytes(file), environment=environment, authors=authors))
    return 0


@pipelines_command.command("approval-id", epilog="Example: meshkit-chaos pipelines approval-id timeline.json --stage __default")
@click.argument("file", type=click.Path(path_type=Path))
@click.option("--stage", required=True, help="The stage, as $SYSTEM_STAGENAME has it.")
def approval_id_command(file: Path, stage: str) -> int:
    """Print the id of the approval that a stage of Azure waited for, from the timeline of the run.

    Ends with 2 where it waited for none, or for more than one.
    """
    from meshkit_chaos.pipelines.approvals import approval_id  # noqa: PLC0415  # only here

    click.echo(approval_id(_bytes(file), stage=stage))
    return 0
