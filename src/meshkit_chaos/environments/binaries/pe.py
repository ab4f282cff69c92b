"""Parses the headers of Windows PE files, checking them against the file's size.

The result also shows whether the file is a .NET assembly. Raises ``Malformed`` for headers that point outside the file.
"""

from typing import Final

from msgspec import Struct

from meshkit_chaos.environments.binaries.reader import (
    ByteSource,
    ExecutableHeaders,
    Malformed,
    read_c_string,
    read_exactly,
    to_printable,
    unpack_at,
)

MAGIC: Final = b"MZ"
MAX_SECTIONS: Final = 96
"""The most sections that Windows loads."""
MAX_IMPORTS: Final = 512
_MACHINES: Final = {0x8664: "x64", 0xAA64: "arm64", 0x14C: "x86", 0x1C4: "arm"}
_EXECUTABLE, _LIBRARY = 0x0002, 0x2000
_HOLDS_CODE: Final = 0x20000000
_IMPORTS, _CERTIFICATES, _ASSEMBLY = 1, 4, 14
_DIRECTORY_OFFSETS: Final = {0x10B: 96, 0x20B: 112}


class _Section(Struct, frozen=True):
    """A PE section header. ``held`` is the section's size in the file."""

    name: str
    address: int
    offset: int
    held: int
    flags: int


def read_pe(source: ByteSource) -> ExecutableHeaders:
    """Parse the headers of a Windows PE file. Raises Malformed."""
    (at,) = unpack_at(source, 0x3C, "<I", label="the offset of the PE header")
    if read_exactly(source, at, 4, label="the PE header") != b"PE\0\0":
        raise Malformed(f"there is no PE header at byte {at}: it is a DOS program, or damaged")
    machine, count, _, symbols, _, size, flags = unpack_at(source, at + 4, "<HHIIIHH", label="the PE header")
    if count > MAX_SECTIONS:
        raise Malformed(f"the PE header lists {count} sections; at most {MAX_SECTIONS} can be loaded")
    start = at + 24
    (form,) = unpack_at(source, start, "<H", label="the optional header")
    if form not in _DIRECTORY_OFFSETS:
        raise Malformed(f"the optional header is of form 0x{form:x}; expected 0x10b or 0x20b")
    (entry,) = unpack_at(source, start + 16, "<I", label="the entry point")
    directories = _read_directories(source, start, _DIRECTORY_OFFSETS[form])
    sections = tuple(_read_section(source, start + size + number * 40, number) for number in range(count))
    certificates = directories.get(_CERTIFICATES, (0, 0))
    return ExecutableHeaders(
        format="pe",
        platforms=(f"win-{_MACHINES.get(machine, f'machine-{machine:#x}')}",),
        executable=bool(flags & _EXECUTABLE) and not flags & _LIBRARY,
        entry=_describe_entry_point(entry, sections),
        code=any(section.flags & _HOLDS_CODE and section.held for section in sections),
        sections=tuple(section.name for section in sections),
        linked=_read_imports(source, directories.get(_IMPORTS, (0, 0)), sections),
        stripped=symbols == 0,
        managed=directories.get(_ASSEMBLY, (0, 0))[0] != 0,
        end=max((sum(certificates), *(section.offset + section.held for section in sections))),
    )


def _read_directories(source: ByteSource, header_offset: int, table_offset: int) -> dict[int, tuple[int, int]]:
    """Return the address and size of each data directory in the PE optional header, by index."""
    (count,) = unpack_at(source, header_offset + table_offset - 4, "<I", label="the count of directories")
    return {
        number: (found[0], found[1])
        for number in range(min(count, 16))
        for found in [unpack_at(source, header_offset + table_offset + number * 8, "<II", label=f"directory {number}")]
    }


def _read_section(source: ByteSource, header_offset: int, number: int) -> _Section:
    name = read_exactly(source, header_offset, 8, label=f"the header of section {number}")
    virtual, address, file_size, offset, *_, flags = unpack_at(
        source, header_offset + 8, "<IIIIIIHHI", label=f"the header of section {number}"
    )
    del virtual
    if file_size and offset + file_size > source.size:
        raise Malformed(
            f"section {number} would end at byte {offset + file_size}, but the file has {source.size} bytes, so it is truncated"
        )
    return _Section(to_printable(name.rstrip(b"\0")), address, offset, file_size, flags)


def _describe_entry_point(address: int, sections: tuple[_Section, ...]) -> str:
    """Describe the entry point if it lies in an executable section, otherwise return ""."""
    for section in sections:
        if address and section.flags & _HOLDS_CODE and section.address <= address < section.address + section.held:
            return f"entry point 0x{address:x} in the section {section.name}"
    return ""


def _address_to_offset(address: int, sections: tuple[_Section, ...]) -> int | None:
    """Convert a relative virtual address to a file offset. Return None if no section contains it."""
    for section in sections:
        if section.address <= address < section.address + section.held:
            return section.offset + address - section.address
    return None


def _read_imports(source: ByteSource, directory: tuple[int, int], sections: tuple[_Section, ...]) -> tuple[str, ...]:
    """Return the names of the imported libraries. A broken import table raises Malformed instead of giving no names."""
    if not directory[0]:
        return ()
    at = _address_to_offset(directory[0], sections)
    if at is None:
        raise Malformed("the imports are outside every section")
    names = []
    for number in range(MAX_IMPORTS):
        row = unpack_at(source, at + number * 20, "<5I", label="the imports")
        if not any(row):
            break
        name_offset = _address_to_offset(row[3], sections)
        if name_offset is None:
            raise Malformed("the name of an imported library is outside every section")
        names.append(read_c_string(source.read(name_offset, 512), 0))
    return tuple(names)
