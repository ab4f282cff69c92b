"""The ``new`` command, which appends a scenario and its tests to existing files and leaves the rest unchanged."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import click

from meshkit_chaos.authoring.new_scenario import append_scenario, read_scenario_file, write_with_tests
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.cli.options import SCENARIO_FILE, parse_duration_option
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.scenario import sketch as new_scenario_text
from meshkit_chaos.scenario.input_files import SCENARIOS
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.sketch import ObjectiveSketch, parse_objective
from meshkit_chaos.scenario.yaml.insertion import keys_at
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.objective import OBJECTIVE_TYPES

_MIN_DEFAULT_HOLD: Final = "4s"


@click.command(
    "new",
    epilog="Example: meshkit-chaos new leader-dies --fault kill --target role=leader "
    "--slo 'sum(etcd_server_is_leader) == 1 within 5s'",
)
@click.argument("name", metavar="ID")
@click.option("--fault", required=True, metavar="KIND", help="The kind of fault, such as kill or pause.")
@click.option(
    "--target",
    "targets",
    required=True,
    multiple=True,
    metavar="KEY=VALUE",
    help="The members to inject the fault into: role=leader, count=1, share=30%, names=a,b, not_role=leader, "
    "node=worker-2, zone=z1, labels=app=redis or dependency=store. Can be repeated.",
)
@click.option(
    "--slo",
    "slos",
    required=True,
    multiple=True,
    metavar="OBJECTIVE",
    help="An objective, written as 'QUERY THRESHOLD within 5s'. Instead of 'within 5s', write 'within 5s of the revert' to "
    "count from the end of the fault, or 'during hold' for the whole time that the fault is active. The name of an existing "
    "indicator can replace the query and threshold. Can be repeated.",
)
@click.option(
    "--with",
    "given",
    multiple=True,
    metavar="NAME=VALUE",
    help="A parameter of the fault, such as delay=100ms. Can be repeated.",
)
@click.option(
    "--hold",
    metavar="DURATION",
    help=f"How long the fault stays active.  [default: 1s more than the longest recovery limit, and at least "
    f"{_MIN_DEFAULT_HOLD}]",
)
@click.option(
    "--title",
    metavar="TEXT",
    help="The title of the scenario: the claim that it tests.  [default: generated from the other options]",
)
@click.option(
    "--file",
    "-f",
    "file",
    type=click.Path(path_type=Path),
    default=Path(SCENARIOS),
    callback=SCENARIO_FILE,
    show_default=True,
    help="The scenario file to add to.",
)
@click.option(
    "--env",
    "environment",
    type=click.Path(path_type=Path),
    help="The environment file to check the scenario against. With this option, a missing scenario file is created.",
)
def new_command(
    name: str,
    fault: str,
    targets: tuple[str, ...],
    slos: tuple[str, ...],
    given: tuple[str, ...],
    hold: str | None,
    title: str | None,
    file: Path,
    environment: Path | None,
) -> int:
    """Add the scenario ID to a scenario file, and its tests to the test file next to it. To create your first scenario file,
    pass --env.

    The existing content of both files, including comments, is preserved. The generated tests are run before they are written:
    one in which the scenario passes, and one for each objective in which that objective fails. Nothing is written if the
    scenario would fail `lint`.
    """
    text, existing, described = read_scenario_file(file, environment)
    ids = [scenario.id for scenario in existing]
    target = _parse_option("--target", lambda: new_scenario_text.parse_target(targets))
    kind = _parse_option("--fault", lambda: new_scenario_text.validate_fault_name(fault))
    demands = _parse_objectives(slos, existing, text)
    sketch = new_scenario_text.ScenarioSketch(
        id=_parse_option("ID", lambda: new_scenario_text.validate_new_scenario_id(name, ids)),
        title=title or f"After {kind} of {', '.join(targets)}: {'; '.join(slos)}",
        fault=kind,
        target=target,
        hold=_choose_hold(kind, hold, demands),
        objectives=demands,
        parameters=_parse_option("--with", lambda: new_scenario_text.parse_fault_parameters(given)),
    )
    text, scenario = append_scenario(sketch, file, text, described)
    write_with_tests(file, text, scenario, described)
    return 0


def _parse_option[T](option: str, parse: Callable[[], T]) -> T:
    """Return the result of ``parse``, converting a ValueError into a UsageError that names the option."""
    try:
        return parse()
    except ValueError as error:
        raise UsageError(f"{option}: {error}") from None


def _choose_hold(kind: str, hold_option: str | None, objectives: Sequence[ObjectiveSketch]) -> Duration | None:
    """Return how long a new scenario's fault stays active: the ``--hold`` value, a default, or None for a momentary fault.

    The default outlasts every time limit that counts from the injection. Otherwise reverting the fault could end the outage and
    cause a pass.
    """
    if hold_option is None and CATALOGUE[kind].momentary:
        return None
    if hold_option is not None:
        return parse_duration_option(hold_option, option="--hold")
    limits = [
        sketch.within.ns + 10**9
        for sketch in objectives
        if OBJECTIVE_TYPES[sketch.form].starts_at == "injection" and sketch.within is not None
    ]
    return Duration(max([Duration.parse(_MIN_DEFAULT_HOLD).ns, *limits]))


def _parse_objectives(slos: Sequence[str], existing: Sequence[Scenario], file_text: str) -> tuple[ObjectiveSketch, ...]:
    """Parse the ``--slo`` options, which may refer to indicators of the scenario file or of an earlier ``--slo``."""
    used = {indicator.name: indicator for scenario in existing for indicator in scenario.indicators}
    known = {name: (used[name].query, used[name].band) if name in used else None for name in keys_at(file_text, "indicators")}
    objectives = []
    for slo in slos:
        objective = _parse_option("--slo", lambda slo=slo: parse_objective(slo, known))  # type: ignore[misc]  # the default argument binds the loop variable
        if objective.query is not None and objective.band is not None:
            known[objective.indicator] = (objective.query, objective.band)
        objectives.append(objective)
    return tuple(objectives)
