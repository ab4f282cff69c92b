"""Examines local binaries through a single descriptor, and checks the resulting facts against requirements.

Raises NotReadable if a path is not a readable regular file. A file that changes while it is read is classified as damaged,
never as native.
"""

import hashlib
import os
import platform
import stat
from collections.abc import Collection, Iterator, Sequence
from itertools import chain
from pathlib import Path
from typing import Final

import msgspec

from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.environments.binaries.classification import classify
from meshkit_chaos.environments.binaries.directories import hash_content, list_build
from meshkit_chaos.environments.binaries.pe import read_pe
from meshkit_chaos.environments.binaries.reader import ByteSource, Malformed
from meshkit_chaos.environments.binaries.toolchains import describe_runtime_files
from meshkit_chaos.scenario.environment.model import NativeRequirement
from meshkit_chaos.verdict.journal.executables import BinaryFacts

MAX_FILE_BYTES: Final = 4 * 1024**3
"""A larger file is not a program and would take too long to scan. A sparse file can claim any size."""
_MAX_SIBLING_FILES: Final = 20_000
_ARCHITECTURES: Final = {"x86_64": "x64", "amd64": "x64", "aarch64": "arm64", "armv7l": "arm", "i686": "x86", "i386": "x86"}
_SYSTEMS: Final = {"Linux": "linux", "Darwin": "osx", "Windows": "win"}


class NotReadable(ChaosError):
    """A binary does not exist, cannot be read, or is not a regular file."""

    exit_code = 4
    who = "operator"


class FileSource:
    """A byte source that reads through a file descriptor, so renames do not affect it. Its size is fixed at creation."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._size = os.fstat(descriptor).st_size

    @property
    def size(self) -> int:
        return self._size

    def read(self, offset: int, count: int) -> bytes:
        return os.pread(self._descriptor, count, offset)


def open_regular_file(path: Path) -> int:
    """Open a regular file of plausible size, and return its descriptor. Raises NotReadable.

    This never blocks on a pipe or a device.
    """
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except OSError as error:
        raise NotReadable(f"{path} cannot be read: {error.strerror}", hint="check the path") from error
    status = os.fstat(descriptor)
    if not stat.S_ISREG(status.st_mode) or status.st_size > MAX_FILE_BYTES:
        os.close(descriptor)
        problem = (
            "not a regular file"
            if not stat.S_ISREG(status.st_mode)
            else f"{status.st_size} bytes long, which is not plausible for a program"
        )
        raise NotReadable(f"{path} is {problem}", hint="pass the path of the executable itself")
    return descriptor


def verify(path: Path, *, sbom: Path | None = None) -> BinaryFacts:
    """Classify the binary at a path, and note any .NET runtime files next to it. Raises NotReadable."""
    descriptor = open_regular_file(path)
    try:
        facts = examine(descriptor, path=str(path))
    finally:
        os.close(descriptor)
    sbom_hash = digest_of(sbom) if sbom is not None else ""
    return msgspec.structs.replace(facts, evidence=(*facts.evidence, *_describe_sibling_files(path)), sbom=sbom_hash)


def verify_directory(
    root: Path,
    *,
    programs: Sequence[str],
    is_source: bool = False,
    include: Collection[str] = (),
    without: Collection[Path] = (),
) -> tuple[BinaryFacts, ...]:
    """Return the facts about a directory build, once for each of the ``programs`` in it, or else once. Raises NotReadable."""
    if "" in programs:
        raise NotReadable(f"{root} is a directory, so the command must name a program in it: ${{binary.NAME}}/PROGRAM")
    try:
        entries = list_build(root, is_source=is_source, include=include, without=without)
        digest = hash_content(entries)
    except OSError as error:
        raise NotReadable(f"{error.filename or root} cannot be used: {error.strerror}", hint="check the path") from error
    for entry in entries:
        if entry.kind != "link" and _is_editable_install(Path(entry.source)):
            raise NotReadable(
                f"{root} does not hold its own code, because {entry.name} is an editable install; install without -e"
            )
    reason = "it is a directory, and no command executes a program in it; to accept that, set `native: any`"
    found = {name: verify(root / name) for name in programs if "${" not in name} or {
        "": BinaryFacts(path="", digest="", size=0, format="", binary_class="unknown", refusals=(reason,))
    }
    return tuple(
        msgspec.structs.replace(
            facts,
            path=str(root),
            digest=digest,
            size=sum(entry.size for entry in entries),
            format="directory",
            evidence=(format_count(sum(entry.kind != "directory" for entry in entries), "file"), *facts.evidence),
            refusals=tuple(f"{name}: {text}" if name else text for text in facts.refusals),
        )
        for name, facts in found.items()
    )


def _is_editable_install(file: Path) -> bool:
    """Return whether a file makes Python import from a path outside the installation."""
    if file.suffix != ".pth" or not file.is_file() or file.parent.name != "site-packages":
        return False
    return file.name.startswith("__editable__") or any(line.startswith(b"/") for line in file.read_bytes().splitlines())


def examine(descriptor: int, *, path: str) -> BinaryFacts:
    """Classify the file behind an open descriptor. A read error gives the class ``damaged``."""
    source = FileSource(descriptor)
    try:
        return classify(source, path=path)
    except (Malformed, OSError) as error:  # OSError: the disk or network failed mid-read
        return BinaryFacts(
            path=path, digest="", size=source.size, format="other", binary_class="damaged", refusals=(str(error),)
        )


def digest_of(path: Path) -> str:
    """Return the SHA-256 of a file. Raises NotReadable."""
    descriptor = open_regular_file(path)
    with os.fdopen(descriptor, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def _describe_sibling_files(path: Path) -> tuple[str, ...]:
    """Describe the .NET runtime files in a binary's directory, after following symbolic links."""
    real = path.resolve()
    try:
        with os.scandir(real.parent) as entries:
            names = [entry.name for _, entry in zip(range(_MAX_SIBLING_FILES), entries, strict=False)]
    except OSError:
        return ()
    return describe_runtime_files(real.name, names, is_assembly=lambda name: _is_dotnet_assembly(real.parent / name))


