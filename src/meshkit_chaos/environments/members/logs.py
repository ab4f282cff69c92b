"""Copy the members' logs into a run's record, with a size limit and only from each member's own directory."""

from pathlib import Path
from typing import Final

from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.state import EnvironmentState, MemberSpec
from meshkit_chaos.verdict.journal.events import LogCollected, ProblemNoted

LOGS: Final = "logs"
"""The name of the log directory inside a run's directory."""
_MAX_LOG_BYTES: Final = 5 * 1024 * 1024


def collect_logs(state: EnvironmentState, into: Path, *, redactor: Redactor) -> list[LogCollected | ProblemNoted]:
    """Copy the end of every member's logs to ``into/<member>/``, with secrets redacted.

    A log that cannot be copied, or that no member has, is reported as an event instead of an exception.
    """
    events: list[LogCollected | ProblemNoted] = []
    missing = dict.fromkeys(state.description.logs)
    for spec in state.members:
        log = Path(spec.log)
        for folder, relative in ((log.parent, log.name), *((Path(spec.folder), name) for name in state.description.logs)):
            try:
                events.append(_collect_log(spec, folder, relative, into, redactor))
            except FileNotFoundError:
                continue
            except OSError as error:
                events.append(ProblemNoted(where=f"log {relative} of {spec.name}", message=str(error.strerror or error)))
            missing.pop(relative, None)
    message = "no member has this file, so it was not collected; `logs` takes exact paths, without wildcards"
    return [*events, *(ProblemNoted(where=f"log {relative}", message=message) for relative in missing)]


def _collect_log(spec: MemberSpec, folder: Path, relative: str, into: Path, redactor: Redactor) -> LogCollected | ProblemNoted:
    """Copy the redacted end of one log file, unless its path leads outside ``folder``."""
    source = folder / relative
    is_inside = source.resolve(strict=True).is_relative_to(folder.resolve())
    if not (is_inside and source.is_file()):
        problem = "not a regular file" if is_inside else "outside the member's directory"
        return ProblemNoted(where=f"log {relative} of {spec.name}", message=f"the path is {problem}, so it was not collected")
    target = into / spec.name / relative
    target.parent.mkdir(parents=True, exist_ok=True)
    size = source.stat().st_size
    with source.open("rb") as file:
        file.seek(max(0, size - _MAX_LOG_BYTES))
        data = redactor.data(file.read(_MAX_LOG_BYTES))
        if size > _MAX_LOG_BYTES:
            data = data[redactor.longest :]  # a secret split by the cut was not redacted
    target.write_bytes(data)
    return LogCollected(
        member=spec.name, path=f"{LOGS}/{spec.name}/{relative}", bytes=len(data), truncated=size > _MAX_LOG_BYTES
    )
