"""Lists the stored files of one run, with sizes and digests: its journal, its samples and its members' logs.

The results are read while their evidence is unpacked. Symbolic links are not followed, and only files that a history stores are
listed.
"""

from __future__ import annotations

from msgspec import Struct

from meshkit_chaos.campaign.result_loader import Results
from meshkit_chaos.history.evidence_file_classification import digest
from meshkit_chaos.history.member_log_archives import LogArchive
from meshkit_chaos.report.text_escaping import one_line
from meshkit_chaos.run_journal.append_only_file_io import JOURNAL, SAMPLES
from meshkit_chaos.text_formatting import format_count


class EvidenceFile(Struct, frozen=True, kw_only=True):
    """A stored file of a run, with its size and SHA-256 digest.

    If the entry represents several files, ``digest`` explains where to find their digests.
    """

    name: str
    bytes: int
    digest: str


def list_evidence_files(results: Results, run: str, logs: LogArchive | None) -> tuple[EvidenceFile, ...]:
    """Return the journal, sample and log files of a run, or an empty tuple if it left no journal."""
    names = (verdict.run for verdict in results.verdict.runs)
    folder = next((folder for name, folder in zip(names, results.folders, strict=True) if name == run), None)
    if folder is None or not (folder / JOURNAL).is_file():
        return ()
    journal = (folder / JOURNAL).read_bytes()
    files = [EvidenceFile(name=JOURNAL, bytes=len(journal), digest=digest(journal))]
    blocks = [path for path in sorted((folder / SAMPLES).glob("*")) if path.is_file() and not path.is_symlink()]
    if blocks:
        size = sum(path.stat().st_size for path in blocks)
        files.append(
            EvidenceFile(
                name=f"{SAMPLES}/ ({format_count(len(blocks), 'block')})",
                bytes=size,
                digest="each block is named after its digest",
            )
        )
    relative_folder = "/".join(folder.parts[-3:])
    return (*files, *_list_log_files(logs, relative_folder))


def _list_log_files(logs: LogArchive | None, folder: str) -> list[EvidenceFile]:
    """Return the member log files that are stored under a run's directory."""
    found = logs.data if logs is not None else {}
    return [
        EvidenceFile(name=one_line(name.removeprefix(f"{folder}/")), bytes=len(data), digest=digest(data))
        for name, data in found.items()
        if name.startswith(f"{folder}/logs/")
    ]
