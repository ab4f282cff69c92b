"""Detection of a persistent environment that still runs the binaries of an earlier checkout."""

from __future__ import annotations

import os
from pathlib import Path

from meshkit_chaos.environments.state_directory import EnvironmentState
from meshkit_chaos.logs import logger
from meshkit_chaos.native_binaries.binary_requirement_verification import NotReadable, digest_of
from meshkit_chaos.native_binaries.directory_content import hash_content, list_build
from meshkit_chaos.text_formatting import format_list


def find_outdated_binaries(state: EnvironmentState) -> tuple[str, ...]:
    """Return the paths under ``binaries`` that have changed since ``env up`` copied them, and warn about them."""
    outdated = tuple(
        os.path.relpath(facts.path)
        for name, facts in state.binaries.items()
        if (binary := state.description.binaries.get(name)) is not None
        and _read_digest(Path(facts.path), is_source=not binary.build) != facts.digest
    )
    if outdated:
        logger.warning(
            f"warning: the gate will not credit a pass to this commit, because {format_list(map(repr, outdated))} changed "
            f"after `env up` copied it; to test the commit, run `meshkit-chaos env down {state.id}` and `env up` again"
        )
    return outdated


def _read_digest(path: Path, *, is_source: bool) -> str:
    """Return the digest of a file or directory build, or an empty string if it cannot be read."""
    try:
        return hash_content(list_build(path, is_source=is_source)) if path.is_dir() else digest_of(path)
    except (OSError, NotReadable):
        return ""
