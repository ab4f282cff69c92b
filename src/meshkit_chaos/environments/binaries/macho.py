"""Parses the headers of thin and universal Mach-O files, checking them against the file's size.

The slices of a universal file are combined into one result. Raises ``Malformed`` for headers that point outside the file.
"""

from typing import Final

from msgspec import Struct

from meshkit_chaos.environments.binaries.reader import (
    ByteSource,
    ExecutableHeaders,
    Malformed,
    NotAProgram,
    read_c_string,
    read_exactly,
    to_printable,
    unpack_at,
)

MAGICS: Final = (b"\xcf\xfa\xed\xfe", b"\xce\xfa\xed\xfe")
UNIVERSAL: Final = b"\xca\xfe\xba\xbe"
MAX_SLICES: Final = 16
MAX_COMMANDS: Final = 4096
MAX_COMMAND_BYTES: Final = 4 * 1024 * 1024
MAX_SECTIONS: Final = 256
_CPU_TYPES: Final = {0x01000007: "x64", 0x0100000C: "arm64", 7: "x86", 12: "arm"}
_SEGMENT, _SEGMENT_64, _UUID, _UNIX_THREAD, _MAIN, _SYMTAB = 0x1, 0x19, 0x1B, 0x5, 0x80000028, 0x2
_DYLIBS: Final = (0xC, 0x80000018, 0x8000001F, 0x80000023)
_EXECUTE: Final = 2
_DYLIB_KINDS: Final = (6, 8)


class _Slice(Struct, frozen=True):
    """A byte source for one architecture's slice of a universal Mach-O file."""

    whole: ByteSource
    start: int
    length: int

    @property
    def size(self) -> int:
        return self.length

    def read(self, offset: int, count: int) -> bytes:
        return self.whole.read(self.start + offset, max(0, min(count, self.length - offset)))


def is_universal(source: ByteSource) -> bool:
    """Return whether a file is a universal (multi-architecture) Mach-O file.

    A Java class file starts with the same four bytes, but they are followed by a version, which is never as small as a slice
    count.
    """
    return source.read(0, 4) == UNIVERSAL and 0 < int.from_bytes(source.read(4, 4), "big") <= MAX_SLICES


def read_macho(source: ByteSource) -> ExecutableHeaders:
    """Parse the headers of a thin or universal Mach-O file. Raises Malformed."""
    if not is_universal(source):
        return _read_thin(source)
    count = int.from_bytes(source.read(4, 4), "big")
    parts = []
    for number in range(count):
        _, _, offset, size, _ = unpack_at(source, 8 + number * 20, ">5I", label=f"part {number} of the universal file")
        if offset + size > source.size:
            raise Malformed(
                f"part {number} would end at byte {offset + size}, but the file has {source.size} bytes, so it is truncated"
            )
        parts.append((offset + size, _read_thin(_Slice(source, offset, size))))
    images = [image for _, image in parts]
    first = images[0]
    return ExecutableHeaders(
        format="mach-o",
        platforms=tuple(dict.fromkeys(platform for image in images for platform in image.platforms)),
        executable=all(image.executable for image in images),
        entry=first.entry if all(image.entry for image in images) else "",
        code=all(image.code for image in images),
        sections=tuple(dict.fromkeys(name for image in images for name in image.sections)),
        linked=tuple(dict.fromkeys(name for image in images for name in image.linked)),
        build_id=first.build_id,
        stripped=all(image.stripped for image in images),
        end=max(end for end, _ in parts),
    )


def _read_thin(source: ByteSource) -> ExecutableHeaders:
    """Parse the headers of a single-architecture Mach-O file."""
    if source.read(0, 4) not in MAGICS:
        raise Malformed("a part of the universal file is not a Mach-O file")
    wide = source.read(0, 4) == MAGICS[0]
    _, cpu_type, _, kind, count, size = unpack_at(source, 0, "<6I", label="the Mach-O header")
    if count > MAX_COMMANDS or size > MAX_COMMAND_BYTES:
        raise Malformed(f"the Mach-O header lists {count} load commands in {size} bytes, which is not plausible")
    if kind not in (_EXECUTE, *_DYLIB_KINDS):
        raise NotAProgram(f"the Mach-O file is of type {kind}, neither a program nor a shared library")
    at = 32 if wide else 28
    commands = read_exactly(source, at, size, label="the load commands")
    found = _LoadCommands(end=at + size)
    offset = 0
    for number in range(count):
        if offset + 8 > len(commands):
            raise Malformed(f"load command {number} lies outside the load commands")
        command_type, length = (int.from_bytes(commands[offset + i : offset + i + 4], "little") for i in (0, 4))
        if length < 8 or offset + length > len(commands):
            raise Malformed(f"load command {number} has {length} bytes, but only {len(commands) - offset} remain")
        found.read(command_type, commands[offset : offset + length], source.size)
        offset += length
    return ExecutableHeaders(
        format="mach-o",
        platforms=(f"osx-{_CPU_TYPES.get(cpu_type, f'processor-{cpu_type}')}",),
        executable=kind == _EXECUTE,
        entry="a start command (LC_MAIN or LC_UNIXTHREAD)" if found.starts and found.code else "",
        code=found.code,
        sections=tuple(found.sections),
        linked=tuple(found.linked),
        build_id=found.build_id,
        stripped=not found.symbols,
        end=found.end,
    )


class _LoadCommands:
    """Accumulates the information in a Mach-O file's load commands."""

    def __init__(self, end: int) -> None:
        self.sections: list[str] = []
        self.linked: list[str] = []
        self.build_id = ""
        self.starts = self.code = self.symbols = False
        self.end = end

    def read(self, command_type: int, data: bytes, file_size: int) -> None:
        if command_type in (_SEGMENT, _SEGMENT_64):
            self._add_segment(data, file_size, wide=command_type == _SEGMENT_64)
        elif command_type in _DYLIBS and len(data) >= 12:
            self.linked.append(read_c_string(data, int.from_bytes(data[8:12], "little")))
        elif command_type == _UUID:
            self.build_id = data[8:24].hex()
        elif command_type in (_MAIN, _UNIX_THREAD):
            self.starts = True
        elif command_type == _SYMTAB and len(data) >= 16:
            self.symbols = int.from_bytes(data[12:16], "little") > 0

    def _add_segment(self, data: bytes, file_size: int, *, wide: bool) -> None:
        """Parse a segment's load command, and record its sections, its end and whether it contains code."""
        head, row = (72, 80) if wide else (56, 68)
        if len(data) < head:
            raise Malformed("a segment's load command is too short")
        fields = (40, 48, 8) if wide else (32, 36, 4)
        offset = int.from_bytes(data[fields[0] : fields[0] + fields[2]], "little")
        length = int.from_bytes(data[fields[1] : fields[1] + fields[2]], "little")
        if offset + length > file_size:
            raise Malformed(
                f"a segment would end at byte {offset + length}, but the file has {file_size} bytes, so it is truncated or "
                "damaged"
            )
        protection, count = (int.from_bytes(data[head - 12 + i : head - 8 + i], "little") for i in (0, 4))
        if count > MAX_SECTIONS or head + count * row > len(data):
            raise Malformed(f"a segment lists {count} sections in {len(data)} bytes")
        self.code = self.code or (bool(protection & 4) and length > 0)
        self.sections += [to_printable(data[head + n * row : head + n * row + 16].rstrip(b"\0")) for n in range(count)]
        self.end = max(self.end, offset + length)
