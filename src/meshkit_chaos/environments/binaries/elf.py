"""Parses the headers of 32-bit and 64-bit ELF files of either byte order, checking them against the file's size.

Raises ``Malformed`` for headers that point outside the file or have implausible counts, so parsing takes bounded time for any
input.
"""

from collections.abc import Iterator
from typing import Final, Literal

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

MAGIC: Final = b"\x7fELF"
MAX_SEGMENTS: Final = 1024
MAX_SECTIONS: Final = 4096
"""Object files may have more, but a linked program has only a few dozen."""
MAX_DYNAMIC_ENTRIES: Final = 4096
MAX_NOTES: Final = 64
MAX_TABLE_BYTES: Final = 16 * 1024 * 1024
_MAX_NOTE_BYTES: Final = 64 * 1024
_MACHINES: Final = {
    3: "x86",
    62: "x64",
    40: "arm",
    183: "arm64",
    243: "riscv64",
    22: "s390x",
    21: "ppc64le",
    258: "loongarch64",
}
_SYSTEMS: Final = {0: "linux", 3: "linux", 2: "netbsd", 6: "solaris", 9: "freebsd", 12: "openbsd"}
_LOAD, _DYNAMIC, _INTERP, _NOTE = 1, 2, 3, 4
_NEEDED, _STRTAB, _STRSZ, _FLAGS_1 = 1, 5, 10, 0x6FFFFFFB
_PIE: Final = 0x08000000
_NOBITS: Final = 8
_EXEC, _DYN = 2, 3
_GNU_BUILD_ID: Final = 3


class _Layout(Struct, frozen=True):
    """The byte order of an ELF file, and whether it is 64-bit (``wide``)."""

    order: str
    wide: bool

    def read(self, source: ByteSource, offset: int, *, wide: str, narrow: str, label: str) -> tuple[int, ...]:
        """Unpack integers at an offset, with the ``wide`` struct format for 64-bit files or else the ``narrow`` one."""
        return unpack_at(source, offset, self.order + (wide if self.wide else narrow), label=label)


class _Segment(Struct, frozen=True):
    """An ELF program header, which describes one segment. ``held`` is the segment's size in the file, in bytes."""

    kind: int
    flags: int
    offset: int
    address: int
    held: int


class _Section(Struct, frozen=True):
    """An ELF section header."""

    name: str
    kind: int
    offset: int
    size: int


def read_elf(source: ByteSource) -> ExecutableHeaders:
    """Parse the headers of an ELF file. Raises Malformed."""
    identity = read_exactly(source, 0, 16, label="the ELF header")
    if identity[4] not in (1, 2) or identity[5] not in (1, 2):
        raise Malformed(f"the ELF header has class {identity[4]} and byte order {identity[5]}; expected 1 or 2 for each")
    layout = _Layout("<" if identity[5] == 1 else ">", identity[4] == 2)
    head = layout.read(source, 16, wide="HHIQQQIHHHHHH", narrow="HHIIIIIHHHHHH", label="the ELF header")
    kind, machine, _, entry, segments_at, sections_at, _, _, segment_size, segment_count, section_size, section_count, names = (
        head
    )
    if kind not in (_EXEC, _DYN):
        raise NotAProgram(f"the ELF file is of type {kind}, neither a program nor a shared library")
    segments = tuple(_read_segments(source, layout, segments_at, segment_size, segment_count))
    sections = tuple(_read_sections(source, layout, sections_at, section_size, section_count, names)) if sections_at else ()
    dynamic, linked = _read_dynamic_section(source, layout, segments)
    loader = _read_loader_path(source, next((segment for segment in segments if segment.kind == _INTERP), None))
    musl = "musl-" if "/ld-musl-" in loader else ""
    system = _SYSTEMS.get(identity[7], f"system-{identity[7]}")
    order = "" if identity[5] == 1 else "-big-endian"
    return ExecutableHeaders(
        format="elf",
        platforms=(f"{system}-{musl}{_MACHINES.get(machine, f'machine-{machine}')}{order}",),
        executable=kind == _EXEC or bool(dynamic.get(_FLAGS_1, 0) & _PIE) or bool(loader),
        entry=_describe_entry_point(entry, segments),
        code=any(segment.kind == _LOAD and segment.flags & 1 and segment.held for segment in segments),
        sections=tuple(section.name for section in sections),
        linked=linked,
        loader=loader,
        build_id=_read_build_id(source, layout, segments),
        stripped=not any(section.name == ".symtab" for section in sections),
        static=not linked and not loader,
        comments=_read_comments(source, sections),
        end=_end_offset(
            segments, sections, sections_at + section_size * section_count, segments_at + segment_size * segment_count
        ),
    )


def _read_segments(source: ByteSource, layout: _Layout, table_offset: int, entry_size: int, count: int) -> Iterator[_Segment]:
    if not count or count > MAX_SEGMENTS or entry_size < (56 if layout.wide else 32):
        raise Malformed(f"the ELF header lists {count} segments of {entry_size} bytes, which is not plausible")
    for number in range(count):
        label = f"segment {number}"
        if layout.wide:
            kind, flags, offset, address, _, file_size, _, _ = unpack_at(
                source, table_offset + number * entry_size, f"{layout.order}IIQQQQQQ", label=label
            )
        else:
            kind, offset, address, _, file_size, _, flags, _ = unpack_at(
                source, table_offset + number * entry_size, f"{layout.order}8I", label=label
            )
        if kind in (_LOAD, _DYNAMIC, _INTERP) and offset + file_size > source.size:
            raise Malformed(
                f"{label} would end at byte {offset + file_size}, but the file has {source.size} bytes, so it is truncated "
                "or damaged"
            )
        yield _Segment(kind, flags, offset, address, file_size)


