"""Byte signatures that toolchains, runtimes and packers leave in their output, and what each one indicates.

Each signature was seen in real files, or comes from the public source of the tool that writes it (see
``docs/reference/environments.md``). Each is long enough not to occur by chance.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

BUNDLE: Final = hashlib.sha256(b".net core bundle\n").digest()
"""Occurs in every .NET host. The eight bytes before it hold the offset of the bundle, or zero if there is none."""
APP_PLACEHOLDER: Final = hashlib.sha256(b"foobar").hexdigest().encode()
"""The placeholder for the name of the ``.dll`` in a .NET host that is not yet bound to a project."""
METADATA: Final = b"BSJB\x01\x00\x01\x00\x00\x00\x00\x00"
"""The root of IL metadata: signature, version 1.1, reserved zero (ECMA-335, II.24.2.1)."""
GO: Final = b"\xff Go buildinf:"
RUSTC: Final = b"/rustc/"

SIGNATURES: Final[Mapping[str, bytes]] = MappingProxyType(
    {
        "bundle": BUNDLE,
        "app-place": APP_PLACEHOLDER,
        "metadata": METADATA,
        "hostfxr": b"hostfxr_main",
        "coreclr": b"coreclr_initialize",
        "clrjit": b"jitStartup",
        "mono": b"mono_jit_init",
        "jvm": b"JNI_CreateJavaVM",
        "go": GO,
        "rust": RUSTC,
        "pyinstaller": b"_MEIPASS",
        "python": b"Py_InitializeFromConfig",
        "python-loop": b"_PyEval_EvalFrameDefault",
        "nuitka": b"NUITKA_ONEFILE",
        "node": b"NODE_SEA_FUSE_fce680ab2cc467b6e072b8b5df1996b2",
        "perl": b"perl_construct\x00",
        "ruby": b"ruby_init_stack\x00",
        "lua": b"$LuaVersion: Lua ",
    }
)

JIT: Final[Mapping[str, str]] = MappingProxyType(
    {
        "hostfxr": "it is a host that loads the .NET runtime (`hostfxr_main`)",
        "coreclr": "it is, or loads, the .NET runtime with its compiler (`coreclr_initialize`)",
        "clrjit": "it is the just-in-time compiler of .NET (`jitStartup`)",
        "mono": "it is, or loads, the Mono runtime (`mono_jit_init`)",
        "jvm": "it is, or starts, a Java virtual machine (`JNI_CreateJavaVM`)",
    }
)
INTERPRETERS: Final[Mapping[str, str]] = MappingProxyType(
    {
        "pyinstaller": "a PyInstaller bootloader: Python and its bytecode (`_MEIPASS`)",
        "nuitka": "a Nuitka one-file program: an unpacked payload with Python (`NUITKA_ONEFILE`)",
        "python": "CPython (`Py_InitializeFromConfig`)",
        "python-loop": "CPython (`_PyEval_EvalFrameDefault`)",
        "node": "Node.js, which compiles JavaScript as it runs (`NODE_SEA_FUSE`)",
        "perl": "Perl (`perl_construct`)",
        "ruby": "Ruby (`ruby_init_stack`)",
        "lua": "Lua (`$LuaVersion`)",
    }
)
LIBRARIES: Final[tuple[tuple[str, str, str], ...]] = (
    ("libpython", "embeds-interpreter", "CPython"),
    ("libperl", "embeds-interpreter", "Perl"),
    ("libruby", "embeds-interpreter", "Ruby"),
    ("liblua", "embeds-interpreter", "Lua"),
    ("libnode", "embeds-interpreter", "Node.js"),
    ("libphp", "embeds-interpreter", "PHP"),
    ("libjli", "jit", "a Java virtual machine"),
    ("libjvm", "jit", "a Java virtual machine"),
    ("libmono", "jit", "the Mono runtime"),
    ("libcoreclr", "jit", "the .NET runtime"),
    ("libhostfxr", "jit", "the .NET runtime"),
    ("libnethost", "jit", "the .NET runtime"),
)
"""The name prefix of a linked library, the class of a program that links it, and the runtime that it provides."""

DOTNET_SECTIONS: Final[tuple[tuple[str, frozenset[str]], ...]] = (
    ("__managedcode", frozenset({"__unbox", "__modules", ".hydrated", "__hydrated", ".dotnet_eh_table"})),
    (".managed", frozenset({"hydrated", ".unbox", ".hydrated"})),
)
"""For .NET Native AOT: the section with the compiled code, and further sections of which at least one must exist."""
PYTHON_SECTION: Final = ".PyRuntime"
PYINSTALLER_SECTION: Final = "pydata"
GO_SECTION: Final = ".go.buildinfo"
JAVA_IMAGE_SECTION: Final = ".svm_heap"
"""Marks a GraalVM native image, which is compiled ahead of time although it exports ``JNI_CreateJavaVM``."""
UPX: Final = b"UPX!"
