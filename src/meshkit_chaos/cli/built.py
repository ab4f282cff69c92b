"""``--built``: run exactly the bytes that a build gave, by their digests, and nothing where that build was not all right."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import click
from msgspec import structs

from meshkit_chaos.errors import BUILD_FAILED, CannotRun, UsageError
from meshkit_chaos.scenario.kinds.table import is_deployed, is_virtual

if TYPE_CHECKING:
    from meshkit_chaos.scenario.environment import EnvironmentDescription

BUILT = click.option(
    "--built",
    type=click.Path(path_type=Path),
    help="Run the binaries that `meshkit-chaos native build` compiled. PATH is that command's --out directory. A binary whose "
    "SHA-256 has changed since the build is rejected.",
)


def refuse_undeployed(described: EnvironmentDescription, built: Path | None) -> None:
    if built is not None and (is_virtual(described) or not is_deployed(described)):
        raise UsageError(f"--built needs an environment that deploys binaries, and kind: {described.kind} does not")


def as_built(described: EnvironmentDescription, built: Path | None) -> EnvironmentDescription:
    """The environment, with the digest of every binary demanded. Raises CannotRun for a build that failed or is of another."""
    if built is None:
        return described
    from meshkit_chaos.cli.native import read_built  # noqa: PLC0415  # only where it is asked for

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
