"""The GitHub actions that the generated workflows use, each pinned to a commit.

An action's owner can move a tag, but not a commit. The version is kept as a comment, for readers and for update bots.
"""

from __future__ import annotations

from dataclasses import dataclass
from types import MappingProxyType
from typing import Final


@dataclass(frozen=True, slots=True)
class Pin:
    """A GitHub action pinned to a commit, with the version that the commit belongs to."""

    action: str
    version: str
    commit: str

    def __str__(self) -> str:
        return f"{self.action}@{self.commit} # {self.version}"


_TABLE: Final = (
    Pin("actions/checkout", "v7.0.1", "3d3c42e5aac5ba805825da76410c181273ba90b1"),
    Pin("actions/setup-python", "v7.0.0", "5fda3b95a4ea91299a34e894583c3862153e4b97"),
    Pin("actions/upload-artifact", "v7.0.1", "043fb46d1a93c77aae656e7c1c64a875d1fc6a0a"),
    Pin("actions/download-artifact", "v8.0.1", "3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c"),
    Pin("actions/upload-pages-artifact", "v5.0.0", "fc324d3547104276b827a68afc52ff2a11cc49c9"),
    Pin("actions/deploy-pages", "v5.0.0", "cd2ce8fcbc39b97be8ca5fce6e763baed58fa128"),
)
PINS: Final = MappingProxyType({pin.action.partition("/")[2].replace("-", "_"): pin for pin in _TABLE})
"""The pinned actions by the name that templates use, such as ``checkout`` or ``setup_python``."""
