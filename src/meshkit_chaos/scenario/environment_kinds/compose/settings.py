"""The frozen settings under the ``compose`` key of an environment file."""

from typing import Any, Final

from msgspec import Struct

from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import to_json_data

HELPER_IMAGE: Final = "meshkit-chaos-helper:1"
"""The image that injects network faults. It is built on first use, so a changed recipe needs a new tag."""
DEFAULT_STOP_TIMEOUT: Final = Duration(10 * 10**9)
"""The same grace period as ``docker stop``."""


class ComposeSettings(Struct, frozen=True, kw_only=True):
    """The Compose project: ``files`` to deploy, relative to the environment file, or a running ``project``.

    ``ports`` holds the port numbers of dependencies and clients, by service and port name. Members' ports are in their own
    descriptions. ``services`` holds the Compose service of each dependency or client that has another name, and for a one-off
    client with a command, the container that runs the command. ``shared`` lists the paths and volumes that a run must not copy.
    ``host_ports`` lists the ports of the host that services connect to, and is None if the file does not declare them.
    ``fixed_stop_timeout`` is true if the file sets ``stop_within``, which then overrides ``stop_grace_period``.
    ``project.images`` holds the images that were built from a commit, by service. They replace the services' ``build``.
    """

    files: tuple[str, ...] = ()
    project: str = ""
    profiles: tuple[str, ...] = ()
    env_files: tuple[str, ...] = ()
    variables: dict[str, str] = {}
    within: Duration = Duration(60 * 10**9)
    helper_image: str = HELPER_IMAGE
    ports: dict[str, dict[str, int]] = {}
    services: dict[str, str] = {}
    shared: tuple[str, ...] = ()
    host_ports: tuple[int, ...] | None = None
    fixed_stop_timeout: bool = False
    built_images: dict[str, str] = {}

    def to_recorded_data(self) -> dict[str, Any]:
        """Return the settings as plain data. Newer keys are omitted unless set, so that older runs stay comparable."""
        unset = {key for key in ("services", "shared", "fixed_stop_timeout", "built_images") if not getattr(self, key)}
        return {key: value for key, value in to_json_data(self).items() if value is not None and key not in unset}