def _read_sections(
    source: ByteSource, layout: _Layout, table_offset: int, entry_size: int, count: int, names_index: int
) -> Iterator[_Section]:
    if count > MAX_SECTIONS or entry_size != (64 if layout.wide else 40):
        raise Malformed(f"the ELF header lists {count} sections of {entry_size} bytes, which is not plausible")
    form = f"{layout.order}IIQQQQIIQQ" if layout.wide else f"{layout.order}10I"
    rows = [
        unpack_at(source, table_offset + number * entry_size, form, label=f"the header of section {number}")
        for number in range(count)
    ]
    if not rows or names_index >= len(rows):
        return
    table = read_exactly(
        source, rows[names_index][4], min(rows[names_index][5], MAX_TABLE_BYTES), label="the names of the sections"
    )
    for row in rows[1:]:  # the first header is reserved, and patchelf can leave garbage in it
        name, kind, _, _, offset, file_size = row[:6]
        if kind not in (0, _NOBITS) and offset + file_size > source.size:
            raise Malformed(
                f"section {read_c_string(table, name)!r} would end at byte {offset + file_size}, but the file has "
                f"{source.size} bytes"
            )
        yield _Section(read_c_string(table, name), kind, offset, file_size)


def _read_dynamic_section(
    source: ByteSource, layout: _Layout, segments: tuple[_Segment, ...]
) -> tuple[dict[int, int], tuple[str, ...]]:
    """Return the values of the ELF dynamic section by tag, and the names of the linked libraries."""
    segment = next((segment for segment in segments if segment.kind == _DYNAMIC), None)
    if segment is None:
        return {}, ()
    width = 16 if layout.wide else 8
    values: dict[int, int] = {}
    needed: list[int] = []
    for number in range(min(segment.held // width, MAX_DYNAMIC_ENTRIES)):
        tag, value = layout.read(source, segment.offset + number * width, wide="QQ", narrow="II", label="the dynamic section")
        if tag == 0:
            break
        if tag == _NEEDED:
            needed.append(value)
        values[tag] = value
    if not needed:
        return values, ()
    at = _address_to_offset(values.get(_STRTAB, -1), segments)
    if at is None:
        raise Malformed("the names of the linked libraries are outside every segment")
    table = read_exactly(source, at, min(values.get(_STRSZ, 0), MAX_TABLE_BYTES), label="the names of the linked libraries")
    return values, tuple(read_c_string(table, value) for value in needed)


def _address_to_offset(address: int, segments: tuple[_Segment, ...]) -> int | None:
    """Convert a virtual address to a file offset. Return None if no loaded segment contains it."""
    for segment in segments:
        if segment.kind == _LOAD and segment.address <= address < segment.address + segment.held:
            return segment.offset + address - segment.address
    return None


def _describe_entry_point(address: int, segments: tuple[_Segment, ...]) -> str:
    """Describe the entry point if it lies in an executable segment, otherwise return ""."""
    for segment in segments:
        if segment.kind == _LOAD and segment.flags & 1 and segment.address <= address < segment.address + segment.held:
            return f"entry point 0x{address:x} in an executable segment" if address else ""
    return ""


def _read_loader_path(source: ByteSource, segment: _Segment | None) -> str:
    """Return the path of the dynamic linker in an INTERP segment, or "" if there is no such segment."""
    if segment is None:
        return ""
    return to_printable(read_exactly(source, segment.offset, min(segment.held, 4096), label="the loader's name").rstrip(b"\0"))


def _read_build_id(source: ByteSource, layout: _Layout, segments: tuple[_Segment, ...]) -> str:
    for segment in [segment for segment in segments if segment.kind == _NOTE][:MAX_NOTES]:
        if segment.offset + segment.held > source.size:
            continue
        data = read_exactly(source, segment.offset, min(segment.held, _MAX_NOTE_BYTES), label="a note")
        if found := _parse_gnu_build_id(data, layout.order):
            return found
    return ""


def _parse_gnu_build_id(data: bytes, order: str) -> str:
    """Return the GNU build id in the data of a note segment as hex, or "" if there is none."""
    offset = 0
    byte_order: Literal["little", "big"] = "little" if order == "<" else "big"
    while offset + 12 <= len(data):
        name, size, kind = (int.from_bytes(data[offset + i : offset + i + 4], byte_order) for i in (0, 4, 8))
        start = offset + 12 + (name + 3) // 4 * 4
        if kind == _GNU_BUILD_ID and data[offset + 12 : offset + 16] == b"GNU\0" and name == 4:
            return data[start : start + min(size, 64)].hex()
        offset = start + (size + 3) // 4 * 4
    return ""


def _read_comments(source: ByteSource, sections: tuple[_Section, ...]) -> tuple[str, ...]:
    section = next((section for section in sections if section.name == ".comment" and section.kind != _NOBITS), None)
    if section is None:
        return ()
    data = read_exactly(source, section.offset, min(section.size, 64 * 1024), label="the section .comment")
    return tuple(dict.fromkeys(to_printable(text) for text in data.split(b"\0") if text))[:20]


def _end_offset(segments: tuple[_Segment, ...], sections: tuple[_Section, ...], *table_ends: int) -> int:
    """Return the offset just after the last byte that the ELF headers account for."""
    ends = [segment.offset + segment.held for segment in segments if segment.kind == _LOAD]
    ends += [section.offset + section.size for section in sections if section.kind not in (0, _NOBITS)]
    return max((*ends, *table_ends))
