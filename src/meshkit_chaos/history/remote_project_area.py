"""Opens the part of a remote history that holds the current project's results."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from msgspec import structs

from meshkit_chaos.history.current_project import detect_project
from meshkit_chaos.history.file_store import FileStore
from meshkit_chaos.history.git_branch_store import GitBranchStore
from meshkit_chaos.history.project_identity_and_namespaces import MAIN_AREA, area_of, new_area_name, normalise_repository_url
from meshkit_chaos.history.project_registry import (
    RemoteArea,
    projects_in_remote,
    register_in_index,
    register_in_remote,
    require_identity,
    warn_about_namesake,
)
from meshkit_chaos.history.result_import_and_storage import History
from meshkit_chaos.history.storage_url_opener import open_remote_store


@contextmanager
def open_project_area(remote: str, history: History, *, register: bool) -> Iterator[FileStore]:
    """Open the section (area) of a remote history store that holds this project's results.

    With ``register``, as for a push, the project is registered in the remote. Otherwise, as for a pull, the local history
    records which area it reads.
    """
    local = detect_project()
    with open_remote_store(remote) as store:
        project = structs.replace(
            local, host=isinstance(store, GitBranchStore) and normalise_repository_url(store.url) == local.repository
        )
        registered = projects_in_remote(store)
        require_identity(project, registered, where=store.where, writes=register)
        warn_about_namesake(project, registered)
        registered = register_in_remote(store, project) if register else registered
        if (area := area_of(project, registered)) == MAIN_AREA:
            yield store
            return
        area = area or new_area_name(project)
        if not register and history.key_area == MAIN_AREA:
            register_in_index(history.database, structs.replace(local, remote_area=area))
        yield RemoteArea(store, area)
