"""Compares two builds of a binary by size, class, platform and linked libraries. Only differences are reported."""

from __future__ import annotations

from msgspec import Struct

from meshkit_chaos.run_journal.executable_info import BinaryFacts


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
