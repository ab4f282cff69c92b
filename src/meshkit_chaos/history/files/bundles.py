"""Bundles: reproducible archives of an invocation's evidence, which is its log, run journals and sample blocks.

A bundle is named ``runs/2026/11/<invocation>-<digest>.tar.gz``. The digest is that of the uncompressed tar, so it does not
depend on the compressor. Bundles are untrusted input. Before anything reaches the disk, reading raises HistoryProblem for
whatever ``pack_bundle`` cannot have written: a wrong name, a link, an unexpected path, a duplicate or a decompression bomb.
"""

import gzip
import hashlib
import io
import os
import re
import tarfile
import zlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import format_iso, ulid_time
from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.verdict.journal.files import JOURNAL, SAMPLES

# The evidence of an invocation as a mapping of file names to bytes: its log, run journals and sample blocks.
#
# Everything else in a results directory is derived from these files or, like member logs, affects no verdict.

INVOCATION_LOG: Final = "invocation.jsonl"
_RUN: Final = r"runs/[a-z0-9][a-z0-9-]{0,63}/[0-9]{3,6}"
_EVIDENCE_NAME: Final = re.compile(rf"{re.escape(INVOCATION_LOG)}|{_RUN}/(?:{re.escape(JOURNAL)}|{SAMPLES}/[0-9a-f]{{32}})")

Evidence = Mapping[str, bytes]


def is_evidence(name: str) -> bool:
    """Return whether a path in a results directory is an invocation log, a run journal or a block of samples.

    No other path is ever read from an evidence archive.
    """
    return _EVIDENCE_NAME.fullmatch(name) is not None


def is_continuation(earlier: Evidence, later: Evidence) -> bool:
    """Return whether ``later`` is the same invocation's files as ``earlier``, with data only appended or added.

    The log and the journals may be longer, and other files must be equal.
    """
    return all(name in later and _is_file_continuation(name, data, later[name]) for name, data in earlier.items())


def _is_file_continuation(name: str, earlier: bytes, later: bytes) -> bool:
    """Return whether ``later`` equals ``earlier`` or, for a JSON lines file, starts with all its complete lines.

    An incomplete last line is cut off when another writer takes over.
    """
    if name.endswith(".jsonl"):
        return later.startswith(earlier[: earlier.rfind(b"\n") + 1])
    return later == earlier


def digest(data: bytes) -> str:
    """Return the SHA-256 of the data, in hex."""
    return hashlib.sha256(data).hexdigest()


def commit_key(commit: str) -> str:
    """Return a short digest of a ``commit`` label. A hash and its abbreviations of at least 7 digits have the same key."""
    label = commit.strip().lower()
    return digest((label[:7] if re.fullmatch("[0-9a-f]+", label) else label).encode(errors="replace"))[:8]


MAX_EVIDENCE_BYTES: Final = 128 * 2**20
"""The size limit for the evidence of one invocation. A nightly run of twenty scenarios has a few MB."""
MAX_FILES: Final = 100_000
REPAIR_HINT: Final = "import an intact copy of the results, or run `meshkit-chaos history repair`"
_ULID: Final = r"[0-9A-HJKMNP-TV-Z]{26}"
_NAME: Final = re.compile(rf"runs/[0-9]{{4}}/[0-9]{{2}}/({_ULID})-([0-9a-f]{{16}})\.tar\.gz")
_FOLDER: Final = re.compile(r"runs(?:/[^/]+){0,3}")
_CHUNK: Final = 2**20


@dataclass(frozen=True, slots=True, kw_only=True)
class BundleName:
    """The parsed file name of an invocation's evidence archive: the invocation id and the content digest."""

    name: str
    invocation: str
    digest: str

    @property
    def at(self) -> int:
        """The start of the invocation, in ns since the epoch."""
        return ulid_time(self.invocation)


def is_bundle(name: str) -> bool:
    return _NAME.fullmatch(name) is not None


def invocation_of(bundle: str) -> str:
    """Return the invocation's id in a bundle's name."""
    return bundle.rpartition("/")[2].partition("-")[0]


def month_of(bundle: str) -> str:
    """Return the directory of a bundle's month, such as ``2026/11``."""
    return bundle.removeprefix("runs/").rpartition("/")[0]


def parse_bundle_name(name: str) -> BundleName | None:
    """Parse the file name of an invocation's evidence archive, or return None if it is not such a name."""
    found = _NAME.fullmatch(name)
    return BundleName(name=name, invocation=found[1], digest=found[2]) if found else None


def is_ulid(text: str) -> bool:
    """Return whether a text is a ULID, the format of invocation and run ids."""
    return re.fullmatch(_ULID, text) is not None


def collect_evidence(out: Path) -> dict[str, bytes]:
    """Read the files that verdicts are computed from (log, run journals, samples) in a results directory, by name.

    Links are not followed. Raises HistoryProblem.
    """
    evidence: dict[str, bytes] = {}
    total = 0
    for name, path in _regular_files(out):
        if is_evidence(name):
            try:
                evidence[name] = path.read_bytes()
            except OSError as error:
                raise HistoryProblem(f"{path} cannot be read: {error.strerror}", hint="check its permissions") from error
            total += len(evidence[name])
            _check_size_limits(total, len(evidence), str(out))
    return evidence


