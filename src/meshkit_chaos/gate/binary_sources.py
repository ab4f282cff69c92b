"""The paths of an environment's ``binaries``, and the digests that they have in a commit if no command builds them."""

from __future__ import annotations

import hashlib
import io
import os
import posixpath
from pathlib import Path, PurePosixPath
from typing import Final

from meshkit_chaos.git import run_git
from meshkit_chaos.native_binaries.directory_content import has_skipped_name, hash_listing
from meshkit_chaos.scenario.binary_references import expand_variables
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription

_KINDS: Final = {b"100644": "file", b"100755": "executable"}
_MAX_BYTES: Final = 256 * 1024**2
"""The largest source that is hashed, because git's output is held in memory."""


def binary_paths(environment: EnvironmentDescription) -> dict[str, str]:
    """Return the path of each of an environment's binaries, by name."""
    return {name: locate(environment, binary.path) for name, binary in environment.binaries.items()}


def locate(environment: EnvironmentDescription, path: str) -> str:
    """Return a path in an environment file as seen from where that file's own path starts."""
    path = expand_variables(environment, path).replace("${environment.dir}", ".")
    return posixpath.normpath(posixpath.join(posixpath.dirname(environment.path), path))


def from_root(directory: str, path: str) -> PurePosixPath | None:
    """Return a path that starts in a repository's ``directory`` as seen from its root, or None if it leads outside."""
    found = PurePosixPath(posixpath.normpath(posixpath.join(directory, path)))
    return None if found.is_absolute() or os.pardir in found.parts else found


def committed_digest(revision: str, path: str) -> str:
    """Return the digest that a run would record for a path, from the repository's root, in a commit or tree.

    Return "" if git lacks it, if it is too large, or if it has links or submodules, whose content lies elsewhere.
    """
    listing = run_git(Path(), "ls-tree", "-rlz", "--full-tree", revision, "--", f":(literal){path}").stdout
    lines = (line.split(b"\t", 1) for line in listing.split(b"\0") if line)
    listed = {PurePosixPath(os.fsdecode(name)).relative_to(path): facts.split() for facts, name in lines}
    files = {name: listed[name] for name in sorted(listed) if not any(map(has_skipped_name, name.parts))}
    if any(mode not in _KINDS or not size.isdigit() for mode, _, _, size in files.values()):
        return ""
    if not files or sum(int(size) for *_, size in files.values()) > _MAX_BYTES:
        return ""
    blobs = io.BytesIO(run_git(Path(), "cat-file", "--batch", stdin=b"\n".join(one[2] for one in files.values())).stdout)
    entries = []
    for name, (mode, _, _, size) in files.items():
        if not blobs.readline().endswith(b" blob %b\n" % size):
            return ""
        entries.append((_KINDS[mode], str(name), hashlib.sha256(blobs.read(int(size) + 1)[:-1]).hexdigest()))
    return entries[0][2] if entries[0][1] == "." else hash_listing(entries)
