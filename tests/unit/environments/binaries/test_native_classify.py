"""Tests on synthetic executables for how a file is classified, on what evidence, and why it is rejected."""

import struct

import pytest

from meshkit_chaos.environments.binaries import toolchains
from meshkit_chaos.environments.binaries.classification import classify
from meshkit_chaos.environments.binaries.reader import CHUNK, MemorySource, scan_bytes
from meshkit_chaos.environments.binaries.verification import find_violations
from meshkit_chaos.verdict.journal.executables import BinaryFacts
from tests.support.environments.binaries.synthetic_executables import elf, macho, pe, universal

DOTNET = {"__managedcode": b"\xc3", "__modules": b"\0", ".hydrated": b"\0", ".dotnet_eh_table": b"\0"}
GO_INFO = toolchains.GO + b"\x08\x02" + bytes(16) + b"\x08go1.27.3"
BUNDLED = struct.pack("<Q", 4711) + toolchains.BUNDLE
UNBUNDLED = bytes(8) + toolchains.BUNDLE


def facts_of(data: bytes) -> BinaryFacts:
    return classify(MemorySource(data), path="x")


@pytest.mark.parametrize(
    ("data", "toolchain", "evidence"),
    [
        (elf(sections=DOTNET), "dotnet", "code compiled by .NET Native AOT"),
        (elf(sections={".go.buildinfo": GO_INFO}), "go", "build information of Go (go1.27.3)"),
        (elf(body=GO_INFO), "go", "build information of Go"),
        (elf(sections={".comment": b"rustc version 1.95.0\0"}), "rust", "rustc version 1.95.0"),
        (elf(body=b"/rustc/" + b"a" * 40 + b"/library/core"), "rust", "/rustc/aaaaaaaaaaaa"),
        (elf(sections={".comment": b"GCC: (Debian 12.2.0-14) 12.2.0\0"}), "c or c++", "GCC: (Debian"),
        (elf(), "", "entry point 0x4000"),
        (macho(sections=("__text", "__managedcode", "__modules")), "dotnet", "Native AOT"),
        (pe(sections=(".text", ".managed", "hydrated")), "dotnet", "Native AOT"),
    ],
    ids=["dotnet", "go", "go-without-sections", "rust", "rust-paths", "c", "nobody-says", "dotnet-macos", "dotnet-windows"],
)
def test_native_code_is_attributed_to_its_toolchain(data: bytes, toolchain: str, evidence: str) -> None:
    """A program compiled ahead of time is native, and the evidence names its toolchain."""
    facts = facts_of(data)
    assert (facts.binary_class, facts.toolchain, facts.refusals) == ("native", toolchain, ())
    assert any(evidence in told for told in facts.evidence), facts.evidence


