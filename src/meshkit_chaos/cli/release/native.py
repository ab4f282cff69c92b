"""The ``native verify``, ``build`` and ``compare`` commands, for binaries that are compiled ahead of time."""

from pathlib import Path
from typing import Final

import click

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.files import write_durably
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.logs import logger
from meshkit_chaos.cli.group import CommandGroup
from meshkit_chaos.cli.history.commit_labels import with_stored_commit
from meshkit_chaos.cli.history.options import HISTORY
from meshkit_chaos.cli.options import ALLOW, FORMAT, VARS, format_json, parse_key_values, require_build_environment
from meshkit_chaos.environments.binaries.build_report import compare
from meshkit_chaos.environments.binaries.verification import find_violations, host_platform, verify
from meshkit_chaos.history.model import ResultQuery
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.report.binaries import (
    build_junit,
    format_binary_differences,
    format_build_report,
    format_verification,
)
from meshkit_chaos.run.builds.native import BUILD_RESULT_FILE, build_binaries, read_build_report
from meshkit_chaos.scenario.environment.model import NativeRequirement
from meshkit_chaos.scenario.input_files import load_environment_file
from meshkit_chaos.slo import Ratio
from meshkit_chaos.slo.json_codec import to_plain_data
from meshkit_chaos.verdict.journal.executables import BinaryFacts

EXIT_REJECTED: Final = 1
EXIT_NOTHING_COMPARED: Final = 2


@click.group("native", cls=CommandGroup, epilog="Example: meshkit-chaos native verify out/meshkit")
def native_command() -> None:
    """Build, verify and compare native (ahead-of-time compiled) binaries."""


@native_command.command("verify", epilog="Example: meshkit-chaos native verify out/meshkit --runtime linux-x64 --format json")
@click.argument("paths", nargs=-1, required=True, type=click.Path(path_type=Path))
@click.option(
    "--runtime", metavar="RID", help="The platform that the binaries must be built for.  [default: this machine's platform]"
)
@click.option(
    "--demand",
    type=click.Choice(["required", "embeds-interpreter", "any"]),
    default="required",
    show_default=True,
    help="Which binaries to accept. `required` accepts only native machine code, `embeds-interpreter` also accepts programs "
    "with a bundled interpreter, and `any` accepts every file.",
)
@click.option("--digest", metavar="SHA256", help="The SHA-256 that the file must have (only with one PATH).")
@FORMAT
def verify_command(
    paths: tuple[Path, ...], runtime: str | None, demand: NativeRequirement, digest: str | None, form: str
) -> int:
    """Inspect each file in PATHS without executing it. Report what kind of binary it is, the evidence for that, and whether it
    is accepted.

    Exits with code 0 if all files are accepted, 1 if one is not, and 4 if one cannot be read.
    """
    if digest is not None and len(paths) != 1:
        raise UsageError("--digest applies to a single file", hint="verify the files one by one")
    wanted = runtime or host_platform()
    found = [
        (facts, find_violations(facts, requirement=demand, runtime=wanted, digest=digest or "")) for facts in map(verify, paths)
    ]
    if form == "json":
        click.echo(
            format_json(
                [{**to_plain_data(facts), "accepted": not against, "against": list(against)} for facts, against in found]
            )
        )
    else:
        click.echo("\n".join(format_verification(facts, against) for facts, against in found))
    return EXIT_REJECTED if any(against for _, against in found) else 0


