"""``run``: select, deploy, break, measure, judge, report."""

from __future__ import annotations

import itertools
import os
import secrets
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from meshkit_chaos.campaign.campaign import Campaign, run_campaign
from meshkit_chaos.campaign.ci_run import ci_run_url
from meshkit_chaos.campaign.log import LOG
from meshkit_chaos.campaign.results import read_results
from meshkit_chaos.campaign.selection import select
from meshkit_chaos.campaign.sharding import Shard
from meshkit_chaos.cli.app import conceal, runs_in, say
from meshkit_chaos.cli.built import BUILT, as_built, refuse_undeployed
from meshkit_chaos.cli.histories import HISTORY, HISTORY_VARIABLE
from meshkit_chaos.cli.options import (
    ALLOW,
    ENVIRONMENT,
    FILE,
    FORMAT,
    NIGHT,
    SEED,
    TAGS,
    VARS,
    duration,
    pairs,
    stored_subject,
    window,
)
from meshkit_chaos.cli.outcome import show, write_documents
from meshkit_chaos.cli.reading import load_both, load_scenarios_for
from meshkit_chaos.cli.run_targets import DeployedPlace, RunTarget, SimulatedPlace, Talk, environment_class
from meshkit_chaos.cli.standing_place import StandingPlace, attach
from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.registry import environment_folder, registered
from meshkit_chaos.environments.secrets import HIDES_NOTHING, Redactor
from meshkit_chaos.errors import CannotRun, DocumentError, EnvironmentDirty, JournalUnwritable, UsageError
from meshkit_chaos.journal import events as ev
from meshkit_chaos.judge.phrases import listed
from meshkit_chaos.judge.verdict import InvocationVerdict, Verdict
from meshkit_chaos.plan import fault_steps, seed_of_night
from meshkit_chaos.report.live import LiveView
from meshkit_chaos.run.signals import minded
from meshkit_chaos.run.watchdog import Then
from meshkit_chaos.scenario.kinds.table import is_deployed, is_virtual
from meshkit_chaos.scenario.model import Repeats, Scenario, ScenarioFile
from meshkit_chaos.slo import Duration

if TYPE_CHECKING:
    from rich.console import Console

    from meshkit_chaos.cli.leasing import HeldLease

NOTHING_JUDGED = 2
NO_TIME: Final = Duration(0)


