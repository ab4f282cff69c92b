"""Copies a binary to a private directory, verifies the copy, and ensures that exactly that copy is run.

A copy that does not meet the requirements is rejected with EnvironmentProblem. Before each run, the copy is opened and hashed,
and then executed through the same descriptor, so a substituted file is never run. A directory is hashed once. After that, the
sizes and times of its files are checked, because hashing it again would delay each restart.
"""

import hashlib
import json
import os
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.base.logs import logger
from meshkit_chaos.environments.binaries.directories import copy_content, split_build
from meshkit_chaos.environments.binaries.verification import (
    NotReadable,
    examine,
    find_violations,
    open_regular_file,
    verify_directory,
)
from meshkit_chaos.environments.binaries.verification import digest_of as sbom_digest
from meshkit_chaos.scenario.environment.model import NativeRequirement
from meshkit_chaos.verdict.journal.executables import BinaryFacts

COPIES_DIR: Final = ".binaries"
"""A subdirectory of the environment's data directory. No member's name can start with a dot."""
_MANY_FILES: Final = 2000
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
    programs: Sequence[str] = (),
    is_source: bool = False,
    include: Sequence[str] = (),
) -> BinaryFacts:
    """Copy a built binary, verify the copy against the requirements, and return the facts about it.

    For a directory, ``programs`` are the files that commands execute, and ``is_source`` means that no command builds it.
    ``include`` lists the git-ignored files to keep.
    Raises EnvironmentProblem, and deletes the copy, if the binary does not meet the requirements.
    """
    try:
        sbom_hash = sbom_digest(sbom) if sbom is not None else ""
        if built.is_dir():
            _copy_directory(built, copy, name, is_source=is_source, include=include)
            found = verify_directory(copy, programs=programs, include=["."])
        else:
            _copy_read_only(built, copy, name)
            with os.fdopen(open_regular_file(copy), "rb") as file:
                found = (examine(file.fileno(), path=str(built)),)
    except NotReadable as error:
        hint = "build it with `meshkit-chaos native build --env FILE --allow-commands`, where FILE is the environment file"
        hint = "check its `path`, which is relative to the environment file" if is_source else hint
        raise EnvironmentProblem(f"binary {name}: {error.message.replace(str(copy), str(built))}", hint=hint) from error
    facts = structs.replace(found[0], path=str(built))
    violations = find_violations(*found, requirement=requirement, runtime=runtime, digest=digest)
    if violations:
        shutil.rmtree(copy) if facts.is_directory else copy.unlink()
        raise EnvironmentProblem(
            f"binary {name} was not run: {'; '.join(violations)} ({built})",
            hint="build it again, and pass the new result with --built"
            if digest and facts.digest != digest
            else "to run code that is not native, set `native: any`"
            if facts.is_directory
            else "see `native verify`",
        )
    return structs.replace(facts, sbom=sbom_hash, name=name)


def _copy_directory(built: Path, copy: Path, name: str, *, is_source: bool, include: Sequence[str]) -> None:
    """Copy a directory build, and record the size and time of each copied file."""
    try:
        entries, left_out = split_build(built, is_source=is_source, include=include)
        if left_out:
            names = format_list(map(repr, left_out))
            logger.info(f"binary {name} leaves out git-ignored files that `include` does not list: {names}")
        if len(entries) > _MANY_FILES:
            logger.info(f"binary {name}: copying {len(entries):,} files")
        copy.parent.mkdir(mode=0o700, exist_ok=True)
        copy_content(entries, copy)
        stamps = {entry.name: _stamp(f"{copy}/{entry.name}") for entry in entries if entry.kind != "directory"}
        _stamps_file(copy).write_text(json.dumps(stamps), encoding="ascii")
    except OSError as error:
        raise EnvironmentProblem(
            f"binary {name} cannot be copied: {error.filename or built}: {error.strerror}",
            hint="check its `path`, which should hold only the files that the members need",
        ) from error


def _stamps_file(copy: Path) -> Path:
    return copy.with_name(f".{copy.name}.json")


def _stamp(path: str) -> str:
    status = os.lstat(path)
    return f"{status.st_ino} {status.st_size} {status.st_mtime_ns}"


def require_unchanged_copy(copy: Path, facts: BinaryFacts, *, name: str) -> None:
    """Raise EnvironmentProblem if a verified file has changed. Members may add files, such as caches, to a directory."""
    if not facts.is_directory:
        os.close(open_verified_copy(copy, facts, name=name))
        return
    try:
        stamps = json.loads(_stamps_file(copy).read_bytes())
        changed = next((f"{copy}/{path}" for path, stamp in stamps.items() if _stamp(f"{copy}/{path}") != stamp), "")
    except OSError as error:
        changed = error.filename
    if changed:
        raise EnvironmentProblem(
            f"binary {name} was not run: {changed} was changed after it was verified",
            hint="all members share this copy, so keep the files that a member changes in ${member.dir}",
        )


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
