"""The YAML schema of an environment file's ``upgrade`` key."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from pydantic import Discriminator, Tag

from meshkit_chaos.scenario.upgrade_settings import LAST_RELEASE, UNCHANGED, UpgradeSettings, VersionSettings
from meshkit_chaos.yaml_loading.field_types import TAG_PREFIX, Identifier, Line, Text, VariableName, optional_key
from meshkit_chaos.yaml_loading.strict_model import StrictModel


class VersionText(StrictModel):
    """How one version of the members differs from the rest of this file."""

    binaries: dict[Identifier, Line] | None = optional_key(
        "Other paths for entries of `binaries`, relative to this file. May contain variables.",
        examples=[{"node": "releases/1.4/node"}],
    )
    vars: dict[VariableName, Text] | None = optional_key(
        "Other values for entries of `vars`, such as a program or an option that was renamed. May contain variables.",
        examples=[{"etcd": "/usr/bin/etcd"}],
    )
    image: Line | None = optional_key(
        "Another image for the members. If they have different images, it replaces those of the same repository. May contain "
        "variables and, with `release`, `${release.tag}` and `${release.version}`.",
        examples=["example/mesh:1.4"],
    )
    release: Line | None = optional_key(
        "Take the old version from the newest git tag that matches this pattern and builds to another digest. `last` matches "
        "version numbers such as `v1.4.2`.",
        examples=["last", "mesh-v*"],
    )

    def value(self) -> VersionSettings:
        return VersionSettings(
            binaries=self.binaries or {}, vars=self.vars or {}, image=self.image or "", release=self.release or ""
        )


def _old_version_tag(value: Any) -> str | None:
    if isinstance(value, dict):
        return TAG_PREFIX + "version"
    return TAG_PREFIX + "release" if value == "last-release" else None


OldVersionText = Annotated[
    Annotated[Literal["last-release"], Tag(TAG_PREFIX + "release")] | Annotated[VersionText, Tag(TAG_PREFIX + "version")],
    Discriminator(
        _old_version_tag,
        custom_error_type="union",
        custom_error_message="a version is last-release, or a mapping with binaries, image, release or vars",
    ),
]


class UpgradeText(StrictModel):
    """The two versions of the `upgrade` fault. A version that is omitted is the one that the rest of this file describes."""

    old: OldVersionText | None = optional_key(
        "The old version, which is deployed for scenarios with an `upgrade` step. `last-release` is short for "
        "`{release: last}`.",
        alias="from",
        examples=["last-release", {"image": "example/mesh:1.4"}],
    )
    to: VersionText | None = optional_key(
        "The new version. Use it alone for a system that is already running.", examples=[{"image": "example/mesh:1.5"}]
    )

    def value(self) -> UpgradeSettings:
        new = self.to.value() if self.to is not None else UNCHANGED
        if isinstance(self.old, str):
            return UpgradeSettings(old=VersionSettings(release=LAST_RELEASE), new=new)
        return UpgradeSettings(old=self.old.value() if self.old is not None else UNCHANGED, new=new)