@click.command(
    "run",
    epilog="Example: meshkit-chaos run 'leader-*' --file chaos-scenarios.yaml --out results --subject commit=4f1c9e2",
)
@click.argument("selection", nargs=-1)
@FILE
@ENVIRONMENT
@TAGS
@SEED
@NIGHT
@VARS
@click.option(
    "--repeat",
    type=click.IntRange(1, 100),
    help="Run each scenario up to this many times. The scenario fails at its first failed run.",
)
@click.option(
    "--spread",
    metavar="DURATION",
    help="Delay the first fault by up to DURATION after the baseline phase, with a different delay in each run. A scenario's "
    "own `spread` setting takes precedence.",
)
@click.option(
    "--moment",
    "--offset",
    "moment",
    metavar="DURATION",
    help="In every run, wait exactly DURATION between the baseline phase and the first fault. The `worst` command finds the "
    "delay that causes the longest recovery.",
)
@click.option(
    "--control", is_flag=True, help="Repeat each run without its faults, to detect failures that the faults did not cause."
)
@click.option(
    "--out", type=click.Path(path_type=Path), help="An empty or new directory for results.  [default: chaos-results/TIME]"
)
@click.option(
    "--shard",
    metavar="I/N",
    help="Split the selected scenarios into N parts and run only part I, so that parallel jobs can share the work.",
)
@click.option(
    "--subject",
    metavar="KEY=VALUE",
    multiple=True,
    help="A label that identifies the build under test, such as commit=4f1c9e2, version=1.4.2 or branch=main. Can be repeated.",
)
@click.option("--wait", default="0s", metavar="DURATION", help="How long to wait if another run is using the environment.")
@click.option(
    "--lease",
    "lease_name",
    metavar="NAME",
    help="Hold the lock NAME while running, so that only one job uses a shared environment at a time. The lock is stored in "
    "--history.",
)
@HISTORY
@BUILT
@ALLOW
@FORMAT
def run_command(
    selection: tuple[str, ...],
    file: Path,
    environment: str | None,
    tags: tuple[str, ...],
    seed: int | None,
    night: int | None,
    given: tuple[str, ...],
    repeat: int | None,
    spread: str | None,
    control: bool,
    moment: str | None,
    out: Path | None,
    shard: str | None,
    subject: tuple[str, ...],
    wait: str,
    lease_name: str | None,
    history: str,
    built: Path | None,
    allow: bool,
    form: str,
) -> int:
    """Run the SELECTION of scenarios and evaluate their objectives. SELECTION is a list of ids or globs, by default all
    scenarios.

    Exit codes: 0 every scenario passed, 1 a scenario failed, 2 a scenario was inconclusive, invalid or not run, 3 the
    environment was left dirty, 4 the command line or a file is wrong.
    """
    variables, about = pairs(given, option="--var"), stored_subject(subject)
    waiting, spread_by = duration(wait, option="--wait"), window(spread, option="--spread")
    first_seed, share = chosen_seed(seed, night), Shard.parse(shard) if shard is not None else None
    with ExitStack() as until_written:
        with LiveView(echo=say, console=console()) as view:
            teller = RunTeller(view)
            place, scenarios = open_place(file, environment, variables, teller.talk(), wait=waiting, allow=allow, built=built)
            with closing(place), lease_for(place, history, lease_name, wait=waiting) as lease:
                chosen = select(scenarios.scenarios, patterns=selection, tags=tags)
                if not chosen:
                    say(f"nothing was run: the selection matches none of {', '.join(item.id for item in scenarios.scenarios)}")
                    return NOTHING_JUDGED
                chosen = share.part(chosen) if share else chosen
                place.permit(chosen, allow=allow)
                hide = place.redactor.text
                conceal(hide)
                signals = until_written.enter_context(minded())
                campaign = Campaign(
                    out=fresh_folder(out),
                    scenarios=as_asked(chosen, repeat=repeat, spread=spread_by, moment=moment),
                    environment=place.description,
                    environment_class=environment_class(place.description),
                    capabilities=place.capabilities,
                    seed=first_seed,
                    subject={key: hide(value) for key, value in about.items()},
                    selection=(*selection, *(f"tag:{tag}" for tag in tags), *((f"shard:{share}",) if share else ())),
                    file=str(file),
                    file_digest=scenarios.digest,
                    was=scenarios.was,
                    options=tuple(map(hide, _options_to_repeat(environment, given, lease_name, allow=allow))),
                    built_from=place.description.path if built else "",
                    ci_run=ci_run_url(os.environ),
                    execute=lease.guarded(place.execute) if lease else place.execute,
                    lease=lease.lease.name if lease else "",
                    fencing=lease.lease.token if lease else 0,
                    listener=teller,
                    control=control,
                    moment=None if moment is None else window(moment, option="--moment"),
                    stopped=signals.stopped,
                )
                carry_out(campaign)
        return conclude(campaign.out, form=form, redactor=place.redactor)


def _options_to_repeat(environment: str | None, given: Sequence[str], lease: str | None, *, allow: bool) -> Iterator[str]:
    """The options that decide what a run is done to. Those that decide when it injects are in its record."""
    for option, values in (("--env", [environment]), ("--var", given), ("--lease", [lease])):
        yield from (word for value in values if value for word in (option, value))
    if allow:
        yield "--allow-commands"


@contextmanager
def lease_for(place: RunTarget, history: str, name: str | None, *, wait: Duration) -> Iterator[HeldLease | None]:
    """Hold the lease that was asked for, or that the environment demands; afterwards it tells in what state the mesh is.

    Raises EnvironmentBusy, EnvironmentDirty, and UsageError where another lease than the demanded one was asked for.
    """
    demanded = place.description.lease
    if name is not None and demanded and name != demanded:
        raise UsageError(
            f"environment {place.description.name} requires the lease {demanded}, but --lease is {name}", hint="remove --lease"
        )
    if not (name or demanded):
        yield None
        return
    from meshkit_chaos.cli.leasing import holding  # noqa: PLC0415  # only whoever holds a lease pays for a database

    if not history.startswith("postgresql"):
        say(f"the lease {name or demanded} is stored in {history}; only jobs that use the same history will wait for this run")
    with holding(history, name or demanded, wait=wait) as lease:
        if isinstance(place, StandingPlace):
            place.held_under(Then(words=lease.given_back_by(), env={HISTORY_VARIABLE: history}))
        try:
            yield lease
        finally:
            lease.dirty = place.left() if isinstance(place, StandingPlace) else ""


