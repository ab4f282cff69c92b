"""The ``demo`` command, which runs the bundled scenarios on an etcd cluster and checks for the expected verdicts."""

import importlib.resources
import os
import shlex
import shutil
import sys
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import click
import msgspec

from meshkit_chaos.authoring.demo_history.generator import generate_history
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.files import make_folders
from meshkit_chaos.base.logs import logger
from meshkit_chaos.cli.options import FORMAT, format_json, print_or_discard, should_use_colour, terminal_width
from meshkit_chaos.cli.running.run import print_verdict
from meshkit_chaos.environments.kinds.process.specs import lab_folder
from meshkit_chaos.environments.sampling.machine_load import MACHINE_VARIABLE
from meshkit_chaos.report.console import format_scenario_lines
from meshkit_chaos.report.files import ReportedResults, report_results
from meshkit_chaos.run.campaign import Campaign
from meshkit_chaos.run.execute import (
    choose_results_directory,
    describe_inputs,
    execute_campaign,
)
from meshkit_chaos.run.progress import ProgressReporter, live_progress
from meshkit_chaos.run.request import BuildUnderTest, RunRequest, TargetOptions, Timing
from meshkit_chaos.run.signals import latch_signals
from meshkit_chaos.run.targets.per_run import DeployedRunTarget, RunTarget, SimulatedRunTarget
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, SimulatedMesh
from meshkit_chaos.scenario.environment_kinds.registry import is_virtual
from meshkit_chaos.scenario.input_files import SCENARIOS, load_scenarios_and_environment
from meshkit_chaos.slo.json_codec import decode

EXIT_UNEXPECTED_VERDICT: Final = 1


@click.command("demo", epilog="Example: meshkit-chaos demo --out my-first-results")
@click.option(
    "--out", type=click.Path(path_type=Path), help="An empty or new directory for results.  [default: chaos-results/TIME]"
)
@click.option("--simulated", is_flag=True, help="Use a simulated cluster in virtual time, even if etcd is installed.")
@click.option(
    "--history",
    "nightly",
    is_flag=True,
    help="Instead of the demo run, generate a history of 90 simulated nightly runs, to try the dashboard.",
)
@click.option(
    "--nights",
    type=click.IntRange(1, 90),
    help="With --history: the number of nightly runs in the example history.  [default: 90]",
)
@click.option(
    "--today",
    type=click.DateTime(["%Y-%m-%d"]),
    help="With --history: the date of the newest nightly run.  [default: the most recent night]",
)
@FORMAT
def demo_command(
    out: Path | None, simulated: bool, nightly: bool, nights: int | None, today: datetime | None, form: str
) -> int:
    """Start a three-member etcd cluster on loopback, run four scenarios against it, and write a report.

    One of the four scenarios is meant to fail, because etcd cannot meet its objective. The command exits with code 0 if all
    four have the expected verdict. It leaves nothing running, and writes nothing outside the results directory.

    With --history, no real process is started. Instead, 90 nightly runs are simulated in virtual time, and go through the real
    evaluation, notification and gate code. This needs git. The command prints how to view the result in the dashboard.
    """
    if nightly:
        return _generate_demo_history(choose_results_directory(out), nights=nights or 90, today=today, output_format=form)
    if nights is not None or today is not None:
        raise UsageError("--nights and --today need --history", hint="add --history, or remove these options")
    os.environ.setdefault(MACHINE_VARIABLE, "ignored")  # otherwise a busy machine makes every run inconclusive
    with latch_signals() as signals:
        with live_progress() as progress:
            target = choose_results_directory(out)
            with importlib.resources.as_file(importlib.resources.files("meshkit_chaos") / "demo") as shipped:
                expected = decode((shipped / "expected.json").read_bytes(), dict[str, str])
                file = _copy_demo_files(shipped, target)
            scenarios, described, _ = load_scenarios_and_environment(file, None)
            with closing(_open_demo_target(described, progress, simulated=simulated)) as place:
                labels = {"demo": "simulated cluster" if is_virtual(place.description) else "etcd 3.5.1"}
                # The demo shows each scenario's first verdict.
                request = RunRequest(
                    target=TargetOptions(file=file), timing=Timing(seed=1, retries=0), build=BuildUnderTest(labels=labels)
                )
                campaign = Campaign(
                    request=request,
                    scenarios=scenarios.scenarios,
                    target=place,
                    out=target,
                    provenance=describe_inputs(place, scenarios),
                    listener=progress,
                    stop_reason=signals.stop_reason,
                )
                execute_campaign(campaign)
        return _print_outcome(report_results(target), expected, output_format=form)


