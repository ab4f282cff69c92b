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
from meshkit_chaos.native_binaries.binary_requirement_verification import (
    NotReadable,
    examine,
    find_violations,
    open_regular_file,
)
from meshkit_chaos.native_binaries.binary_requirement_verification import digest_of as sbom_digest
from meshkit_chaos.run_journal.executable_info import BinaryFacts
from meshkit_chaos.scenario.environment_file_model import NativeRequirement

COPIES_DIR: Final = ".binaries"
"""A subdirectory of the environment's data directory. No member's name can start with a dot."""
_CHUNK: Final = 1 << 20


def binary_copy_path(data_dir: str, name: str) -> Path:
    """Return the path of a binary's verified copy in an environment's data directory."""
    return Path(data_dir) / COPIES_DIR / name


def copy_and_verify(
    built: Path,
    copy: Path,
    *,
    name: str,
    requirement: NativeRequirement,
    runtime: str,
    digest: str = "",
    sbom: Path | None = None,
) -> BinaryFacts:
    """Copy a built binary, verify the copy against the requirements, and return the facts about it.

    Raises EnvironmentProblem, and deletes the copy, if the binary does not meet the requirements.
    """
    try:
        sbom_hash = sbom_digest(sbom) if sbom is not None else ""
        _copy_read_only(built, copy, name)
        descriptor = open_regular_file(copy)
        try:
            facts = examine(descriptor, path=str(built))
        finally:
            os.close(descriptor)
    except NotReadable as error:
        hint = "build it with `meshkit-chaos native build --env FILE --allow-commands`, where FILE is the environment file"
        raise EnvironmentProblem(f"binary {name}: {error.message}", hint=hint) from error
    violations = find_violations(facts, requirement=requirement, runtime=runtime, digest=digest)
    if violations:
        copy.unlink()
        raise EnvironmentProblem(
            f"binary {name} was not run: {'; '.join(violations)} ({built})",
            hint="build it again, and pass the new result with --built"
            if digest and facts.digest != digest
            else "see `native verify`",
        )
    return structs.replace(facts, sbom=sbom_hash, name=name)


def _copy_read_only(built: Path, copy: Path, name: str) -> None:
    """Copy a binary to a new, read-only file, using a single descriptor for each side."""
    source = open_regular_file(built)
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


def open_verified_copy(copy: Path, facts: BinaryFacts, *, name: str) -> int:
    """Open a binary's copy for execution, and return the descriptor if its hash is still the verified one.

    Raises EnvironmentProblem otherwise.
    """
    try:
        descriptor = os.open(copy, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
    except OSError as error:
        raise EnvironmentProblem(f"binary {name} was not run: its copy {copy} cannot be opened: {error.strerror}") from error
    with os.fdopen(os.dup(descriptor), "rb") as file:
        actual = hashlib.file_digest(file, "sha256").hexdigest()
    if actual != facts.digest:
        os.close(descriptor)
        raise EnvironmentProblem(
            f"binary {name} was not run: {copy} was changed after it was verified (SHA-256 {actual}, expected {facts.digest})",
            hint="only meshkit-chaos should write there, so find out what changed the file",
        )
    return descriptor