def carry_out(campaign: Campaign) -> InvocationVerdict | None:
    """Run it. A log that can no longer be written ends it early; whatever is on disk is judged all the same."""
    runs_in(campaign.out)
    try:
        return run_campaign(campaign, SystemClock())
    except JournalUnwritable as error:
        if not (campaign.out / LOG).exists():
            raise
        say(f"error: {error.message}\nhint: {error.hint}")
        return None


def conclude(out: Path, *, form: str, redactor: Redactor = HIDES_NOTHING) -> int:
    """Derive everything from what is on disk: the same path as ``judge`` and ``report``."""
    recover = f"meshkit-chaos recover {out}"
    results = read_results(out)
    places = write_documents(out, results, recover=recover, redactor=redactor)
    return show(results, places, form=form, recover=recover)


def open_place(
    file: Path,
    environment: str | None,
    given: dict[str, str],
    talk: Talk,
    *,
    wait: Duration,
    allow: bool = False,
    built: Path | None = None,
) -> tuple[RunTarget, ScenarioFile]:
    """Find out where runs happen: an environment file (deployed for each run, or attached), or the id of one that is up."""
    if environment is not None and not Path(environment).is_file() and not {os.sep, "."} & set(environment):
        if not environment_folder(environment).exists():
            hint = (
                "pass an environment file, or start one with `meshkit-chaos env up FILE`; running environments: "
                f"{', '.join(registered()) or 'none'}"
            )
            raise UsageError(f"environment '{environment}' not found", hint=hint)
        if built is not None:
            hint = f"pass --built to the `env up` command that starts {environment}"
            raise UsageError("--built cannot change the binaries of an environment that is already running", hint=hint)
        place = StandingPlace(environment, talk, wait=wait)
        try:
            return place, load_scenarios_for(file, place.description)
        except DocumentError:
            place.close()
            raise
    scenarios, described, _ = load_both(file, Path(environment) if environment else None)
    refuse_undeployed(described, built)
    if is_virtual(described):
        return SimulatedPlace(described, given, talk), scenarios
    if not is_deployed(described):
        state = attach(described, given, environment_id=described.name, allow=allow, wait=wait)
        return StandingPlace(state.id, talk, wait=wait), scenarios
    refusal = None
    try:
        described = as_built(described, built)
    except CannotRun as error:  # it is a result of every scenario: whoever reads results must find it there
        refusal = error
    return DeployedPlace(described, given, talk, refusal=refusal), scenarios


def as_asked(chosen: Sequence[Scenario], *, repeat: int | None, spread: Duration, moment: str | None) -> tuple[Scenario, ...]:
    """The scenarios as the command line changes them. Repeats that would all strike at one moment by mistake are told."""
    asked = tuple(spread_over(repeated(scenario, repeat), spread) for scenario in chosen)
    _refuse_outside(asked, moment)
    same = [one.id for one in asked if not one.spread.ns and any(fault_steps(one.steps))]
    if (repeat or 1) > 1 and moment is None and same:
        say(
            f"{listed(same)}: all {repeat} runs inject at the same point in your system's periodic cycles; add --spread 10s "
            "to vary the offset"
        )
    return asked


def _refuse_outside(scenarios: Sequence[Scenario], moment: str | None) -> None:
    """Raises UsageError for a moment that is in no window of the scenarios, or where nothing strikes."""
    if moment is None:
        return
    at = window(moment, option="--moment")
    for one in scenarios:
        if not any(fault_steps(one.steps)):
            raise UsageError(f"--moment delays the first fault, but the scenario {one.id} has no fault", hint="remove --moment")
        if one.spread.ns and at > one.spread:
            hint = f"choose an earlier offset, or widen the window with --spread {at}"
            raise UsageError(
                f"{one.id} injects within {one.spread} after the baseline, and {at} is outside that window", hint=hint
            )


