"""``new``: one more scenario in a scenario file, with its tests, as text: nothing else in the files changes."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeVar

import click

from meshkit_chaos.cli.app import say
from meshkit_chaos.cli.options import duration
from meshkit_chaos.cli.reading import SCENARIOS, load_both, load_environment_alone, read_document, refused
from meshkit_chaos.cli.rehearse import load_test_document
from meshkit_chaos.errors import UsageError
from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.text_files import as_utf8, plain_utf8

if TYPE_CHECKING:
    from meshkit_chaos.campaign.proposing import Proposal
    from meshkit_chaos.scenario.environment import EnvironmentDescription
    from meshkit_chaos.scenario.model import Scenario
    from meshkit_chaos.scenario.sketch import Demand, Sketch
    from meshkit_chaos.slo import Duration

T = TypeVar("T")
_HOLD: Final = "4s"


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
    help="The members to inject the fault into: role=leader, count=1, share=30%, names=a,b, not_role=leader or "
    "dependency=store. Can be repeated.",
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
    help=f"How long the fault stays active.  [default: 1s more than the longest recovery limit, and at least {_HOLD}]",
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
    from meshkit_chaos.scenario import sketch as sketching  # noqa: PLC0415  # start-up time

    text, existing, described = _starting_point(file, environment)
    ids = [scenario.id for scenario in existing]
    target = _read("--target", lambda: sketching.read_target(targets))
    kind = _read("--fault", lambda: sketching.read_fault(fault))
    demands = _demands(slos, existing, text)
    sketch = sketching.Sketch(
        id=_read("ID", lambda: sketching.read_id(name, ids)),
        title=title or f"After {kind} of {', '.join(targets)}: {'; '.join(slos)}",
        fault=kind,
        target=target,
        hold=_hold(kind, hold, demands),
        demands=demands,
        parameters=_read("--with", lambda: sketching.read_parameters(given)),
    )
    text, scenario = _added(sketch, file, text, described)
    _write_both(file, text, scenario, described)
    return 0


def _starting_point(file: Path, environment: Path | None) -> tuple[str, tuple[Scenario, ...], EnvironmentDescription]:
    """Return the file's text, its scenarios and their environment. The file may be missing, or have no scenario yet."""
    from meshkit_chaos.scenario.insertion import quoted  # noqa: PLC0415  # start-up time
    from meshkit_chaos.scenario.yaml_positions import compose  # noqa: PLC0415  # start-up time

    if not file.is_file() or not plain_utf8(read_document(file)).strip():
        if environment is None:
            hint = "to create it, add --env FILE with your environment file; `meshkit-chaos init` writes an example of both"
            raise UsageError(f"the scenario file {file} does not exist or is empty", hint=hint)
        path = os.path.relpath(environment, file.parent)
        return f"version: 1\nenvironment: {quoted(path)}\n", (), load_environment_alone(environment)
    root = compose(read_document(file), path=str(file)).root
    if root is None or not isinstance(root.data, dict) or root.data.get("scenarios"):
        scenarios, described, _ = load_both(file, environment)
        return _text(file), scenarios.scenarios, described
    named = root.data.get("environment")
    if environment is None and not isinstance(named, str):
        raise UsageError(f"{file} does not name an environment", hint="add `environment: FILE` to it, or pass --env FILE")
    return _text(file), (), load_environment_alone(environment or file.parent / str(named))


def _read(option: str, read: Callable[[], T]) -> T:
    try:
        return read()
    except ValueError as error:
        raise UsageError(f"{option}: {error}") from None


def _hold(kind: str, given: str | None, demands: Sequence[Demand]) -> Duration | None:
    """By default the fault outlasts every ``converge`` limit. Otherwise the revert could end the outage and cause a pass."""
    from meshkit_chaos.faults import CATALOGUE  # noqa: PLC0415  # start-up time
    from meshkit_chaos.slo import Duration  # noqa: PLC0415  # start-up time

    if given is None and CATALOGUE[kind].momentary:
        return None
    if given is not None:
        return duration(given, option="--hold")
    limits = [one.within.ns + 10**9 for one in demands if one.form == "converge" and one.within is not None]
    return Duration(max([Duration.parse(_HOLD).ns, *limits]))


def _demands(slos: Sequence[str], existing: Sequence[Scenario], text: str) -> tuple[Demand, ...]:
    from meshkit_chaos.scenario.insertion import keys_at  # noqa: PLC0415  # start-up time
    from meshkit_chaos.scenario.sketch import read_demand  # noqa: PLC0415  # start-up time

    used = {indicator.name: indicator for scenario in existing for indicator in scenario.indicators}
    known = {name: (used[name].query, used[name].band) if name in used else None for name in keys_at(text, "indicators")}
    demands = []
    for slo in slos:
        demand = _read("--slo", lambda slo=slo: read_demand(slo, known))  # type: ignore[misc]  # a default argument binds it
        if demand.query is not None and demand.band is not None:
            known[demand.indicator] = (demand.query, demand.band)
        demands.append(demand)
    return tuple(demands)


