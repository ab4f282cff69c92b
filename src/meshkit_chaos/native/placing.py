"""Copies a binary to a private directory, verifies the copy, and ensures that exactly that copy is run.

A copy that does not meet the requirements is rejected with EnvironmentProblem. Before each run, the copy is opened and hashed,
and then executed through the same descriptor, so a substituted file is never run.
"""

from __future__ import annotations

import hashlib
import os
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.journal.binaries import BinaryFacts
from meshkit_chaos.native.verify import NotReadable, examine, objections, open_regular
from meshkit_chaos.native.verify import digest_of as sbom_digest
from meshkit_chaos.scenario.environment import Demand

FOLDER: Final = ".binaries"
"""A subdirectory of the environment's data directory. No member's name can start with a dot."""
_CHUNK: Final = 1 << 20


def placed_at(data: str, name: str) -> Path:
    """Return the path of a binary's verified copy in an environment's data directory."""
    return Path(data) / FOLDER / name


def place(
    built: Path, copy: Path, *, name: str, demand: Demand, wanted: str, digest: str = "", sbom: Path | None = None
) -> BinaryFacts:
    """Copy a built binary, verify the copy against the requirements, and return the facts about it.

    Raises EnvironmentProblem, and deletes the copy, if the binary does not meet the requirements.
    """
    try:
        bill = sbom_digest(sbom) if sbom is not None else ""
        _copy(built, copy, name)
        descriptor = open_regular(copy)
        try:
            facts = examine(descriptor, path=str(built))
        finally:
            os.close(descriptor)
    except NotReadable as error:
        raise EnvironmentProblem(f"binary {name}: {error.message}", hint="build it: meshkit-chaos native build") from error
    against = objections(facts, demand=demand, wanted=wanted, digest=digest)
    if against:
        copy.unlink()
        raise EnvironmentProblem(
            f"binary {name} was not run: {'; '.join(against)} ({built})",
            hint="build it again, and pass the new result with --built"
            if digest and facts.digest != digest
            else "see `native verify`",
        )
    return structs.replace(facts, sbom=bill, name=name)


def _copy(built: Path, copy: Path, name: str) -> None:
    """Copy a binary to a new, read-only file, using a single descriptor for each side."""
    source = open_regular(built)
    try:
        copy.parent.mkdir(mode=0o700, exist_ok=True)
        target = os.open(copy, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o500)
        try:
            while chunk := os.read(source, _CHUNK):
                while chunk:
                    chunk = chunk[os.write(target, chunk) :]
        finally:
            os.close(target)
    except OSError as error:
        raise EnvironmentProblem(f"binary {name} cannot be copied to {copy}: {error.strerror}") from error
    finally:
        os.close(source)


def open_placed(copy: Path, facts: BinaryFacts, *, name: str) -> int:
    """Open a binary's copy for execution, and return the descriptor if its hash is still the verified one.

    Raises EnvironmentProblem otherwise.
    """
    try:
        descriptor = os.open(copy, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
    except OSError as error:
        raise EnvironmentProblem(f"binary {name} was not run: its copy {copy} cannot be opened: {error.strerror}") from error
    with os.fdopen(os.dup(descriptor), "rb") as file:
        now = hashlib.file_digest(file, "sha256").hexdigest()
    if now != facts.digest:
        os.close(descriptor)
        raise EnvironmentProblem(
            f"binary {name} was not run: {copy} was changed after it was verified (SHA-256 {now}, expected {facts.digest})",
            hint="only meshkit-chaos should write there, so find out what changed the file",
        )
    return descriptor