def _is_dotnet_assembly(path: Path) -> bool:
    try:
        descriptor = open_regular_file(path)
    except NotReadable:
        return False
    try:
        source: ByteSource = FileSource(descriptor)
        return source.read(0, 2) == b"MZ" and read_pe(source).managed
    except Malformed, OSError:
        return False
    finally:
        os.close(descriptor)


def host_platform() -> str:
    """Return the runtime identifier of this machine, such as ``linux-x64``."""
    system = _SYSTEMS.get(platform.system(), platform.system().lower())
    libc = platform.libc_ver()[0]
    musl = "musl-" if system == "linux" and not libc else ""
    return f"{system}-{musl}{_ARCHITECTURES.get(platform.machine().lower(), platform.machine().lower())}"


def find_violations(
    *found: BinaryFacts, requirement: NativeRequirement, runtime: str = "", digest: str = ""
) -> tuple[str, ...]:
    """Return the reasons why a binary does not meet its requirements. Empty if it meets them.

    ``runtime`` is the expected runtime identifier, and ``digest`` the expected SHA-256. The digest is always checked. The
    platform is not checked if the requirement is ``any``.
    """
    reasons = (_iter_violations(facts, requirement=requirement, runtime=runtime, digest=digest) for facts in found)
    return tuple(dict.fromkeys(chain.from_iterable(reasons)))


def _iter_violations(facts: BinaryFacts, *, requirement: NativeRequirement, runtime: str, digest: str) -> Iterator[str]:
    """Yield each way in which a binary fails the required digest, class or platform."""
    if not facts.digest:
        yield "it could not be read completely"
    if digest and facts.digest != digest:
        yield f"its SHA-256 is {facts.digest or 'unknown'}, expected {digest}"
    if requirement == "any":
        return
    accepted = ("native",) if requirement == "required" else ("native", "embeds-interpreter")
    if facts.binary_class not in accepted:
        yield from facts.refusals or (f"it is of class {facts.binary_class}",)
        return
    if not facts.executable:
        yield "it is a shared library, not a program"
    if runtime and not any(_platform_matches(found, runtime, static=facts.static) for found in facts.platforms):
        yield f"it is for {', '.join(facts.platforms) or 'no known platform'}, expected {runtime}"


def _platform_matches(actual: str, expected: str, *, static: bool) -> bool:
    """Return whether a binary's platform fits the expected one. A static binary fits both glibc and musl Linux."""
    return actual == expected or (static and actual.replace("-musl", "") == expected.replace("-musl", ""))
