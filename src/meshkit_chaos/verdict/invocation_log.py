"""The layout of a results directory, and its append-only log of the runs that were announced and finished.

Scenarios and runs are logged before they start, so that any that never ran can be reported as missing.
"""

import contextlib
import os
from itertools import pairwise
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

from meshkit_chaos.base.errors import JournalDamaged, JournalUnwritable
from meshkit_chaos.base.files import make_folders, sync_folder
from meshkit_chaos.scenario.model import Repeats
from meshkit_chaos.slo.json_codec import convert, encode
from meshkit_chaos.verdict.tested_files import Content, FileList, Unconfirmed

_HINT = "free some disk space, or choose another --out directory"


class JsonLinesWriter:
    """A durable, append-only writer of a JSON Lines file.

    The file must not exist, unless ``resumed`` is set. A resumed writer continues after the last complete line.
    """

    def __init__(self, path: Path, *, resumed: bool = False) -> None:
        self._path = path
        new = 0 if resumed else os.O_CREAT | os.O_EXCL
        try:
            make_folders(path.parent)
            if resumed:
                _truncate_partial_line(path)
            self._descriptor = os.open(path, os.O_WRONLY | os.O_APPEND | new, 0o600)
            sync_folder(path.parent)
        except OSError as error:
            raise JournalUnwritable(f"{path} cannot be created: {error.strerror}", hint="choose another --out") from error

    def append(self, line: bytes) -> None:
        """Append a line and sync it to disk. On failure, remove the partial line and raise JournalUnwritable."""
        data = line + b"\n"
        before = os.fstat(self._descriptor).st_size
        try:
            while data:  # a nearly full disk may accept only a part
                data = data[os.write(self._descriptor, data) :]
            os.fsync(self._descriptor)
        except OSError as error:
            with contextlib.suppress(OSError):
                os.ftruncate(self._descriptor, before)
            raise JournalUnwritable(f"{self._path} cannot be written: {error.strerror}", hint=_HINT) from error

    def close(self) -> None:
        os.close(self._descriptor)


def _truncate_partial_line(path: Path) -> None:
    """Remove the last line of the file if it has no final newline."""
    whole = path.read_bytes().rpartition(b"\n")
    if whole[2]:
        os.truncate(path, len(whole[0]) + len(whole[1]))


LOG: Final = "invocation.jsonl"
DEFAULT_RESULTS: Final = Path("chaos-results")
RUNS: Final = "runs"
VERDICT: Final = "verdict.json"
_CONTROL_NUMBER_OFFSET: Final = 100_000


class AnnouncedScenario(Struct, frozen=True, kw_only=True):
    """A scenario that an invocation plans to run, as listed at the start of its log.

    ``was``: the scenario's previous id, or empty if it was never renamed. ``sought``: the invocation searches for the worst
    injection offset. Every run of such a search counts, and ``repeats`` is only the maximum number of runs.
    """

    id: str
    title: str
    repeats: Repeats
    severity: str = "medium"
    owner: str = ""
    modules: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    was: str = ""
    sought: bool = False


