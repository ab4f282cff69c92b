"""Remove files that contain a leaked secret from a results directory, before it is uploaded as an artifact.

A file that members wrote, such as a log, is replaced with a one-line notice. If the record itself contains the secret, or a
file cannot be replaced, the whole directory is renamed, so that the upload finds nothing and fails. The verdict does not
change: the run stays invalid.
"""

from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.files import write_derived
from meshkit_chaos.base.logs import logger
from meshkit_chaos.report.files import write_reports
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import JOURNAL, SAMPLES
from meshkit_chaos.verdict.results import Results, read_results

QUARANTINE_SUFFIX: Final = ".leaked"


def prepare_for_upload(out: Path) -> Results:
    """Withhold leaked files, and write the reports from the journals, so that a killed run has reports too."""
    results = read_results(out)
    for sentence in withhold_leaked_files(out, results):
        logger.warning(sentence)
    write_reports(out, results, recover_command=f"meshkit-chaos recover {out}")
    return results


def withhold_leaked_files(out: Path, results: Results) -> tuple[str, ...]:
    """Replace each result file that contains a leaked secret with a notice, and return a sentence for each.

    If a file cannot be replaced, move the whole directory and raise CannotRun with its new location.
    """
    messages = []
    for folder, record in zip(results.folders, results.records, strict=True):
        for leaked in dict.fromkeys(event for _, event in record.of(ev.SecretLeaked)) if record is not None else ():
            if not _replace_with_notice(folder, leaked):
                raise _quarantine_results(out, leaked)
            messages.append(f"{folder.relative_to(out) / leaked.file} is withheld: the secret {leaked.secret} leaked into it")
    return tuple(messages)


def _replace_with_notice(folder: Path, leaked: ev.SecretLeaked) -> bool:
    """Overwrite the file that a secret leaked into with a one-line notice, and return whether that succeeded.

    The journal, the samples and files outside the run's directory are never overwritten.
    """
    path = folder / leaked.file
    inside = path.resolve().is_relative_to(folder.resolve())
    if not inside or not path.is_file() or leaked.file.partition("/")[0] in (JOURNAL, SAMPLES):
        return False
    try:
        write_derived(path, f"withheld: the secret {leaked.secret} leaked into this file\n".encode())
    except OSError:
        return False
    return True


def _quarantine_results(out: Path, leaked: ev.SecretLeaked) -> CannotRun:
    """Rename a results directory that contains a leaked secret so that it is not uploaded. Return the error to raise."""
    destination = out.with_name(out.name + QUARANTINE_SUFFIX)
    try:
        out.rename(destination)
    except OSError as error:
        where = f"and {out} could not be moved away ({error.strerror}), so do not upload it"
    else:
        where = f"so nothing is published; the directory was moved to {destination}"
    return CannotRun(
        f"the secret {leaked.secret} leaked into {leaked.file}, {where}",
        hint="rotate the secret, stop the members from printing or serving it, and delete that directory",
    )
