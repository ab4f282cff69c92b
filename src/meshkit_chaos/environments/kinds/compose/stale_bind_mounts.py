"""Finds bind mounts whose source has changed since their container started, for example after a switch of git branch.

The container still sees the old file or directory. Docker mounts the path again at the next start, and creates an empty
directory if it is missing.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.compose.containers import Container
from meshkit_chaos.environments.risks import Concern, Risk
from meshkit_chaos.errors import EnvironmentProblem

_WORKING_DIR_LABEL: Final = "com.docker.compose.project.working_dir"


def check_bind_mounts(containers: Mapping[str, Container], bound_volumes: Mapping[str, str]) -> Iterator[Concern]:
    """Yield a risk for each changed source on this machine. Raises EnvironmentProblem if one is missing.

    ``bound_volumes`` has the host directory behind each volume, if there is one.
    """
    for name, container in containers.items():
        for mount in container.facts["Mounts"] or ():
            if not (path := mount["Source"] if mount["Type"] == "bind" else bound_volumes.get(mount.get("Name"))):
                continue
            source = Path(path)
            with contextlib.suppress(PermissionError):  # only the Engine can read the path
                if not source.exists():
                    message = (
                        f"{name} mounts {source}, which no longer exists, so a restart would fail or mount an empty directory"
                    )
                    if Path(container.labels.get(_WORKING_DIR_LABEL, source)).is_dir():
                        raise EnvironmentProblem(message, hint="restore the path, or run `docker compose up`")
                    yield message  # this process may run in a container that does not see the host's files
                elif _has_changed(source, mount["Destination"], container):
                    message = f"{source} has changed since {name} started, so a restart may change how {name} behaves"
                    yield Risk("changed-mounts", message)


def _has_changed(source: Path, destination: str, container: Container) -> bool:
    """Return whether a file or symbolic link is newer than the container or, as only root can see, a directory was replaced."""
    if (source.is_symlink() or source.is_file()) and source.lstat().st_ctime > container.started_at.timestamp():
        return True
    with contextlib.suppress(OSError):
        return not source.samefile(f"/proc/{container.facts['State']['Pid']}/root{destination}")
    return False
