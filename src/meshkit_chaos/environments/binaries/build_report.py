"""The JSON report of ``native build`` (schema 1), and the differences between two builds."""

from typing import Literal

import msgspec
from msgspec import Struct

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.slo.json_codec import decode
from meshkit_chaos.verdict.journal.executables import BinaryFacts


class Difference(Struct, frozen=True, kw_only=True):
    """The changes between an earlier and a current build of one binary.

    ``growth`` is relative to the earlier size, such as 0.1 for 10% more, and None if there is no earlier size. ``worse`` means
    that the binary is no longer native, or was removed.
    """

    name: str
    then: BinaryFacts | None
    now: BinaryFacts | None
    growth: float | None = None
    worse: bool = False
    changes: tuple[str, ...] = ()


def compare(name: str, then: BinaryFacts | None, now: BinaryFacts | None) -> Difference:
    """Return the differences between two builds of a binary. An added or removed binary also counts as a change."""
    if then is None or now is None:
        change = "added" if then is None else "removed"
        return Difference(name=name, then=then, now=now, changes=(change,), worse=now is None)
    if then.digest == now.digest and then.digest:
        return Difference(name=name, then=then, now=now, growth=0.0)
    growth = (now.size - then.size) / then.size if then.size else None
    share = f" ({growth:+.1%})" if growth is not None else ""
    changes = [f"size {then.size} → {now.size} bytes{share}"] if then.size != now.size else ["different content, same size"]
    for attribute in ("binary_class", "toolchain", "platforms", "static", "stripped"):
        old, new = getattr(then, attribute), getattr(now, attribute)
        if old != new:
            changes.append(f"{attribute.removeprefix('binary_')} {_format_value(old)} → {_format_value(new)}")
    changes += [f"now needs {library}" for library in now.linked if library not in then.linked]
    changes += [f"no longer needs {library}" for library in then.linked if library not in now.linked]
    if then.sbom and not now.sbom:
        changes.append("no longer has a software bill of materials")
    worse = then.binary_class == "native" and now.binary_class != "native"
    return Difference(name=name, then=then, now=now, growth=growth, worse=worse, changes=tuple(changes))


def _format_value(value: object) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, tuple):
        return ", ".join(map(str, value)) or "none"
    return str(value) or "unknown"


# The JSON report of ``native build`` (schema 1), which pipelines, gates and later runs read.
#
# A binary is OK only if it was examined and has no problems. An unreadable report is an error, never a pass.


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
