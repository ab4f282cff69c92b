"""The frozen settings under the ``compose`` key of an environment file."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from meshkit_chaos.slo import Duration

HELPER_IMAGE: Final = "meshkit-chaos-helper:1"
"""The image that injects network faults. It is built on first use, so a changed recipe needs a new tag."""
DEFAULT_STOP_TIMEOUT: Final = Duration(10 * 10**9)
"""The same grace period as ``docker stop``."""


class ComposeSettings(Struct, frozen=True, kw_only=True):
    """The Compose project: ``files`` to deploy, relative to the environment file, or a running ``project``.

    ``ports`` holds the port numbers of dependencies and clients, by service and port name. Members' ports are in their own
    descriptions.
    """

    files: tuple[str, ...] = ()
    project: str = ""
    profiles: tuple[str, ...] = ()
    env_files: tuple[str, ...] = ()
    variables: dict[str, str] = {}
    within: Duration = Duration(60 * 10**9)
    helper_image: str = HELPER_IMAGE
    ports: dict[str, dict[str, int]] = {}