@pytest.mark.parametrize(
    ("data", "binary_class", "reason"),
    [
        (elf(body=toolchains.METADATA), "jit", "IL metadata (BSJB at byte"),
        (elf(body=BUNDLED), "jit", "single-file bundle, which starts at byte 4711"),
        (elf(body=UNBUNDLED), "jit", "a .NET host (apphost): it loads a runtime and a .dll"),
        (elf(body=toolchains.APP_PLACEHOLDER), "jit", "not bound to its .dll yet"),
        (elf(body=b"hostfxr_main"), "jit", "a host that loads the .NET runtime"),
        (elf(body=b"coreclr_initialize"), "jit", "the .NET runtime with its compiler"),
        (elf(body=b"JNI_CreateJavaVM"), "jit", "a Java virtual machine"),
        (elf(linked=("libjli.so",), loader="/lib64/ld-linux-x86-64.so.2"), "jit", "linked with libjli.so"),
        (pe(assembly=True), "jit", "it has a CLR header"),
        (elf(sections={".PyRuntime": b"\0"}), "embeds-interpreter", "CPython (section .PyRuntime)"),
        (elf(sections={"pydata": b"\0"}), "embeds-interpreter", "a PyInstaller archive"),
        (elf(linked=("libpython3.11.so.1.0",)), "embeds-interpreter", "linked with libpython3.11.so.1.0"),
        (pe(imports=("python311.dll",)), "embeds-interpreter", "linked with python311.dll"),
        (elf(body=b"NUITKA_ONEFILE_PARENT"), "embeds-interpreter", "a Nuitka one-file program"),
        (elf(body=b"UPX!"), "packed", "packed with UPX"),
        (elf(behind=bytes(5000)), "packed", "5000 bytes are appended to the program: data that no header accounts for"),
        (elf(behind=b"PK\3\4" + bytes(5000) + b"PK\5\6" + bytes(18)), "packed", "a zip archive"),
        (
            elf(behind=b"PK\3\4" + bytes(50) + b"PK\5\6" + bytes(18)),
            "packed",
            "76 bytes are appended to the program: a zip",
        ),
        (elf(loader="/usr/bin/lua"), "unknown", "started by /usr/bin/lua, which is not a known dynamic linker"),
        (elf(loader="ld-linux-x86-64.so.2"), "unknown", "started by ld-linux-x86-64.so.2"),  # relative to the working directory
        (elf(entry=False), "unknown", "no machine code at its entry point"),
        (b"#!/usr/bin/env python3\nprint()\n", "script", "a script, run by /usr/bin/env python3"),
        (b"#!/usr/bin/env python3\nPK\3\4" + b"PK\5\6" + bytes(18), "script", "a zip app, run by /usr/bin/env python3"),
        (b"PK\3\4" + bytes(30), "archive", "a zip archive, not a program"),
        (b"\xca\xfe\xba\xbe\0\0\0\x41" + bytes(30), "jit", "Java bytecode"),
        (b"BSJB\1\0\1\0" + bytes(30), "archive", "bare IL metadata"),
        (b"", "damaged", "the file is empty"),
        (b"hello", "unknown", "neither ELF, nor Mach-O, nor PE, nor a script"),
        (elf(kind=1), "unknown", "neither a program nor a shared library"),
        (elf()[:-40], "damaged", "truncated or damaged"),
        (macho()[:-4], "damaged", "truncated or damaged"),
        (pe()[:-4], "damaged", "truncated"),
        (b"MZ" + bytes(200), "damaged", "no PE header"),
        (universal(macho(), macho())[:-4], "damaged", "truncated"),
    ],
)
def test_non_native_file_is_rejected_with_a_reason(data: bytes, binary_class: str, reason: str) -> None:
    """Every other kind of file gets its own class and a reason that names what was found."""
    facts = facts_of(data)
    assert facts.binary_class == binary_class
    assert any(reason in told for told in facts.refusals), facts.refusals
    assert find_violations(facts, requirement="required")


def test_runtime_signature_overrides_the_toolchain() -> None:
    """Code compiled ahead of time may carry an assembly as data, but not a runtime that could execute it."""
    assert facts_of(elf(sections=DOTNET, body=toolchains.METADATA)).binary_class == "native"
    facts = facts_of(elf(sections=DOTNET, body=toolchains.METADATA + b"coreclr_initialize"))
    assert (facts.binary_class, facts.toolchain) == ("jit", "dotnet")


def test_chance_bsjb_bytes_are_not_il_metadata() -> None:
    """Machine code that happens to contain the letters BSJB is not mistaken for an assembly."""
    assert facts_of(elf(body=b"BSJBcode")).binary_class == "native"


def test_signature_across_two_chunks_is_found() -> None:
    """A signature that spans two read chunks is found at its correct offset."""
    place = CHUNK - 5
    data = bytes(place) + toolchains.METADATA + bytes(100)
    assert scan_bytes(MemorySource(data), toolchains.SIGNATURES).marks == {"metadata": place}


@pytest.mark.parametrize(
    ("data", "platforms"),
    [
        (elf(), ("linux-x64",)),
        (elf(machine=183), ("linux-arm64",)),
        (elf(loader="/lib/ld-musl-x86_64.so.1", linked=("libc.musl-x86_64.so.1",)), ("linux-musl-x64",)),
        (elf(system=9), ("freebsd-x64",)),
        (elf(machine=999), ("linux-machine-999",)),
        (macho(), ("osx-arm64",)),
        (universal(macho(), macho(processor=0x01000007)), ("osx-arm64", "osx-x64")),
        (pe(), ("win-x64",)),
        (pe(machine=0xAA64), ("win-arm64",)),
    ],
)
def test_the_platform_is_read_from_the_headers(data: bytes, platforms: tuple[str, ...]) -> None:
    """A runtime identifier is reported for each architecture in the file."""
    assert facts_of(data).platforms == platforms


