"""The format-independent header information that the ELF, Mach-O and PE parsers return."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct


class ExecutableHeaders(Struct, frozen=True, kw_only=True):
    """The information in the headers of an ELF, Mach-O or PE file.

    ``end`` is the offset just after everything that the headers account for. ``comments`` are compiler identifications.
    ``managed`` means that the file has the header of a .NET assembly. ``entry`` describes the entry point, and is empty if
    there is no machine code there. ``code`` is true if the file contains any machine code.
    """

    format: Literal["elf", "mach-o", "pe"]
    platforms: tuple[str, ...]
    executable: bool
    entry: str
    code: bool
    sections: tuple[str, ...] = ()
    linked: tuple[str, ...] = ()
    loader: str = ""
    build_id: str = ""
    stripped: bool = False
    static: bool = False
    managed: bool = False
    comments: tuple[str, ...] = ()
    end: int = 0
