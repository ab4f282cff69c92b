"""Build the binaries of an environment, and pin the environment to the digests that a build produced."""

from __future__ import annotations

import importlib.metadata
import os
import signal
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.durable_files import write_durably
from meshkit_chaos.errors import BUILD_FAILED, CannotRun, UsageError
from meshkit_chaos.json_codec import encode_pretty
from meshkit_chaos.logs import logger
from meshkit_chaos.native.build_report import BuildReport
from meshkit_chaos.scenario.environment import BinaryDescription, EnvironmentDescription
from meshkit_chaos.scenario.kinds.registry import is_deployed, is_virtual

BUILD_RESULT: Final = "native-build.json"
_MOST_RESULT_BYTES: Final = 16 * 1024 * 1024


def build_binaries(
    described: EnvironmentDescription, names: tuple[str, ...], *, out: Path, variables: dict[str, str], allow_commands: bool
) -> BuildReport:
    """Build and verify the named binaries, by default all, and write the logs and the report into ``out``."""
    chosen = _chosen(described, names)
    _permit(described, chosen, allow=allow_commands)
    out.mkdir(parents=True, exist_ok=True)
    (out / BUILD_RESULT).unlink(missing_ok=True)  # an earlier result must not be mistaken for this build's
    report = _carried_out(described, chosen, out, variables)
    write_durably(out / BUILD_RESULT, encode_pretty(report))
    return report


def _chosen(described: EnvironmentDescription, names: tuple[str, ...]) -> tuple[BinaryDescription, ...]:
    """Return the environment's binaries with the given names, by default all of them.

    Raises UsageError if a name is unknown or the environment has no binaries.
    """
    if not described.binaries:
        raise UsageError(
            f"environment {described.name} has no `binaries`",
            hint="list the programs to build under `binaries:` in the environment file",
        )
    unknown = [name for name in names if name not in described.binaries]
    if unknown:
        known = ", ".join(described.binaries)
        raise UsageError(f"environment {described.name} has no binary {unknown[0]!r}", hint=f"available: {known}")
    return tuple(binary for name, binary in described.binaries.items() if not names or name in names)


def _permit(described: EnvironmentDescription, chosen: tuple[BinaryDescription, ...], *, allow: bool) -> None:
    """Raise CannotRun if any of the binaries has a build command and commands are not allowed."""
    from meshkit_chaos.environments.command_allowlist import CommandUse, reject_commands  # noqa: PLC0415  # start-up time

    if not allow:
        uses = [CommandUse(f"environment {described.name}, build of {one.name}", one.build) for one in chosen if one.build]
        reject_commands(uses)


def _carried_out(
    described: EnvironmentDescription, chosen: tuple[BinaryDescription, ...], out: Path, given: dict[str, str]
) -> BuildReport:
    """Build the binaries one after another and return the report. A signal kills the current build and raises CannotRun."""
    from meshkit_chaos.clock import SystemClock  # noqa: PLC0415  # start-up time
    from meshkit_chaos.environments.template_values import merged_vars  # noqa: PLC0415  # start-up time
    from meshkit_chaos.environments.templates import render  # noqa: PLC0415  # start-up time
    from meshkit_chaos.native.build import BuildContext, build  # noqa: PLC0415  # start-up time
    from meshkit_chaos.native.build_report import BuildReport  # noqa: PLC0415  # start-up time
    from meshkit_chaos.native.verify import host_platform  # noqa: PLC0415  # start-up time

    values = {f"var.{name}": text for name, text in merged_vars(described, given).items()}
    place = BuildContext(base=Path(described.path).parent, logs=out, seen=os.environ, clock=SystemClock())
    done = []
    before = {number: signal.signal(number, signal.default_int_handler) for number in (signal.SIGTERM, signal.SIGHUP)}
    try:
        for binary in chosen:
            logger.info(f"{binary.name}: {' '.join(binary.build) or 'nothing to build'}")
            done.append(build(binary, path=render(binary.path, values), context=place))
    except KeyboardInterrupt:
        raise CannotRun("interrupted; the running build was killed, and no result was written") from None
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
    return BuildReport(
        environment=described.name,
        environment_digest=described.digest,
        platform=host_platform(),
        tool=importlib.metadata.version("meshkit-chaos"),
        ok=bool(done) and all(one.ok for one in done),
        binaries=tuple(done),
    )


def read_built(path: Path) -> BuildReport:
    """Read the report of ``native build`` from its file or its directory. Raises UsageError if it cannot be read."""
    from meshkit_chaos.native.build_report import read_report  # noqa: PLC0415  # start-up time

    document = path / BUILD_RESULT if path.is_dir() else path
    try:
        with document.open("rb") as file:
            data = file.read(_MOST_RESULT_BYTES)
    except OSError as error:
        raise UsageError(
            f"{document} cannot be read: {error.strerror}", hint="pass the --out directory of `meshkit-chaos native build`"
        ) from error
    return read_report(data, path=str(document))


def refuse_undeployed(described: EnvironmentDescription, built: Path | None) -> None:
    """Raise UsageError if ``--built`` is given for an environment that does not deploy binaries."""
    if built is not None and (is_virtual(described) or not is_deployed(described)):
        raise UsageError(f"--built needs an environment that deploys binaries, and kind: {described.kind} does not")


def as_built(described: EnvironmentDescription, built: Path | None) -> EnvironmentDescription:
    """Return the environment with each binary pinned to its digest in the build report at ``built``, if one is given.

    Raises CannotRun if the build failed or does not match the environment, and UsageError if the environment has no binaries.
    """
    if built is None:
        return described
    report = read_built(built)
    if not described.binaries:
        raise UsageError(
            f"environment {described.name} has no `binaries` section, which --built requires", hint="remove --built"
        )
    if not report.ok:
        failed = "; ".join(
            f"{one.name}: {(one.problems or ('verification failed',))[0]}" for one in report.binaries if not one.ok
        )
        raise CannotRun(f"{BUILD_FAILED}, so nothing is deployed: {failed or 'nothing was built'}", hint=f"see {built}")
    digests = {one.name: one.facts.digest for one in report.binaries if one.facts is not None}
    missing = [name for name in described.binaries if name not in digests]
    if missing:
        hint = "run `native build` without binary names, to build all of them"
        raise CannotRun(f"{built} has no binary {missing[0]!r} of environment {described.name}", hint=hint)
    for name, binary in described.binaries.items():
        if binary.digest and binary.digest != digests[name]:
            said = f"binary {name}: the environment requires SHA-256 {binary.digest}, but the build produced {digests[name]}"
            raise CannotRun(said, hint="build the required version, or update the digest in the environment file")
    demanded = {name: structs.replace(one, digest=digests[name]) for name, one in described.binaries.items()}
    return structs.replace(described, binaries=demanded)
