"""The registry of CI platforms. A pipeline file belongs to the first platform that recognises it."""

from collections.abc import Mapping
from typing import Final

from meshkit_chaos.ci.pipelines.platforms.azure import AZURE
from meshkit_chaos.ci.pipelines.platforms.github import GITHUB
from meshkit_chaos.ci.pipelines.platforms.gitlab import GITLAB
from meshkit_chaos.ci.pipelines.platforms.interface import CiPlatform

PLATFORMS: Final[Mapping[str, CiPlatform]] = {platform.name: platform for platform in (GITHUB, GITLAB, AZURE)}
