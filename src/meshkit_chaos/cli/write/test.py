"""The ``test`` command, which checks the verdicts of scenarios against simulated systems and recorded runs."""

from pathlib import Path
from typing import Final

import click

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.cli.options import FORMAT, format_json
from meshkit_chaos.run.scenario_tests.files import load_test_file, run_test_file
from meshkit_chaos.run.scenario_tests.output import format_test_results, results_to_json, results_to_junit
from meshkit_chaos.scenario.project.lookup import current_project

EXIT_TEST_FAILED: Final = 1


@click.command("test", epilog="Example: meshkit-chaos test chaos-scenarios.test.yaml --strict --junit test-results.xml")
@click.argument("files", nargs=-1, type=click.Path(path_type=Path))
@click.option(
    "--strict",
    is_flag=True,
    help="Require every objective that counts towards a verdict to fail in at least one test. This shows that the objective "
    "can detect a problem.",
)
@click.option("--junit", type=click.Path(path_type=Path), help="Also write the results to this file as JUnit XML.")
@FORMAT
def test_command(files: tuple[Path, ...], strict: bool, junit: Path | None, form: str) -> int:
    """Run the scenario tests in FILES (default: the project's test files, or chaos-scenarios.test.yaml).

    A test describes how a simulated system behaves (its `world`), or names a recorded run, and states the expected verdict.
    Simulations run in virtual time, so no member is started and no command is run. The command also lists key objectives that
    no test makes fail.

    Exits with code 0 if every test has the expected result, 1 if one does not, and 4 if a file is invalid.
    """
    loaded = [load_test_file(file) for file in files or current_project().test_files]
    rehearsals = tuple(run_test_file(document, strict=strict) for document in loaded)
    if junit is not None:
        _write_junit_file(junit, results_to_junit(rehearsals))
    if form == "json":
        shown = [results_to_json(rehearsal) for rehearsal in rehearsals]
        click.echo(format_json(shown[0] if len(shown) == 1 else shown))
    else:
        click.echo("\n".join(format_test_results(rehearsal) for rehearsal in rehearsals), nl=False)
    return 0 if all(rehearsal.ok for rehearsal in rehearsals) else EXIT_TEST_FAILED


def _write_junit_file(path: Path, data: bytes) -> None:
    """Write the JUnit report to ``path``. Raises UsageError on failure."""
    try:
        path.write_bytes(data)
    except OSError as error:
        raise UsageError(f"{path} cannot be written: {error.strerror}", hint="choose another file with --junit") from error