def _text(file: Path) -> str:
    return as_utf8(read_document(file)).decode("utf-8")


def _added(sketch: Sketch, file: Path, text: str, described: EnvironmentDescription) -> tuple[str, Scenario]:
    """The file's new text, and the scenario as it will be loaded. Raises what lint would say of it."""
    from meshkit_chaos.environments.refusing import refusals_there  # noqa: PLC0415  # start-up time
    from meshkit_chaos.scenario.insertion import appended, keys_at, spaced  # noqa: PLC0415  # start-up time
    from meshkit_chaos.scenario.load import load_scenarios  # noqa: PLC0415  # start-up time

    shared = keys_at(text, "defaults")
    item = sketch.text(steady_state="steady_state" not in shared, spread="spread" not in shared)
    try:
        for block in sketch.indicators():
            text = appended(text, "indicators", block)
        text = appended(text, "scenarios", ("\n" if spaced(text, "scenarios") else "") + item)
    except ValueError as error:
        parts = [*(f"to `indicators`:\n{block}" for block in sketch.indicators()), f"to `scenarios`:\n{item}"]
        hint = f"nothing was written; add this by hand\n{''.join(parts).rstrip()}"
        raise UsageError(f"{file}: {error}", hint=hint) from None
    loaded = load_scenarios(text.encode(), path=str(file), environment=described, refuse=refusals_there)
    if loaded.value is None:
        raise refused(loaded.errors, {str(file): text.encode()})
    assert loaded.value.scenarios[-1].id == sketch.id
    return text, loaded.value.scenarios[-1]


def _write_both(file: Path, text: str, scenario: Scenario, described: EnvironmentDescription) -> None:
    tests = test_file_of(file)
    shared: dict[str, Any] = {}
    if tests.is_file():
        from meshkit_chaos.scenario.load_tests import shared_parts  # noqa: PLC0415  # start-up time

        load_test_document(tests)  # what is wrong there is told before anything is written
        shared = shared_parts(tests.read_bytes(), path=str(tests))
    proposal = _proposed(scenario, described, shared)
    test_text = _with_tests(tests, file, proposal)
    _replace({file: text} if test_text is None else {file: text, tests: test_text})
    say(f"{file}: scenario {scenario.id} added")
    if test_text is not None:
        say(f"{tests}: {counted(len(proposal.tests), 'test')} added; run with: meshkit-chaos test {tests}")
    if not proposal.passes:
        say(
            f"{tests}: could not generate a test in which {scenario.id} passes; write its tests by hand, with the series "
            "that it queries"
        )
    elif proposal.never_failed:
        say(
            f"{tests}: could not generate a test in which these objectives fail: {', '.join(proposal.never_failed)}; write "
            "one by hand"
        )


def _replace(texts: dict[Path, str]) -> None:
    """Put new texts in place of files: all of them are on the disk before the first is put in its place."""
    fresh = {path.resolve(): path.resolve().with_name(f".{path.name}.new") for path in texts}
    try:
        for path, text in texts.items():
            fresh[path.resolve()].write_bytes(text.encode())
        for path, written in fresh.items():
            if path.exists():
                shutil.copymode(path, written)
            written.replace(path)
    except OSError as error:
        for written in fresh.values():
            written.unlink(missing_ok=True)
        raise UsageError(
            f"{error.filename} cannot be written: {error.strerror}", hint="check the directory's permissions"
        ) from error


def test_file_of(file: Path) -> Path:
    """The test document that belongs to a scenario document: beside it, ``.test`` before its ending."""
    return file.with_name(f"{file.stem}.test{file.suffix}")


def _proposed(scenario: Scenario, described: EnvironmentDescription, shared: dict[str, Any]) -> Proposal:
    from meshkit_chaos.campaign.proposing import propose  # noqa: PLC0415  # start-up time
    from meshkit_chaos.cli.rehearse import short_lived_folder  # noqa: PLC0415  # start-up time

    with tempfile.TemporaryDirectory(dir=short_lived_folder(), prefix="meshkit-chaos-new-") as folder:
        return propose(scenario, described, folder=Path(folder), shared=shared)


def _with_tests(tests: Path, file: Path, proposal: Proposal) -> str | None:
    from meshkit_chaos.scenario.insertion import appended, quoted, spaced  # noqa: PLC0415  # start-up time

    if not proposal.tests:
        return None
    if not tests.is_file():
        items = "\n".join("".join(f"  {line}\n" for line in item.splitlines()) for item in proposal.tests)
        return f"version: 1\nscenarios: {quoted(file.name)}\n\ntests:\n{items}"
    text = _text(tests)
    try:
        for item in proposal.tests:
            gap = "\n" if spaced(text, "tests") else ""
            text = appended(text, "tests", gap + item)
    except ValueError as error:
        hint = (
            "nothing was written; add this to `tests` by hand, then add the scenario again:\n"
            f"{''.join(proposal.tests).rstrip()}"
        )
        raise UsageError(f"{tests}: {error}", hint=hint) from None
    return text
