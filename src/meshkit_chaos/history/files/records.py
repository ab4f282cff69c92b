"""Records: the small permanent files that hold each bundle's labels, verdicts, measurements and scenario definitions.

A record is named ``records/2026/11/<invocation>-<bundle digest>-<commit>-<line>-<outcome>.json.gz``, so a job can choose
records without reading them. A *line* is the invocations that run the same scenarios for one branch, cluster and trigger.
"""

import gzip
import re
from collections.abc import Sequence
from typing import Final

import msgspec
from msgspec import Struct

from meshkit_chaos.base.clock import ulid_time
from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.files.bundles import commit_key, decompress_limited, digest
from meshkit_chaos.history.model import PastInvocation, PastScenario, RecordedScenarios
from meshkit_chaos.slo.json_codec import decode, encode

FOLDER: Final = "records"
PASSED: Final = "pass"
"""The outcome of an invocation in which every run passed. Any other outcome is a digest of the verdicts."""
_VERSION: Final = 1
_NAME: Final = re.compile(
    rf"{FOLDER}/(\d{{4}}/\d\d/([0-9A-HJKMNP-TV-Z]{{26}})-[0-9a-f]{{16}})-(\w{{8}})-(\w{{8}})-(\w{{4,8}})\.json\.gz"
)


class InvocationRecord(Struct, frozen=True, kw_only=True):
    """What one bundle showed when it was stored. ``size`` is that of its evidence in bytes."""

    version: int = _VERSION
    bundle: str
    size: int
    damage: str = ""
    """How the evidence was damaged before it was stored. The record then has failures that the bundle may not show."""
    invocation: PastInvocation
    scenarios: tuple[PastScenario, ...]
    definitions: msgspec.Raw
    """The encoded ``RecordedScenarios``. They are most of a record, and few readers need them."""

    @property
    def name(self) -> str:
        return record_name(self.bundle, self.invocation, self.scenarios)

    @property
    def rank(self) -> tuple[int, bool, int, str]:
        """The order of an invocation's copies. The highest one counts, so no copy can hide another one's failure."""
        failures = sum(run.verdict == "fail" for one in self.scenarios for run in one.runs)
        return failures, not self.damage, self.size, self.bundle

    def read_definitions(self) -> RecordedScenarios | None:
        """Return the scenarios as they ran, or None if this version cannot read them."""
        try:
            return decode(bytes(self.definitions), RecordedScenarios)
        except msgspec.MsgspecError:
            return None


class RecordName(Struct, frozen=True, gc=False):
    """The parts of a record's file name. ``commit`` is a ``commit_key``."""

    name: str
    bundle: str
    invocation: str
    commit: str
    line: str
    outcome: str

    @property
    def at(self) -> int:
        """The start of the invocation, in ns since the epoch."""
        return ulid_time(self.invocation)


def parse_record_name(name: str) -> RecordName | None:
    """Parse a record's file name, or return None if it is not such a name."""
    found = _NAME.fullmatch(name)
    return found and RecordName(name, f"runs/{found[1]}.tar.gz", found[2], found[3], found[4], found[5])


def record_name(bundle: str, invocation: PastInvocation, scenarios: Sequence[PastScenario]) -> str:
    """Return the file name of the record of a bundle with these results."""
    labels = invocation.subject
    place = [labels.get(key, "") for key in ("branch", "cluster", "trigger")]
    line = _key([*place, "tag" in labels, sorted((one.scenario, one.environment_class) for one in scenarios)])
    verdicts = {
        (one.scenario, each) for one in scenarios for each in {one.verdict, *(run.verdict for run in one.runs)} - {"pass"}
    }
    has_passed = not verdicts and (invocation.verdict, invocation.environment) == ("pass", "clean")
    stem = bundle.removeprefix("runs/").removesuffix(".tar.gz")
    outcome = PASSED if has_passed else _key(sorted(verdicts))
    return f"{FOLDER}/{stem}-{commit_key(labels.get('commit', ''))}-{line}-{outcome}.json.gz"


def encode_record(record: InvocationRecord) -> bytes:
    return gzip.compress(encode(record), mtime=0)


def decode_record(name: str, data: bytes) -> InvocationRecord:
    """Decode a stored record. Raises HistoryProblem if it is damaged, or does not match its name."""
    try:
        record = decode(decompress_limited(name, data), InvocationRecord)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise HistoryProblem(f"{name} is not a valid record: {error}") from error
    if record.version != _VERSION:
        raise NewerFormat(f"{name} has the format {record.version}", hint="upgrade meshkit-chaos")
    if record.name != name or f"/{record.invocation.invocation}-" not in name:
        raise HistoryProblem(f"the content of {name} does not match its name")
    return record


class NewerFormat(HistoryProblem):
    """A file that a later version wrote. It is not damaged, and must not be repaired."""


def _key(value: object) -> str:
    return digest(encode(value))[:8]
