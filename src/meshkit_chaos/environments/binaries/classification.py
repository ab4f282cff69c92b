"""Classifies a file as native or not from its headers and byte signatures, with the evidence and reasons.

This module reads from a byte source and opens no files. The absence of contrary evidence is not enough for a file to be native:
it needs machine code at its entry point, and headers that account for the whole file.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from msgspec import Struct

from meshkit_chaos.environments.binaries import elf, macho, pe, toolchains
from meshkit_chaos.environments.binaries.reader import (
    ByteSource,
    ExecutableHeaders,
    Malformed,
    NotAProgram,
    ScanResult,
    scan_bytes,
    to_printable,
)
from meshkit_chaos.verdict.journal.executables import BinaryClass, BinaryFacts

MAX_TRAILING_BYTES: Final = 4096
"""Up to this many bytes after the program count as padding or a signature. More, or an archive, count as a payload."""
_ZIP_END: Final = b"PK\x05\x06"
_ZIP_TAIL: Final = 65_557
_ARCHIVES: Final = (
    (b"PK\x03\x04", "a zip archive"),
    (b"\x1f\x8b", "gzip data"),
    (b"(\xb5/\xfd", "zstd data"),
    (b"!<arch>\n", "a static library"),
    (toolchains.METADATA[:4], "bare IL metadata"),
    (b"\0asm", "WebAssembly"),
    (b"BC\xc0\xde", "LLVM bitcode"),
)
_LOADER: Final = re.compile(r"/(?:.*/)?(?:ld[\w.-]*so[\d.]*|linker(?:64)?(?:_asan)?)")
"""The names of the dynamic linkers of glibc, musl, uClibc, Android and the BSDs."""
_RUST_COMMIT: Final = re.compile(rb"/rustc/([0-9a-f]{40})/")


class _Classification(Struct, frozen=True):
    """What kind of program a file is (native, JIT-compiled, script and so on), and the evidence for that.

    ``refusals`` lists why it is not native, and is empty for native code.
    """

    binary_class: BinaryClass
    toolchain: str = ""
    evidence: tuple[str, ...] = ()
    refusals: tuple[str, ...] = ()


def classify(source: ByteSource, *, path: str) -> BinaryFacts:
    """Classify a file as native, JIT-compiled, a script and so on, from its headers and one pass over its bytes.

    No content causes an exception. Raises Malformed only if the file changes while it is read.
    """
    scan = scan_bytes(source, toolchains.SIGNATURES)
    start = source.read(0, 512)
    reader = _select_parser(source, start)
    if reader is None:
        found = _classify_non_executable(source, start)
        return _build_facts(
            path, source, scan, found.binary_class if found.binary_class in ("script", "archive") else "other", found
        )
    form, read = reader
    try:
        image = read(source)
    except Malformed as error:
        found = _Classification("unknown" if isinstance(error, NotAProgram) else "damaged", refusals=(str(error),))
        return _build_facts(path, source, scan, form, found)
    return _build_facts(path, source, scan, form, _classify_executable(source, image, scan), image)


def _select_parser(source: ByteSource, start: bytes) -> tuple[str, Callable[[ByteSource], ExecutableHeaders]] | None:
    """Return the executable format that the first bytes indicate and its parser, or None if there is no such format."""
    if start.startswith(elf.MAGIC):
        return "elf", elf.read_elf
    if start.startswith(macho.MAGICS) or macho.is_universal(source):
        return "mach-o", macho.read_macho
    return ("pe", pe.read_pe) if start.startswith(pe.MAGIC) else None


def _build_facts(
    path: str,
    source: ByteSource,
    scan: ScanResult,
    file_format: str,
    result: _Classification,
    image: ExecutableHeaders | None = None,
) -> BinaryFacts:
    return BinaryFacts(
        path=path,
        digest=scan.digest,
        size=source.size,
        format=file_format,
        binary_class=result.binary_class,
        toolchain=result.toolchain,
        evidence=result.evidence,
        refusals=result.refusals,
        platforms=image.platforms if image else (),
        executable=image.executable if image else False,
        static=image.static if image else False,
        stripped=image.stripped if image else False,
        build_id=image.build_id if image else "",
        linked=image.linked if image else (),
    )


def _classify_non_executable(source: ByteSource, start: bytes) -> _Classification:
    """Classify a file that is not ELF, Mach-O or PE: as a script, an archive, Java bytecode, empty or unknown."""
    if not source.size:
        return _Classification("damaged", refusals=("the file is empty",))
    if start.startswith(b"#!"):
        line = to_printable(start.partition(b"\n")[0][2:].strip())[:200]
        if _ends_with_zip_archive(source):
            return _Classification(
                "script", evidence=(f"#! {line}", "followed by a zip archive"), refusals=(f"a zip app, run by {line}",)
            )
        return _Classification("script", evidence=(f"#! {line}",), refusals=(f"a script, run by {line}",))
    if start.startswith(macho.UNIVERSAL):
        return _Classification("jit", refusals=("Java bytecode (a class file), which needs a virtual machine",))
    for magic, description in _ARCHIVES:
        if start.startswith(magic):
            return _Classification("archive", evidence=(description,), refusals=(f"{description}, not a program",))
    shown = to_printable(start[:8])
    return _Classification("unknown", refusals=(f"it starts with {shown!r}: neither ELF, nor Mach-O, nor PE, nor a script",))


def _ends_with_zip_archive(source: ByteSource) -> bool:
    tail = min(source.size, _ZIP_TAIL)
    return _ZIP_END in source.read(source.size - tail, tail)


def _classify_executable(source: ByteSource, image: ExecutableHeaders, scan: ScanResult) -> _Classification:
    """Classify a parsed executable as native, JIT-compiled, embedding an interpreter, packed or unknown.

    Every reason against native code is reported, and the first determines the class.
    """
    against: list[tuple[BinaryClass, str]] = [
        *(("jit", reason) for reason in _find_jit_evidence(source, image, scan)),
        *(("embeds-interpreter", reason) for reason in _find_interpreter_evidence(image, scan.marks)),
        *(("packed", reason) for reason in _find_packing_evidence(source, image)),
    ]
    toolchain, evidence = _detect_toolchain(source, image, scan.marks)
    if against:
        return _Classification(against[0][0], toolchain, evidence, tuple(reason for _, reason in against))
    if image.executable and not image.entry:
        return _Classification("unknown", toolchain, evidence, ("there is no machine code at its entry point",))
    if not image.code:
        return _Classification("unknown", toolchain, evidence, ("it contains no machine code",))
    if image.loader and not _LOADER.fullmatch(image.loader):
        message = f"it is started by {image.loader}, which is not a known dynamic linker and could run other code"
        return _Classification("unknown", toolchain, evidence, (message,))
    return _Classification("native", toolchain, evidence)


def _find_jit_evidence(source: ByteSource, image: ExecutableHeaders, scan: ScanResult) -> Iterator[str]:
    """Yield each sign that a program needs a .NET, Mono or Java runtime."""
    found = scan.marks
    if image.managed:
        yield "it is a .NET assembly: it has a CLR header"
    # Native AOT cannot execute IL, so an assembly inside such a program is only data. A runtime has its own signatures.
    if "metadata" in found and not (found["metadata"] < image.end and _detect_toolchain(source, image, found)[0] == "dotnet"):
        yield f"it contains IL metadata (BSJB at byte {found['metadata']})"
    if "bundle" in found:
        begins = int.from_bytes(source.read(max(0, found["bundle"] - 8), 8), "little")
        if begins:
            yield f"a .NET single-file bundle, which starts at byte {begins}"
        else:
            yield "a .NET host (apphost): it loads a runtime and a .dll"
    elif "app-place" in found:
        yield "a .NET host (apphost) that is not bound to its .dll yet"
    for name, reason in toolchains.JIT.items():
        if name in found and not (name == "jvm" and toolchains.JAVA_IMAGE_SECTION in image.sections):
            yield reason
    yield from _find_linked_runtimes(image, "jit")


def _find_interpreter_evidence(image: ExecutableHeaders, found: Mapping[str, int]) -> Iterator[str]:
    """Yield each sign that a program embeds an interpreter. ``found`` holds the offsets of the signatures in the file."""
    if toolchains.PYTHON_SECTION in image.sections:
        yield f"it contains CPython (section {toolchains.PYTHON_SECTION})"
    if toolchains.PYINSTALLER_SECTION in image.sections:
        yield f"it contains a PyInstaller archive (section {toolchains.PYINSTALLER_SECTION})"
    for name, description in toolchains.INTERPRETERS.items():
        if name in found:
            yield f"it contains {description}"
    yield from _find_linked_runtimes(image, "embeds-interpreter")


def _find_linked_runtimes(image: ExecutableHeaders, binary_class: str) -> Iterator[str]:
    """Yield a message for each linked runtime library that puts a program in the non-native ``binary_class``.

    An example is ``libjvm`` for ``jit``.
    """
    for library in image.linked:
        name = library.rpartition("/")[2].lower()
        for prefix, of_class, description in toolchains.LIBRARIES:
            expected_prefix = prefix.removeprefix("lib") if name.endswith(".dll") else prefix
            if of_class == binary_class and name.startswith(expected_prefix):
                yield f"it is linked with {library}: {description}"


def _find_packing_evidence(source: ByteSource, image: ExecutableHeaders) -> Iterator[str]:
    """Yield each sign of content that cannot be inspected: UPX packing, or data appended to the program."""
    if toolchains.UPX in source.read(0, 4096) or any(name.startswith("UPX") for name in image.sections):
        yield "it is packed with UPX, so its real code cannot be inspected"
    trailing = source.size - image.end
    zipped = trailing > 0 and _ZIP_END in source.read(max(image.end, source.size - _ZIP_TAIL), _ZIP_TAIL)
    if trailing > MAX_TRAILING_BYTES or zipped:
        description = "a zip archive" if zipped else "data that no header accounts for"
        yield f"{trailing} bytes are appended to the program: {description}, whose purpose is unknown"


def _detect_toolchain(source: ByteSource, image: ExecutableHeaders, found: Mapping[str, int]) -> tuple[str, tuple[str, ...]]:
    """Return the toolchain that built a program, or "" if it is unknown, and the evidence."""
    evidence = [image.entry] if image.entry else []
    sections = set(image.sections)
    for code, others in toolchains.DOTNET_SECTIONS:
        if code in sections and (more := sorted(others & sections)):
            return "dotnet", (*evidence, f"sections {code}, {', '.join(more)}: code compiled by .NET Native AOT")
    if toolchains.GO_SECTION in sections or "go" in found:
        return "go", (*evidence, f"build information of Go{_go_version(source, found)}")
    if compiler := next((text for text in image.comments if text.startswith("rustc ")), ""):
        return "rust", (*evidence, f"the section .comment names {compiler}")
    if "rust" in found and (commit := _RUST_COMMIT.match(source.read(found["rust"], 48))):
        return "rust", (*evidence, f"paths of the Rust library: /rustc/{commit[1][:12].decode()}")
    if toolchains.JAVA_IMAGE_SECTION in sections:
        return "graalvm", (*evidence, f"section {toolchains.JAVA_IMAGE_SECTION}: a GraalVM native image")
    if compiler := next(
        (text for text in image.comments if text.startswith(("GCC:", "clang", "Debian clang", "Ubuntu clang"))), ""
    ):
        return "c or c++", (*evidence, f"the section .comment names {compiler}")
    return "", tuple(evidence)


def _go_version(source: ByteSource, found: Mapping[str, int]) -> str:
    """Return " (VERSION)" if the file's Go build information contains its version (Go 1.18 and later), otherwise ""."""
    if "go" not in found:
        return ""
    head = source.read(found["go"], 128)
    if len(head) < 34 or not head[15] & 2:
        return ""
    return f" ({to_printable(head[33 : 33 + min(head[32], 64)])})"
