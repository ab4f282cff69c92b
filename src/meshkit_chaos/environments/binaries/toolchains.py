"""The byte signatures and the runtime files that toolchains, runtimes and packers leave behind.

Each signature was seen in real files, or comes from the public source of the tool that writes it (see
``docs/reference/environments.md``). Each is long enough not to occur by chance.
"""

import hashlib
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from types import MappingProxyType
from typing import Final

# Finds .NET runtime files next to a program, such as those left by an earlier build into the same directory.
#
# The files are only mentioned for information, and never count against the program, which is classified by its own bytes. Files
# are recognised by name, except that the contents of a ``.dll`` are checked.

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