def _regular_files(folder: Path, prefix: str = "") -> Iterator[tuple[str, Path]]:
    """Yield the relative name and path of each regular file in the directories that can hold evidence."""
    try:
        entries = sorted(os.scandir(folder), key=lambda entry: entry.name)
    except OSError:
        return  # the evaluation reports missing files
    for entry in entries:
        name = prefix + entry.name
        if entry.is_file(follow_symlinks=False):
            yield name, Path(entry)
        elif entry.is_dir(follow_symlinks=False) and _FOLDER.fullmatch(name):
            yield from _regular_files(Path(entry), f"{name}/")


def pack_bundle(evidence: Evidence, *, invocation: str, wall_ns: int) -> tuple[str, bytes]:
    """Pack an invocation's log, journals and samples into a ``.tar.gz`` archive, and return its file name and bytes."""
    tar = build_tar(evidence)
    year, month = format_iso(wall_ns)[:7].split("-")
    text = sum(len(data) for name, data in evidence.items() if name.endswith(".jsonl"))
    samples = sum(map(len, evidence.values())) - text
    level = 0 if samples > 0.9 * len(tar) else 6  # samples are already compressed; saves 30 ms per MB
    return f"runs/{year}/{month}/{invocation}-{digest(tar)[:16]}.tar.gz", gzip.compress(tar, compresslevel=level, mtime=0)


def unpack_bundle(name: str, data: bytes) -> dict[str, bytes]:
    """Unpack an invocation's evidence archive, and return its files by name.

    Raises HistoryProblem if the content does not exactly match the digest in the archive's name.
    """
    parsed = parse_bundle_name(name)
    if parsed is None:
        raise HistoryProblem(
            f"{name[:200]!r} is not the name of a bundle", hint="for example, runs/2026/11/<ULID>-<digest>.tar.gz"
        )
    tar = decompress_limited(name, data)
    if digest(tar)[:16] != parsed.digest:
        raise HistoryProblem(f"the bundle {name} was altered: its digest is {digest(tar)[:16]}", hint=REPAIR_HINT)
    evidence = read_tar_files(name, tar)
    if build_tar(evidence) != tar:
        raise HistoryProblem(f"the bundle {name} contains extra data, so it was not written by meshkit-chaos", hint=REPAIR_HINT)
    return evidence


def build_tar(evidence: Evidence) -> bytes:
    """Build a reproducible tar archive of the files. Raises HistoryProblem for a name that is too long."""
    buffer = io.BytesIO()
    try:
        with tarfile.open(fileobj=buffer, mode="w", format=tarfile.USTAR_FORMAT) as tar:
            for name in sorted(evidence):
                member = tarfile.TarInfo(name)
                member.size, member.mode = len(evidence[name]), 0o600
                tar.addfile(member, io.BytesIO(evidence[name]))
    except ValueError as error:
        raise HistoryProblem(f"a file name is too long for a bundle: {error}", hint="shorten the id of the scenario") from error
    return buffer.getvalue()


def decompress_limited(name: str, data: bytes) -> bytes:
    """Decompress gzip data. Raises HistoryProblem if it is damaged or exceeds the size limit."""
    unpacker, rest, out = zlib.decompressobj(wbits=31), data, io.BytesIO()
    try:
        while rest and not unpacker.eof:
            out.write(unpacker.decompress(rest, _CHUNK))
            rest = unpacker.unconsumed_tail
            _check_size_limits(out.tell() - MAX_FILES * tarfile.BLOCKSIZE, 0, f"the bundle {name}")
    except zlib.error as error:
        raise HistoryProblem(f"{name} cannot be unpacked: {error}", hint=REPAIR_HINT) from error
    if not unpacker.eof or unpacker.unused_data:
        raise HistoryProblem(f"{name} is truncated or has trailing data", hint=REPAIR_HINT)
    return out.getvalue()


def read_tar_files(name: str, tar: bytes, *, is_allowed: Callable[[str], bool] = is_evidence) -> dict[str, bytes]:
    """Return the files in a tar archive by name.

    Raises HistoryProblem for anything but regular files with unique, allowed names.
    """
    evidence: dict[str, bytes] = {}
    try:
        with tarfile.open(fileobj=io.BytesIO(tar), mode="r:") as opened:
            for member in opened:
                if member.type != tarfile.REGTYPE or not is_allowed(member.name) or member.name in evidence:
                    raise HistoryProblem(
                        f"the bundle {name} contains the unexpected file {member.name[:200]!r}", hint=REPAIR_HINT
                    )
                file = opened.extractfile(member)
                assert file is not None, "a regular file has content"
                evidence[member.name] = file.read()
                _check_size_limits(0, len(evidence), f"the bundle {name}")
    except (tarfile.TarError, ValueError, EOFError, OverflowError, UnicodeError) as error:
        raise HistoryProblem(f"the bundle {name} is not a valid archive: {error}", hint=REPAIR_HINT) from error
    return evidence


def _check_size_limits(size: int, files: int, label: str) -> None:
    """Raise HistoryProblem if an invocation's evidence files exceed the limit on total size or on number.

    ``label`` names the archive or directory in the message.
    """
    if size > MAX_EVIDENCE_BYTES or files > MAX_FILES:
        raise HistoryProblem(
            f"{label} contains more than {MAX_EVIDENCE_BYTES} bytes or {MAX_FILES} files of evidence", hint=REPAIR_HINT
        )


def write_evidence(evidence: Evidence, folder: Path) -> None:
    """Write evidence files into an empty private directory, which can then be read like any results directory."""
    for parent in {name.rpartition("/")[0] for name in evidence}:
        (folder / parent).mkdir(parents=True, exist_ok=True)
    for name, data in evidence.items():
        (folder / name).write_bytes(data)