def repeated(scenario: Scenario, times: int | None) -> Scenario:
    """The scenario with another repeat plan, where one was given."""
    import msgspec  # noqa: PLC0415  # only here

    return scenario if times is None else msgspec.structs.replace(scenario, repeats=Repeats(up_to=times, fail_at=1))


def chosen_seed(seed: int | None, night: int | None) -> int:
    """The one that was asked for, or that of the night, or any."""
    if night is None:
        return secrets.randbelow(10**6) if seed is None else seed
    if seed is not None:
        raise UsageError("--seed and --night cannot be used together, because both set the seed", hint="remove one of them")
    return seed_of_night(night)


def spread_over(scenario: Scenario, spread: Duration) -> Scenario:
    """The scenario with this window to strike in, where it has none of its own."""
    import msgspec  # noqa: PLC0415  # only here

    return scenario if scenario.spread > NO_TIME else msgspec.structs.replace(scenario, spread=spread)


def fresh_folder(out: Path | None, *, parent: Path = Path("chaos-results")) -> Path:
    """The folder for results: ``out``, or a new one in ``parent``.

    Raises UsageError for one that is not empty, EnvironmentDirty if a run in it still has to be undone.
    """
    if out is None:
        return _folder_of_its_own(parent / time.strftime("%Y%m%d-%H%M%S"))
    folder = out
    if folder.exists() and not folder.is_dir():
        raise UsageError(f"{folder} is not a directory", hint="choose a new or empty directory with --out")
    if not folder.exists() or not any(folder.iterdir()):
        return folder
    from meshkit_chaos.cli.recover import runs_to_recover  # noqa: PLC0415  # only for a folder that is in use

    if runs_to_recover(folder):
        raise EnvironmentDirty(f"a run in {folder} crashed and was never rolled back", hint=f"meshkit-chaos recover {folder}")
    raise UsageError(
        f"{folder} is not empty", hint="choose another directory with --out; existing results are never overwritten"
    )


def _folder_of_its_own(folder: Path) -> Path:
    """Made at once, so that two runs that begin in the same second have one each."""
    name = folder.name
    for number in itertools.count(2):
        try:
            folder.mkdir(parents=True)
        except FileExistsError:
            folder = folder.with_name(f"{name}-{number}")
        except OSError:
            break  # whoever writes there says what is wrong
        else:
            break
    return folder


def console() -> Console | None:
    """A terminal to draw on, where there is one. Talk goes to stderr."""
    if not sys.stderr.isatty() or os.environ.get("TERM") == "dumb":
        return None
    from rich.console import Console  # noqa: PLC0415  # only terminals pay for it

    return Console(stderr=True)


class RunTeller:
    """Tells people what happens: reads the journals, and listens to the campaign."""

    def __init__(self, view: LiveView, *, echo: Callable[[str], None] = say) -> None:
        self._view = view
        self._echo = echo
        self._scenario = ""

    def talk(self) -> Talk:
        return Talk(readers=(self._entry,), on_second_signal=self._second_signal)

    def _entry(self, entry: ev.Entry) -> None:
        if isinstance(entry.event, ev.RunStarted):
            self._scenario = entry.event.plan.scenario.id
        self._view.entry(self._scenario, entry)

    def _second_signal(self) -> None:
        self._echo(
            f"the rollback is still running; to force an exit, run kill -9 {os.getpid()} (the watchdog or `meshkit-chaos "
            "recover` then finishes the rollback)"
        )

    def began(self, scenario: Scenario, number: int) -> None:
        most = scenario.repeats.up_to
        count = (
            f" of up to {most}"
            if number <= most
            else f": repeated because an earlier run had no pass or fail verdict (up to {most} are needed)"
        )
        self._echo("" if most == 1 else f"\nrun {number}{count}")

    def judged(self, verdict: Verdict) -> None:
        self._echo(f"          → {verdict.verdict}" + (", without its faults" if verdict.control else ""))

    def refused(self, scenario: Scenario, reason: str) -> None:
        self._echo(f"  {scenario.id} cannot run: {reason}")