def _generate_demo_history(folder: Path, *, nights: int, today: datetime | None, output_format: str) -> int:
    """Generate a history of simulated nightly runs in ``folder``, print the commands that display it, and return 0."""
    make_folders(folder)
    day = None if today is None else int(today.replace(tzinfo=UTC).timestamp()) * 10**9
    generate_history(folder, count=nights, day=day)
    options = {
        "history": "chaos-history",
        "policy": "chaos-gate.yaml",
        "overrides": "chaos-overrides.yaml",
        "log": "chaos-gate-log.jsonl",
    }
    arguments = [f"--{option}={folder / name}" for option, name in options.items() if (folder / name).exists()]
    if (folder / options["overrides"]).exists():
        arguments.append("--overrides-ref=main")
    subcommands = (("export", str(folder / "site")), ("serve",))
    commands = [shlex.join(("meshkit-chaos", "dashboard", *subcommand, *arguments)) for subcommand in subcommands]
    click.echo(format_json({"folder": str(folder), "commands": commands}) if output_format == "json" else "\n".join(commands))
    return 0


def _copy_demo_files(bundled: Path, target: Path) -> Path:
    """Copy the bundled scenario and environment files to ``target``, and return the path of the scenario file.

    The copies lie next to the results, so that the user can read, edit and rerun them.
    """
    make_folders(target)
    for name in ("etcd-lab.yaml", SCENARIOS):
        (target / name).write_bytes((bundled / name).read_bytes())
    return target / SCENARIOS


def _open_demo_target(description: EnvironmentDescription, progress: ProgressReporter, *, simulated: bool) -> RunTarget:
    """Return the executor for the demo's runs: a real etcd cluster, or a simulated one if requested or etcd is missing."""
    if simulated or lab_folder() is None:
        reason = (
            "as requested"
            if simulated
            else f"there are no etcd binaries for {sys.platform}: they come with the extra meshkit-chaos[lab]"
        )
        logger.warning(f"*** SIMULATED CLUSTER, {reason}. No real process is started, and times are virtual. ***")
        return SimulatedRunTarget(as_simulated(description), {}, progress.build_observers())
    return DeployedRunTarget(description, {}, progress.build_observers())


def as_simulated(description: EnvironmentDescription) -> EnvironmentDescription:
    """Return a copy of the environment description that is simulated instead of deployed.

    The copy has its own environment class, because its timings must not be compared with real ones.
    """
    return msgspec.structs.replace(
        description, kind="simulated", class_name=f"{description.class_name}-simulated", simulated=SimulatedMesh()
    )


def _print_outcome(reported: ReportedResults, expected: dict[str, str], *, output_format: str) -> int:
    """Print the verdicts, and return 0 if they are the expected ones, 1 if not, and the code of ``run`` if dirty."""
    verdict = reported.results.verdict
    actual = {scenario.scenario: scenario.verdict for scenario in verdict.scenarios}
    if verdict.environment == "dirty":
        return print_verdict(reported, output_format=output_format)
    if actual != expected:
        print_verdict(reported, output_format=output_format)
        for name, wanted in expected.items():
            if actual.get(name) != wanted:
                logger.warning(f"demo: {name} is {actual.get(name, 'missing')}, expected {wanted}")
        return EXIT_UNEXPECTED_VERDICT
    if output_format == "json":
        print_verdict(reported, output_format=output_format)
        return 0
    # The summary of `run` is left out, because it would report the intended failure as "Fail" and "exit 1".
    lines = format_scenario_lines(verdict, colour=should_use_colour(), width=terminal_width())
    activate = Path(sys.prefix, "bin/activate")  # `make demo` does not activate its virtual environment
    prefix = f". {shlex.quote(str(activate))} && " if activate.exists() and not shutil.which("meshkit-chaos") else ""
    lines += [
        "The demo succeeded: three scenarios passed, and the one that is meant to fail was caught.",
        f"Report: {one_line(str(reported.out / 'report.html'))}",
        f"Next:   {prefix}meshkit-chaos init ~/my-chaos",
    ]
    print_or_discard("\n".join(lines) + "\n")
    return 0
