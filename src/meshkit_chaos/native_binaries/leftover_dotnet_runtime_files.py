"""Finds .NET runtime files next to a program, such as those left by an earlier build into the same directory.

The files are only mentioned for information, and never count against the program, which is classified by its own bytes. Files
are recognised by name, except that the contents of a ``.dll`` are checked.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final

RUNTIME_LIBRARY_NAME: Final = re.compile(
    r"(lib)?(coreclr|clrjit|hostfxr|hostpolicy|mscordaccore|mscordbi|monosgen-2\.0)\.(so|dylib|dll)"
)
_MAX_LISTED: Final = 3
_MAX_OPENED: Final = 200


def describe_runtime_files(program: str, names: Iterable[str], *, is_assembly: Callable[[str], bool]) -> tuple[str, ...]:
    """Return one sentence for each kind of .NET runtime file among the names in a program's directory."""
    siblings = sorted(name for name in names if name != program)
    stem = program.removesuffix(".exe")
    manifests = [name for name in siblings if name in (f"{stem}.deps.json", f"{stem}.runtimeconfig.json")]
    parts = [name for name in siblings if RUNTIME_LIBRARY_NAME.fullmatch(name.lower())]
    libraries = [name for name in siblings if name.lower().endswith(".dll") and name not in parts]
    assemblies = [name for name in libraries[:_MAX_OPENED] if is_assembly(name)]
    return (
        *_describe_files(manifests, "a manifest for the .NET runtime"),
        *_describe_files(parts, "a part of the .NET runtime"),
        *_describe_files(assemblies, "an assembly for the .NET runtime"),
    )


def _describe_files(names: list[str], description: str) -> Iterator[str]:
    """Yield a sentence that lists the first few of the files next to a program, or nothing if there are none."""
    if names:
        more = f" and {len(names) - _MAX_LISTED} more" if len(names) > _MAX_LISTED else ""
        lie = "lies" if len(names) == 1 else "lie"
        yield f"{', '.join(names[:_MAX_LISTED])}{more} {lie} next to it: {description}, which is not part of this file"
