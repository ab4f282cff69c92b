"""What a document says below ``compose``, as a value."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from meshkit_chaos.slo import Duration

HELPER_IMAGE: Final = "meshkit-chaos-helper:1"
"""Built on the Engine when it is first needed. A change of its recipe needs a new tag."""
STOP_WITHIN: Final = Duration(10 * 10**9)
"""What ``docker stop`` grants."""


class ComposeSettings(Struct, frozen=True, kw_only=True):
    """Either ``files`` to deploy, relative to the document, or the name of a ``project`` that already runs.

    ``ports``: those of dependencies and clients, by service and name; members have theirs in their own descriptions.
    """

    files: tuple[str, ...] = ()
    project: str = ""
    profiles: tuple[str, ...] = ()
    env_files: tuple[str, ...] = ()
    variables: dict[str, str] = {}
    within: Duration = Duration(60 * 10**9)
    helper_image: str = HELPER_IMAGE
    ports: dict[str, dict[str, int]] = {}
