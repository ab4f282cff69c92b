"""The registry of CI platforms. A pipeline file belongs to the first platform that recognises it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from meshkit_chaos.pipelines.platforms.azure_pipelines import AZURE
from meshkit_chaos.pipelines.platforms.github_actions import GITHUB
from meshkit_chaos.pipelines.platforms.gitlab_ci import GITLAB
from meshkit_chaos.pipelines.platforms.platform_interface import CiPlatform

PLATFORMS: Final[Mapping[str, CiPlatform]] = {platform.name: platform for platform in (GITHUB, GITLAB, AZURE)}