class InvocationStarted(Struct, frozen=True, kw_only=True, tag_field="kind", tag="invocation.started"):
    """The first line of an invocation.

    ``selection``: the scenario selection as the user gave it. ``scenarios``: the selected scenarios, all of which are expected
    to run. ``lease``: the name of the lock on a shared environment, or empty. ``fencing``: that lock's fencing token, or 0.
    ``options``: the options besides ``--file`` that are needed to repeat the invocation; None if they were not recorded.
    ``built_from``: the environment file that declares the binaries, if ``--built`` supplied them. ``ci_run``: the URL of the CI
    run. ``tree``: git's hash of the files in the subject's commit, if git knew that commit. ``out``: the results directory,
    which ``recover`` needs. ``environment_file``: the file that was deployed, relative to the working directory if possible.
    ``edited_settings``: a part of ``edited`` that earlier releases listed separately. See ``TestedFiles`` for the fields that
    it has too.
    ``ci_attempt``: the attempt of the CI run, from 1, or 0 outside CI.
    ``repeat``: the value of ``--repeat``, or 0. ``spread``: the value of ``--spread`` in ns, or 0.
    ``directory``: the working directory from the root of its git repository, or empty if it is unknown.
    """

    schema: int = 1
    invocation: str
    tool: str
    file: str
    file_digest: str
    environment: str
    seed: int
    subject: dict[str, str]
    selection: tuple[str, ...]
    scenarios: tuple[AnnouncedScenario, ...]
    wall_ns: int
    environment_class: str = ""
    lease: str = ""
    fencing: int = 0
    options: tuple[str, ...] | None = None
    built_from: str = ""
    ci_run: str = ""
    ci_attempt: int = 0
    tree: str = ""
    out: str = ""
    environment_file: str = ""
    system: FileList = {}
    test: FileList = {}
    content: Content | None = None
    unconfirmed: Unconfirmed = ""
    directory: str = ""
    checkout: str = ""
    edited: tuple[str, ...] = ()
    edited_settings: tuple[str, ...] = ()
    edited_tests: tuple[str, ...] = ()
    outdated: bool = False
    scenario_checkouts: dict[str, str] = {}
    prebuilt: dict[str, tuple[str, ...]] = {}
    repeat: int = 0
    spread: int = 0

    @property
    def target_options(self) -> tuple[str, ...]:
        """The invocation's ``--env`` and ``--allow-…`` arguments, which a command needs to repeat one of its runs."""
        environment = dict(pairwise(self.options or ())).get("--env")
        permissions = (option for option in self.options or () if option.startswith("--allow-"))
        return (*(("--env", environment) if environment else ()), *permissions)


class RunAnnounced(Struct, frozen=True, kw_only=True, tag_field="kind", tag="run.announced"):
    """The invocation log's line for a run that is about to start.

    ``folder`` is the run's directory, relative to the invocation's directory.
    """

    scenario: str
    number: int
    run: str
    folder: str


class ScenarioRefused(Struct, frozen=True, kw_only=True, tag_field="kind", tag="scenario.refused"):
    """The invocation log's line for a scenario that cannot run in this environment. Nothing was changed."""

    scenario: str
    reason: str


class RunEnded(Struct, frozen=True, kw_only=True, tag_field="kind", tag="run.ended"):
    """The log line for a finished run, with its outcome.

    ``edited``: the source files that changed in the checkout during the run, and that members may have read.
    """

    scenario: str
    number: int
    outcome: str
    edited: tuple[str, ...] = ()


class InvocationEnded(Struct, frozen=True, kw_only=True, tag_field="kind", tag="invocation.ended"):
    """The last line of an invocation. ``reason`` is why it ended early, or empty if it handled every announced run."""

    reason: str = ""


Line = InvocationStarted | RunAnnounced | ScenarioRefused | RunEnded | InvocationEnded


class InvocationLog:
    """The writer of ``invocation.jsonl``. Every line is on disk when ``append`` returns."""

    def __init__(self, folder: Path) -> None:
        self._lines = JsonLinesWriter(folder / LOG)

    def append(self, line: Line) -> None:
        self._lines.append(encode(line))

    def close(self) -> None:
        self._lines.close()


def read_invocation_log(folder: Path) -> tuple[Line, ...]:
    """Return the lines of the invocation log in ``folder``, up to the first incomplete or unreadable one.

    Raises JournalDamaged if the log is missing or does not start with ``invocation.started``.
    """
    path = folder / LOG
    if not path.is_file():
        raise JournalDamaged(f"{folder} contains no {LOG}", hint="pass the directory that you used as --out")
    lines: list[Line] = []
    for raw in path.read_bytes().splitlines():
        try:
            lines.append(convert(msgspec.json.decode(raw), Line))
        except msgspec.MsgspecError, ValueError, RecursionError:
            break
    if not lines or not isinstance(lines[0], InvocationStarted):
        raise JournalDamaged(f"{path} does not begin with invocation.started")
    return tuple(lines)


def control_folder(run: Path) -> Path:
    """Return the directory of the control run (a repeat without faults) that belongs to the run in this directory.

    It is a sibling with a number that no ordinary run has, so that every version of meshkit-chaos copies it along with the
    runs.
    """
    return run.with_name(str(_CONTROL_NUMBER_OFFSET + int(run.name)))
