"""Pass markers: small files in a remote that show, without a download, that a bundle contains only passes.

A marker is named ``passes/<evaluator>/2026/11/<invocation>-<bundle digest>-<commit key>-<digest>.json``. It lists the series
that the invocation belongs to. That list is the same on most nights, so a reader needs only one file for each digest. A marker
is valid only for the evaluator that wrote it, because another version may find a failure in the same bundle.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

from meshkit_chaos import __version__
from meshkit_chaos.errors import ChaosError
from meshkit_chaos.history.data_model import PastInvocation, PastScenario
from meshkit_chaos.history.evidence_archives import BundleName, parse_bundle_name
from meshkit_chaos.history.evidence_file_classification import digest
from meshkit_chaos.history.file_store import FileStore, read_files
from meshkit_chaos.history.result_import_and_storage import History, read_bundle
from meshkit_chaos.json_codec import decode, encode

_NAME: Final = re.compile(r"passes/[0-9a-f]{8}/(.+)-([0-9a-f]{8})-([0-9a-f]{16})\.json")
_EVALUATOR_PACKAGES: Final = ("campaign", "consistency", "faults", "indicators", "judge", "promql", "run_journal", "slo")


class Series(Struct, frozen=True, kw_only=True, order=True, omit_defaults=True):
    """The results of one scenario that the gate and the notifications treat as consecutive."""

    scenario: str
    environment_class: str = ""
    branch: str = ""
    cluster: str = ""
    trigger: str = ""
    tagged: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class PassMarker:
    """The parsed name of a marker. ``commit`` is a ``commit_key``, and ``digest`` is that of the marker's content."""

    name: str
    bundle: BundleName
    commit: str
    digest: str


def series_of(result: PastScenario) -> list[Series]:
    """Return the series of a result. A renamed scenario also continues the series of its former id."""
    return [
        Series(
            scenario=scenario,
            environment_class=result.environment_class,
            branch=result.subject.get("branch", ""),
            cluster=result.subject.get("cluster", ""),
            trigger=result.subject.get("trigger", ""),
            tagged="tag" in result.subject,
        )
        for scenario in filter(None, (result.scenario, result.was))
    ]


def commit_key(commit: str) -> str:
    """Return a short digest of a ``commit`` label. A hash and its abbreviations of at least 7 digits have the same key."""
    label = commit.strip().lower()
    return digest((label[:7] if re.fullmatch("[0-9a-f]+", label) else label).encode(errors="replace"))[:8]


def find_markers(names: Iterable[str]) -> dict[str, PassMarker]:
    """Return this version's markers among a remote's file names, by the name of their bundle."""
    return {
        bundle.name: PassMarker(name=found[0], bundle=bundle, commit=found[2], digest=found[3])
        for found in filter(None, map(_NAME.fullmatch, sorted(name for name in names if name.startswith(_marker_folder()))))
        if (bundle := parse_bundle_name(f"runs/{found[1]}.tar.gz"))
    }


def read_series(remote: FileStore, markers: Iterable[PassMarker]) -> dict[str, tuple[Series, ...]]:
    """Download the content of markers, and return it by digest. Damaged content is left out."""
    found = {}
    for _, data in read_files(remote, list({marker.digest: marker.name for marker in markers}.values())):
        if isinstance(data, bytes):
            try:
                found[digest(data)[:16]] = decode(data, tuple[Series, ...])
            except (msgspec.MsgspecError, UnicodeDecodeError):
                continue
    return found


def missing_markers(history: History, remote_names: Collection[str]) -> dict[str, bytes]:
    """Return the marker files that a remote lacks for the history's passing invocations."""
    marked, files = find_markers(remote_names), {}
    passed = {one.invocation for one in history.invocations() if one.verdict == "pass"}
    for invocation, bundle in history.bundles().items():
        indexed = history.invocation(invocation) if invocation in passed and bundle not in marked else None
        if indexed is None or not _passed_entirely(*indexed):
            continue
        try:  # another version may have written the index
            evaluated = read_bundle(bundle, history.store.read(bundle))
        except ChaosError:
            continue
        if _passed_entirely(evaluated.invocation, evaluated.scenarios):
            data = encode(sorted({series for result in evaluated.scenarios for series in series_of(result)}))
            stem = bundle.removeprefix("runs/").removesuffix(".tar.gz")
            commit = commit_key(evaluated.invocation.subject.get("commit", ""))
            files[f"{_marker_folder()}/{stem}-{commit}-{digest(data)[:16]}.json"] = data
    return files


@cache
def _marker_folder() -> str:
    """Return the directory of this evaluator's markers. Its source counts, because installs from git share a version number."""
    files = (file for name in _EVALUATOR_PACKAGES for file in sorted((Path(__file__).parents[1] / name).rglob("*.py")))
    return "passes/" + digest(b"".join((__version__.encode(), *(file.read_bytes() for file in files))))[:8]


def _passed_entirely(invocation: PastInvocation, results: Sequence[PastScenario]) -> bool:
    """Return whether every planned scenario passed in every run, and the environment was left clean."""
    return (
        invocation.verdict == "pass"
        and invocation.environment == "clean"
        and set(invocation.announced) <= {result.scenario for result in results}
        and all(result.verdict == "pass" and result.runs for result in results)
        and all(run.verdict == "pass" for result in results for run in result.runs)
    )