def test_binary_for_another_platform_is_rejected(golden) -> None:
    """A native program for another platform is rejected, and the reason names both platforms."""
    violations = find_violations(facts_of(elf(machine=183)), requirement="required", runtime="linux-x64")
    assert violations == golden


def test_static_program_runs_on_glibc_and_musl() -> None:
    """A static program is accepted for either C library, but a musl program is rejected for glibc."""
    static, musl = elf(), elf(loader="/lib/ld-musl-x86_64.so.1", linked=("libc.so",))
    assert find_violations(facts_of(static), requirement="required", runtime="linux-musl-x64") == ()
    assert find_violations(facts_of(musl), requirement="required", runtime="linux-x64")


@pytest.mark.parametrize(
    "loader",
    [
        "/lib64/ld-linux-x86-64.so.2",
        "/lib/ld-musl-aarch64.so.1",
        "/lib64/ld64.so.2",
        "/lib/ld-uClibc.so.0",
        "/lib/ld.so.1",
        "/libexec/ld-elf.so.1",
        "/usr/libexec/ld.elf_so",
        "/system/bin/linker64",
        "/nix/store/0123456789-glibc-2.40/lib/ld-linux-x86-64.so.2",
    ],
)
def test_dynamic_linkers_are_known_by_their_names(loader: str) -> None:
    """The dynamic linkers of common systems are recognised, in whichever directory they are."""
    assert facts_of(elf(loader=loader)).binary_class == "native"


def test_a_shared_library_is_native_and_no_program(golden) -> None:
    """A shared library is classified as native but is not accepted as a program."""
    facts = facts_of(elf(kind=3, linked=("libc.so.6",), sections=DOTNET))
    assert (facts.binary_class, facts.executable) == ("native", False)
    assert find_violations(facts, requirement="required") == golden


def test_embedded_interpreter_is_accepted_only_if_allowed() -> None:
    """An embedded interpreter meets the ``embeds-interpreter`` requirement but not ``required``. A script fails it too."""
    frozen, script = facts_of(elf(sections={".PyRuntime": b"\0"})), facts_of(b"#!/bin/sh\n")
    assert find_violations(frozen, requirement="embeds-interpreter") == ()
    assert find_violations(frozen, requirement="required")
    assert find_violations(script, requirement="embeds-interpreter")


def test_digest_is_checked_under_any_requirement() -> None:
    """A wrong digest is rejected even if any class of binary is allowed."""
    facts = facts_of(elf())
    assert find_violations(facts, requirement="any", digest=facts.digest) == ()
    assert find_violations(facts, requirement="any", digest="0" * 64)


def test_incompletely_read_file_is_never_accepted(golden) -> None:
    """A file without a digest cannot be run exactly as verified, so it is rejected even if any class is allowed."""
    unread = BinaryFacts(path="x", digest="", size=1, format="other", binary_class="damaged", refusals=("it changed",))
    assert find_violations(unread, requirement="any") == golden


def test_linked_libraries_and_build_id_are_reported() -> None:
    """The needed libraries, static linking and the build id are read from the headers."""
    facts = facts_of(elf(linked=("libc.so.6", "libm.so.6"), loader="/lib64/ld-linux-x86-64.so.2"))
    assert facts.linked == ("libc.so.6", "libm.so.6")
    assert not facts.static
    assert facts_of(elf()).static
    assert facts_of(pe()).linked == ("KERNEL32.dll",)
    assert facts_of(macho()).linked == ("/usr/lib/libSystem.B.dylib",)
    assert facts_of(macho()).build_id == bytes(range(16)).hex()


def test_hostile_names_are_shown_as_text() -> None:
    """Control characters in a hostile file are escaped, so that they never reach a terminal."""
    facts = facts_of(b"#!/bin/sh \x1b[31m\n")
    assert "\x1b" not in "".join((*facts.evidence, *facts.refusals))
    linked = facts_of(elf(linked=("lib\x1b]0;x.so",))).linked
    assert linked == ("lib\\x1b]0;x.so",)
