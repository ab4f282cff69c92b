"""The facts about a member's executable file that ``native`` determines and a run records.

This module reads no files. The environment's requirements decide whether the facts are acceptable.
"""

from collections.abc import Mapping
from typing import Final, Literal

from msgspec import Struct, field

SIMULATED: Final = "simulated"
"""The binary digest that members of a simulated system report."""
BinaryClass = Literal["native", "embeds-interpreter", "jit", "script", "archive", "packed", "damaged", "unknown"]


def is_simulated(binaries: Mapping[str, str]) -> bool:
    """Return whether any member was simulated, given the digests of the members' binaries. False if there are none."""
    return SIMULATED in binaries.values()


class BinaryFacts(Struct, frozen=True, kw_only=True):
    """The result of inspecting one executable file.

    ``class``: the kind of program, based on the listed ``evidence``. ``refusals``: the reasons why the file does not count as
    native (compiled ahead of time to machine code); empty for a native file.
    ``toolchain``: ``dotnet``, ``go``, ``rust``, ``graalvm``, ``c or c++``, or empty if unknown. ``platforms``: runtime
    identifiers such as ``linux-x64``. ``linked``: the libraries that it links to. ``digest``: the SHA-256 of the file.
    ``sbom``: the SHA-256 of its software bill of materials. ``path``: the path as it was given. ``name``: its name in the
    environment file, if it has one. For a directory, ``format`` is ``directory``, ``digest`` and ``size`` cover all its
    files, and the other fields describe the program that members execute from it, if any.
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

    @property
    def is_directory(self) -> bool:
        return self.format == "directory"
