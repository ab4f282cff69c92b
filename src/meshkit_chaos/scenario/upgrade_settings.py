"""The frozen contents of an environment file's ``upgrade`` key."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from meshkit_chaos.faults.member_action_types import Version

LAST_RELEASE: Final = "last"
RELEASE_TEMPLATES: Final = ("release.tag", "release.version")


class VersionSettings(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How one version of the members differs from the rest of the environment file.

    ``binaries`` holds paths by binary name. ``release`` is ``LAST_RELEASE`` or a pattern of git tags. Before a deployment,
    it is replaced by the tag that was found, and that tag's builds are added to ``binaries`` or ``service_images``.
    ``release_trees`` then has the git trees of any skipped releases, followed by the tree of that tag.
    ``is_same_build`` is set by ``bisect`` if a build upgrades from itself on purpose. ``warnings`` describe what an upgrade
    from the tag does not test.
    """

    binaries: dict[str, str] = {}
    vars: dict[str, str] = {}
    image: str = ""
    release: str = ""
    service_images: dict[str, str] = {}
    release_trees: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    is_same_build: bool = False


UNCHANGED: Final = VersionSettings()


class UpgradeSettings(Struct, frozen=True, kw_only=True):
    """The two versions of the ``upgrade`` fault."""

    old: VersionSettings = UNCHANGED
    new: VersionSettings = UNCHANGED

    def of(self, version: Version) -> VersionSettings:
        return self.old if version == "old" else self.new
