"""What is known of an executable file: facts that a run records beside its members, and that ``native`` finds out.

Nothing here reads a file. Facts are what the bytes show; whether that is good enough is decided by what an environment demands.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Literal

from msgspec import Struct, field

SIMULATED: Final = "simulated"
"""What a member of a simulated mesh gives as the digest of its binary."""
BinaryClass = Literal["native", "embeds-interpreter", "jit", "script", "archive", "packed", "damaged", "unknown"]


def simulated(binaries: Mapping[str, str]) -> bool:
    """Whether members were simulated, by the digests of their binaries. Nothing deployed: nothing tells."""
    return SIMULATED in binaries.values()


class BinaryFacts(Struct, frozen=True, kw_only=True):
    """The result of inspecting one executable file.

    ``class``: the kind of program, based on the listed ``evidence``. ``refusals``: the reasons why the file does not count as
    native (compiled ahead of time to machine code); empty for a native file.
    ``toolchain``: ``dotnet``, ``go``, ``rust``, ``graalvm``, ``c or c++``, or empty if unknown. ``platforms``: runtime
    identifiers such as ``linux-x64``. ``linked``: the libraries that it links to. ``digest``: the SHA-256 of the file.
    ``sbom``: the SHA-256 of its software bill of materials. ``path``: the path as it was given. ``name``: its name in the
    environment file, if it has one.
    """

    path: str
    digest: str
    size: int
    format: str
    binary_class: BinaryClass = field(name="class")
    toolchain: str = ""
    evidence: tuple[str, ...] = ()
    refusals: tuple[str, ...] = ()
    platforms: tuple[str, ...] = ()
    executable: bool = False
    static: bool = False
    stripped: bool = False
    build_id: str = ""
    linked: tuple[str, ...] = ()
    sbom: str = ""
    name: str = ""
