"""The JSON report of ``native build`` (schema 1), which pipelines, gates and later runs read.

A binary is OK only if it was examined and has no problems. An unreadable report is an error, never a pass.
"""

from __future__ import annotations

from typing import Literal

import msgspec
from msgspec import Struct

from meshkit_chaos.errors import UsageError
from meshkit_chaos.json_codec import decode
from meshkit_chaos.run_journal.executable_info import BinaryFacts


class BuiltBinary(Struct, frozen=True, kw_only=True):
    """The result of building and verifying one binary.

    ``command`` is empty if the file was only verified. ``log`` is relative to the report. ``unchanged`` means that the file had
    the same content before the build.
    """

    name: str
    ok: bool
    problems: tuple[str, ...]
    command: tuple[str, ...] = ()
    seconds: float = 0.0
    log: str = ""
    unchanged: bool = False
    facts: BinaryFacts | None = None


class BuildReport(Struct, frozen=True, kw_only=True, tag_field="document", tag="native-build"):
    """The results for all binaries of an environment. ``ok`` is true only if there is at least one and all are OK."""

    schema: Literal[1] = 1
    environment: str
    environment_digest: str
    platform: str
    tool: str
    ok: bool
    binaries: tuple[BuiltBinary, ...]
    commit: str = ""
    """The commit that was checked out. Empty if nothing was built, or if ``--var`` may have selected other sources."""


def read_report(data: bytes, *, path: str) -> BuildReport:
    """Parse a build report. Raises UsageError if the data is not a valid report or contradicts itself."""
    try:
        report = decode(data, BuildReport)
    except (msgspec.MsgspecError, ValueError) as error:
        raise UsageError(
            f"{path} is not a result of `native build`: {error}", hint="create one with `native build --out`"
        ) from error
    all_ok = bool(report.binaries) and all(
        binary.ok and binary.facts is not None and not binary.problems for binary in report.binaries
    )
    if report.ok and not all_ok:
        raise UsageError(f"{path} reports success, but lists a binary that failed", hint="build again")
    return report
