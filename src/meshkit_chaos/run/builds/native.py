"""Build the binaries of an environment, and pin the environment to the digests that a build produced."""

import importlib.metadata
import os
import signal
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import BUILD_FAILED, CannotRun, UsageError
from meshkit_chaos.base.exit_status import note_stop_signal
from meshkit_chaos.base.files import write_durably
from meshkit_chaos.base.git import git_output
from meshkit_chaos.base.logs import logger
from meshkit_chaos.base.redaction.settings import unmask
from meshkit_chaos.environments.binaries.build import BuildContext, build
from meshkit_chaos.environments.binaries.build_report import BuildReport, read_report
from meshkit_chaos.environments.binaries.verification import host_platform
from meshkit_chaos.environments.commands.allowlist import CommandUse, reject_commands
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.templates import merged_vars, render
from meshkit_chaos.scenario.environment.binaries import programs_in_binary
from meshkit_chaos.scenario.environment.model import BinaryDescription, EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed, is_virtual
from meshkit_chaos.slo.json_codec import encode_pretty

BUILD_RESULT_FILE: Final = "native-build.json"
_MAX_RESULT_BYTES: Final = 16 * 1024 * 1024


def build_binaries(
    description: EnvironmentDescription, names: tuple[str, ...], *, out: Path, variables: dict[str, str], allow_commands: bool
) -> BuildReport:
    """Build and verify the named binaries, by default all, and write the logs and the report into ``out``."""
    chosen = _select_binaries(description, names)
    _require_build_permission(description, chosen, allow_commands=allow_commands)
    out.mkdir(parents=True, exist_ok=True)
    (out / BUILD_RESULT_FILE).unlink(missing_ok=True)  # an earlier result must not be mistaken for this build's
    report = _run_builds(description, chosen, out, variables)
    write_durably(out / BUILD_RESULT_FILE, encode_pretty(report))
    return report


def _select_binaries(description: EnvironmentDescription, names: tuple[str, ...]) -> tuple[BinaryDescription, ...]:
    """Return the environment's binaries with the given names, by default all of them.

    Raises UsageError if a name is unknown or the environment has no binaries.
    """
    if not description.binaries:
        raise UsageError(
            f"environment {description.name} has no `binaries`",
            hint="list the programs to build under `binaries:` in the environment file",
        )
    unknown = [name for name in names if name not in description.binaries]
    if unknown:
        known = ", ".join(description.binaries)
        raise UsageError(f"environment {description.name} has no binary {unknown[0]!r}", hint=f"available: {known}")
    return tuple(binary for name, binary in description.binaries.items() if not names or name in names)


def _require_build_permission(
    description: EnvironmentDescription, binaries: tuple[BinaryDescription, ...], *, allow_commands: bool
) -> None:
    """Raise CannotRun if any of the binaries has a build command and commands are not allowed."""
    if not allow_commands:
        uses = [
            CommandUse(f"environment {description.name}, build of {binary.name}", binary.build)
            for binary in binaries
            if binary.build
        ]
        reject_commands(uses)


def _run_builds(
    description: EnvironmentDescription, binaries: tuple[BinaryDescription, ...], out: Path, variables: dict[str, str]
) -> BuildReport:
    """Build the binaries one after another and return the report. A signal kills the current build and raises CannotRun."""
    values = {f"var.{name}": text for name, text in merged_vars(description, variables).items()}
    redactor = Secrets.from_description(description).redactor
    context = BuildContext(
        base=Path(description.path).parent, logs=out, seen=os.environ, clock=SystemClock(), redactor=redactor
    )
    results = []
    old_handlers = {number: signal.signal(number, signal.default_int_handler) for number in (signal.SIGTERM, signal.SIGHUP)}
    try:
        for binary in binaries:
            logger.info(f"{binary.name}: {' '.join(redactor.settings(binary).build) or 'nothing to build'}")
            programs = programs_in_binary(structs.replace(description, vars=description.vars | variables), binary.name)
            results.append(build(binary, path=render(binary.path, values), context=context, programs=programs))
    except KeyboardInterrupt:
        note_stop_signal()
        raise CannotRun("interrupted; the running build was killed, and no result was written") from None
    finally:
        for number, handler in old_handlers.items():
            signal.signal(number, handler)
    is_from_checkout = any(built.command for built in results) and not description.given
    return BuildReport(
        environment=description.name,
        environment_digest=description.digest,
        platform=host_platform(),
        tool=importlib.metadata.version("meshkit-chaos"),
        ok=bool(results) and all(built.ok for built in results),
        binaries=tuple(results),
        commit=git_output(Path(), "rev-parse", "--verify", "HEAD") if is_from_checkout else "",
    )


def read_build_report(path: Path) -> BuildReport:
    """Read the report of ``native build`` from its file or its directory. Raises UsageError if it cannot be read."""
    report_file = path / BUILD_RESULT_FILE if path.is_dir() else path
    try:
        with report_file.open("rb") as file:
            data = file.read(_MAX_RESULT_BYTES)
    except OSError as error:
        raise UsageError(
            f"{report_file} cannot be read: {error.strerror}", hint="pass the --out directory of `meshkit-chaos native build`"
        ) from error
    return read_report(data, path=str(report_file))


def validate_built_option(description: EnvironmentDescription, built: Path | None) -> None:
    """Raise UsageError if ``--built`` (use prebuilt binaries) is given for an environment that deploys no binaries."""
    if built is not None and (is_virtual(description) or not is_deployed(description)):
        raise UsageError(f"--built needs an environment that deploys binaries, and kind: {description.kind} does not")


def pin_built_binaries(description: EnvironmentDescription, built: Path | None) -> EnvironmentDescription:
    """Return the environment with each binary pinned to its digest in the build report at ``built``, if one is given.

    Raises CannotRun if the build failed or does not match the environment, and UsageError if the environment has no binaries.
    """
    if built is None:
        return description
    report = read_build_report(built)
    if not description.binaries:
        raise UsageError(
            f"environment {description.name} has no `binaries` section, which --built requires", hint="remove --built"
        )
    if not report.ok:
        failed = "; ".join(
            f"{binary.name}: {(binary.problems or ('verification failed',))[0]}" for binary in report.binaries if not binary.ok
        )
        raise CannotRun(f"{BUILD_FAILED}, so nothing is deployed: {failed or 'nothing was built'}", hint=f"see {built}")
    digests = {binary.name: binary.facts.digest for binary in report.binaries if binary.facts is not None}
    missing = [name for name in description.binaries if name not in digests]
    if missing:
        hint = "run `native build` without binary names, to build all of them"
        raise CannotRun(f"{built} has no binary {missing[0]!r} of environment {description.name}", hint=hint)
    commands = {binary.name: binary.command for binary in report.binaries}
    for name, binary in description.binaries.items():
        if binary.build and unmask(commands[name], binary.build) != binary.build and report.environment != description.name:
            raise CannotRun(
                f"{built} is a build of {report.environment}, but {description.name} builds {name} with another command",
                hint=f"run `meshkit-chaos native build --env {description.path}`",
            )
        if binary.digest and binary.digest != digests[name]:
            message = f"binary {name}: the environment requires SHA-256 {binary.digest}, but the build produced {digests[name]}"
            raise CannotRun(message, hint="build the required version, or update the digest in the environment file")
    pinned = {name: structs.replace(declared, digest=digests[name]) for name, declared in description.binaries.items()}
    return structs.replace(description, binaries=pinned)
