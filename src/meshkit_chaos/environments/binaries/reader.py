"""Bounds-checked reading of untrusted bytes, and the header information that the ELF, Mach-O and PE parsers return.

An offset or size outside the source raises ``Malformed``. Whatever a header claims, nothing is read beyond the source or beyond
the requested size.
"""

import hashlib
import struct
from collections.abc import Mapping
from typing import Final, Literal, Protocol

from msgspec import Struct

CHUNK: Final = 1 << 20
MAX_NAME_BYTES: Final = 255
"""Thousands of names may overlap in one table, so each is limited to keep the total small."""


class Malformed(ValueError):
    """A file's structure is invalid. The message gives the location and what was expected."""


class ByteSource(Protocol):
    """A sequence of bytes with a known size that is read by offset."""

    @property
    def size(self) -> int: ...

    def read(self, offset: int, count: int) -> bytes:
        """Return up to ``count`` bytes from ``offset``, or fewer at the end of the source."""
        ...


class NotAProgram(Malformed):
    """The file is intact, but is neither a program nor a shared library, such as an object file or a core dump."""


class MemorySource(Struct, frozen=True):
    """A byte source that is held in memory."""

    data: bytes

    @property
    def size(self) -> int:
        return len(self.data)

    def read(self, offset: int, count: int) -> bytes:
        return self.data[offset : offset + count]


def read_exactly(source: ByteSource, offset: int, count: int, *, label: str) -> bytes:
    """Return exactly ``count`` bytes from an offset. Raises Malformed, naming ``label``, if any are missing."""
    if offset < 0 or count < 0 or offset + count > source.size:
        raise Malformed(
            f"{label} would end at byte {offset + count}, but the file has {source.size} bytes, so it is truncated or damaged"
        )
    found = source.read(offset, count)
    if len(found) != count:
        raise Malformed(f"{label} could not be read: the file shrank while it was being read")
    return found


def unpack_at(source: ByteSource, offset: int, fmt: str, *, label: str) -> tuple[int, ...]:
    """Unpack integers at an offset with a ``struct`` format. Raises Malformed."""
    return struct.unpack(fmt, read_exactly(source, offset, struct.calcsize(fmt), label=label))


def read_c_string(table: bytes, offset: int) -> str:
    """Return the NUL-terminated string at an offset, cut to the maximum name length. Empty if the offset is out of range."""
    if not 0 <= offset < len(table):
        return ""
    end = table.find(b"\0", offset, offset + MAX_NAME_BYTES)
    return to_printable(table[offset : end if end >= 0 else min(len(table), offset + MAX_NAME_BYTES)])


def to_printable(data: bytes) -> str:
    """Decode untrusted bytes for display, escaping every unprintable character."""
    text = data.decode("utf-8", errors="backslashreplace")
    return "".join(char if char.isprintable() else f"\\x{ord(char):02x}" for char in text)


class ScanResult(Struct, frozen=True):
    """The result of one pass over a file: its SHA-256, and the first offset of each signature that occurs in it."""

    digest: str
    marks: Mapping[str, int]


def scan_bytes(source: ByteSource, signatures: Mapping[str, bytes]) -> ScanResult:
    """Hash a source and search it for signatures in a single pass, so that both results describe the same bytes."""
    digest = hashlib.sha256()
    pending = dict(signatures)
    found: dict[str, int] = {}
    overlap = max(map(len, signatures.values()), default=1) - 1
    rest = b""
    offset = 0
    while chunk := source.read(offset, CHUNK):
        digest.update(chunk)
        window = rest + chunk
        for name, needle in list(pending.items()):
            at = window.find(needle)
            if at >= 0:
                found[name] = offset - len(rest) + at
                del pending[name]
        rest = window[-overlap:] if overlap else b""
        offset += len(chunk)
    if offset != source.size:
        raise Malformed(f"the file changed while it was being read: it had {source.size} bytes, but {offset} were read")
    return ScanResult(digest.hexdigest(), found)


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
