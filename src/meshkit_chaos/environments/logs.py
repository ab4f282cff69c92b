"""Copy the members' logs into a run's record, with a size limit and only from each member's own directory."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from meshkit_chaos.environments.secrets import HIDES_NOTHING, Redactor
from meshkit_chaos.environments.state import EnvironmentState, MemberSpec
from meshkit_chaos.journal.events import LogCollected, ProblemNoted

LOGS: Final = "logs"
"""The name of the log directory inside a run's directory."""
_MOST_BYTES: Final = 5 * 1024 * 1024


def collect_logs(
    state: EnvironmentState, into: Path, *, redactor: Redactor = HIDES_NOTHING
) -> list[LogCollected | ProblemNoted]:
    """Copy the end of every member's logs to ``into/<member>/``, with secrets redacted.

    A log that cannot be copied is reported as an event instead of an exception.
    """
    facts: list[LogCollected | ProblemNoted] = []
    for spec in state.members:
        log = Path(spec.log)
        for folder, relative in ((log.parent, log.name), *((Path(spec.folder), one) for one in state.description.logs)):
            try:
                facts.append(_collect(spec, folder, relative, into, redactor))
            except FileNotFoundError:
                continue
            except OSError as error:
                facts.append(ProblemNoted(where=f"log {relative} of {spec.name}", message=str(error.strerror or error)))
    return facts


def _collect(spec: MemberSpec, folder: Path, relative: str, into: Path, redactor: Redactor) -> LogCollected | ProblemNoted:
    """Copy the redacted end of one log file, unless its path leads outside ``folder``."""
    source = folder / relative
    if not source.resolve(strict=True).is_relative_to(folder.resolve()) or not source.is_file():
        return ProblemNoted(
            where=f"log {relative} of {spec.name}",
            message="the path is outside the member's directory, so it was not collected",
        )
    target = into / spec.name / relative
    target.parent.mkdir(parents=True, exist_ok=True)
    size = source.stat().st_size
    with source.open("rb") as reading:
        reading.seek(max(0, size - _MOST_BYTES))
        data = redactor.data(reading.read(_MOST_BYTES))
        if size > _MOST_BYTES:
            data = data[redactor.longest :]  # a secret split by the cut was not redacted
    target.write_bytes(data)
    return LogCollected(member=spec.name, path=f"{LOGS}/{spec.name}/{relative}", bytes=len(data), truncated=size > _MOST_BYTES)
