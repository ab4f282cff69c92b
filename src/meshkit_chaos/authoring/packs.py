"""Find and read packs, the ready-made scenario files for a known system.

Each directory of ``meshkit_chaos/packs`` is one pack. The heading of its README is its description.
"""

import difflib
import importlib.resources
from collections.abc import Iterator
from dataclasses import dataclass
from importlib.resources.abc import Traversable
from typing import Final

from meshkit_chaos.base.errors import UsageError

_README: Final = "README.md"


@dataclass(frozen=True, slots=True)
class Pack:
    """A directory of ready-made scenario, test and environment files for one system."""

    folder: Traversable

    @property
    def name(self) -> str:
        """The name of the set of ready-made scenarios, which is the name of its directory."""
        return self.folder.name

    @property
    def about(self) -> str:
        """The one-line description of this set of ready-made scenarios, which is the heading of its README."""
        heading = (self.folder / _README).read_text(encoding="utf-8").partition("\n")[0]
        return heading.removeprefix("# ")

    def read_files(self) -> dict[str, str]:
        """Return the text of each ready-made scenario, test and environment file in the pack, by relative path."""
        return dict(sorted(_read_tree(self.folder, "")))


def _read_tree(folder: Traversable, prefix: str) -> Iterator[tuple[str, str]]:
    """Yield the relative path and text of every file below ``folder``, with ``prefix`` before each path."""
    for entry in folder.iterdir():
        if entry.is_dir():
            if entry.name != "__pycache__":  # an installer may have compiled a pack's Python files
                yield from _read_tree(entry, f"{prefix}{entry.name}/")
        else:
            yield f"{prefix}{entry.name}", entry.read_text(encoding="utf-8")


def list_packs() -> tuple[Pack, ...]:
    """Return all packs (sets of ready-made scenarios for one system) that ship with the tool, sorted by name."""
    folders = (importlib.resources.files("meshkit_chaos") / "packs").iterdir()
    return tuple(sorted((Pack(folder) for folder in folders if (folder / _README).is_file()), key=lambda pack: pack.name))


def find_pack(name: str) -> Pack:
    """Return the pack (the set of ready-made scenarios for one system) with this name.

    Raises UsageError, listing the available packs, if there is none.
    """
    known = {pack.name: pack for pack in list_packs()}
    if name in known:
        return known[name]
    close_matches = difflib.get_close_matches(name.lower(), known, n=1)
    available = "\n".join(f"  {pack.name}: {pack.about}" for pack in known.values())
    hint = (
        f"did you mean {close_matches[0]}?"
        if close_matches
        else "describe your system yourself; `meshkit-chaos init` writes an example environment"
    )
    raise UsageError(f"there is no pack named {name!r}; available packs:\n{available}", hint=hint)