@native_command.command("build", epilog="Example: meshkit-chaos native build --env etcd-load.yaml --out built --allow-commands")
@click.argument("names", nargs=-1)
@click.option(
    "--env",
    "environment",
    callback=require_build_environment,
    type=click.Path(path_type=Path),
    help="The environment file that lists the binaries to build. Required unless there is a project file.",
)
@click.option(
    "--out",
    type=click.Path(path_type=Path),
    default=Path("native-build"),
    show_default=True,
    help="The directory for build results and logs.",
)
@click.option("--junit", type=click.Path(path_type=Path), help="Also write a JUnit report to this file.")
@VARS
@ALLOW
@FORMAT
def build_command(
    names: tuple[str, ...],
    environment: Path,
    out: Path,
    junit: Path | None,
    given: tuple[str, ...],
    allow: bool,
    form: str,
) -> int:
    """Compile and verify the programs listed under `binaries` in an environment file, or only those in NAMES. Each build has
    its own log and timeout.

    The command writes native-build.json. Pass it to `run --built` or `env up --built` to run exactly these binaries.

    Exits with code 0 if every binary meets the environment's requirements, and 1 otherwise.
    """
    described = load_environment_file(environment)
    report = build_binaries(described, names, out=out, variables=parse_key_values(given, option="--var"), allow_commands=allow)
    if junit is not None:
        junit.parent.mkdir(parents=True, exist_ok=True)
        write_durably(junit, build_junit(report))
    click.echo(format_json(to_plain_data(report)) if form == "json" else format_build_report(report))
    return 0 if report.ok else EXIT_REJECTED


@native_command.command("compare", epilog="Example: meshkit-chaos native compare version=1.4.1 native-build --max-growth 10%")
@click.argument("then")
@click.argument("now")
@HISTORY
@click.option("--max-growth", metavar="SHARE", help="Exit with code 1 if a binary grew by more than this, such as 10%.")
@FORMAT
def compare_command(then: str, now: str, history: str, max_growth: str | None, form: str) -> int:
    """Compare the binaries of an older build THEN and a newer build NOW: their size, whether they are native code, and the
    libraries that they need.

    Each argument is a binary, the output of `native build`, or a subject label KEY=VALUE, which selects the binaries of the
    newest matching run in the history.

    Exits with code 1 if a native binary was removed, is no longer native, or grew by more than --max-growth.
    """
    try:
        limit = Ratio.parse(max_growth).value if max_growth is not None else None
    except ValueError as error:
        raise UsageError(f"--max-growth: {error}", hint="write --max-growth 10%") from error
    before, after = _load_binary_facts(then, history), _load_binary_facts(now, history)
    if len(before) == len(after) == 1:  # compare two single files even if their names differ
        before = dict(zip(after, before.values(), strict=True))
    names = dict.fromkeys((*before, *after))
    found = [compare(name, before.get(name), after.get(name)) for name in names]
    if form == "json":
        click.echo(format_json(to_plain_data(found)))
    elif found:
        click.echo(format_binary_differences(found))
    if not found:
        logger.warning("there is no binary on either side")
        return EXIT_NOTHING_COMPARED
    grown = [
        difference.name
        for difference in found
        if limit is not None and difference.growth is not None and difference.growth > limit
    ]
    for name in grown:
        logger.warning(f"{name} grew by more than {max_growth}")
    return EXIT_REJECTED if grown or any(difference.worse for difference in found) else 0


def _load_binary_facts(source: str, history: str) -> dict[str, BinaryFacts | None]:
    """Return the properties of binaries, such as their size and libraries, by name.

    ``source`` is a binary, a result of ``native build``, or a build label KEY=VALUE that selects a run in the history.
    """
    path = Path(source)
    if "=" in source and not path.exists():
        return _load_binaries_from_history(source, history)
    file = path / BUILD_RESULT_FILE if path.is_dir() else path
    if file.suffix != ".json":
        return {file.name: verify(file)}
    return {binary.name: binary.facts for binary in read_build_report(file).binaries}


def _load_binaries_from_history(subject: str, history: str) -> dict[str, BinaryFacts | None]:
    """Return the properties of the binaries of the newest stored run that has the build label ``subject`` (KEY=VALUE).

    Runs that recorded no binaries are skipped. Raises UsageError if none recorded any.
    """
    with open_history(history) as reader:
        labels = with_stored_commit(reader, parse_key_values([subject], option="THEN and NOW"))
        results = reader.results(ResultQuery(subject=labels))
    recorded = [run.executables for result in results for run in result.runs if run.executables]
    if not recorded:
        raise UsageError(
            f"the history has {format_count(len(results), 'result')} for {subject}, but none of them recorded which "
            "binaries were "
            "run",
            hint="binaries are recorded only if the environment file has a `binaries` section; `history list` shows the "
            "stored runs",
        )
    return {facts.name: facts for facts in recorded[0]}
