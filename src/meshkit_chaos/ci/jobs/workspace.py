"""The directories that a job uploads: its results, and the binaries that it tested."""

import os
import re
import secrets
import shutil
import tarfile
import tempfile
from collections.abc import Collection, Iterable
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import CannotRun, EnvironmentDirty
from meshkit_chaos.base.logs import logger
from meshkit_chaos.ci.jobs.context import JobContext
from meshkit_chaos.ci.jobs.steps import Steps, publish_verdict
from meshkit_chaos.ci.pipelines.publishing import QUARANTINE_SUFFIX
from meshkit_chaos.environments.binaries.directories import copy_content, hash_content, list_build, list_content
from meshkit_chaos.gate.check import file_sha256
from meshkit_chaos.history.opening import DEFAULT_HISTORY, HISTORY_VARIABLE
from meshkit_chaos.report.binaries import format_build_report
from meshkit_chaos.run.builds.native import BUILD_RESULT_FILE, build_binaries, read_build_report
from meshkit_chaos.run.request import ZERO_DURATION, Locking
from meshkit_chaos.run.rollback.recover import RecoverCommandOptions, recover
from meshkit_chaos.scenario.environment.model import BinaryDescription
from meshkit_chaos.scenario.input_files import load_environment_file
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.invocation_log import LOG, RUNS
from meshkit_chaos.verdict.journal.executables import BinaryFacts
from meshkit_chaos.verdict.journal.files import JOURNAL

RESULTS: Final = Path("chaos-results")
_UNFINISHED: Final = ".unfinished"
"""The suffix of a marker that exists until a subdirectory's faults are rolled back and its verdict is published."""


def start_results(job: JobContext, *names: str) -> Path:
    """Return a new subdirectory's path, and mark it as unfinished. The name is unique, because artifacts get merged."""
    name = re.sub(r"[^\w-]+", "-", "-".join(filter(None, names)))[:100]
    out = RESULTS / f"{_prefix(job)}{name}-{secrets.token_hex(3)}"
    RESULTS.mkdir(exist_ok=True)
    out.with_suffix(_UNFINISHED).touch()
    return out


def finish_results(steps: Steps, job: JobContext, out: Path, *, allow_commands: bool) -> None:
    """Roll back any remaining faults, withhold leaked secrets, and publish the verdict."""
    recovered = True
    if (out / LOG).exists():
        recovered = roll_back(steps, str(out), allow_commands=allow_commands) == 0
        _publish(steps, job, out)
    if recovered:
        out.with_suffix(_UNFINISHED).unlink(missing_ok=True)


def job_locking(wait: Duration = ZERO_DURATION) -> Locking:
    """Return the locking of a job that runs the commit under test. It uses a shared history only if the runner names one."""
    return Locking(wait=wait, history=os.environ.get(HISTORY_VARIABLE) or DEFAULT_HISTORY)


def roll_back(steps: Steps, target: str, *, allow_commands: bool, wait: Duration = ZERO_DURATION) -> int:
    """Roll back what crashed runs left in a results directory or an environment, and return the exit code."""

    def work() -> int:
        recovered = recover(target, RecoverCommandOptions(allow_commands=allow_commands), job_locking(wait))
        steps.show("\n".join(f"{run.run}: {run.message}" for run in recovered) or "nothing to recover")
        return EnvironmentDirty.exit_code if any(run.left for run in recovered) else 0

    return steps.run(["recover", target], work)


def find_unfinished() -> list[Path]:
    """Return the subdirectories whose job was killed, or whose rollback failed."""
    return sorted(marker.with_suffix("") for marker in RESULTS.glob(f"*{_UNFINISHED}"))


def set_aside_earlier_results(steps: Steps, job: JobContext, *, allow_commands: bool) -> None:
    """Move the results of earlier pipeline runs out of a reused workspace, so that they are not published again.

    Raises EnvironmentDirty if one of their faults cannot be rolled back.
    """
    for out in sorted(RESULTS.glob("ci-*")):
        if out.name.startswith(_prefix(job)) or not out.is_dir():
            continue
        marker = out.with_suffix(_UNFINISHED)
        if marker.exists() and (out / LOG).exists() and roll_back(steps, str(out), allow_commands=allow_commands):
            raise EnvironmentDirty(f"an earlier job left a fault behind in {out}", hint=f"meshkit-chaos recover {out}")
        marker.unlink(missing_ok=True)
        logger.info(f"{out} is from an earlier pipeline run, and was moved to {_move_out(out, '.earlier')}")


def find_results(folders: Iterable[Path]) -> list[Path]:
    """Return the results directories in or below these directories, however they were unpacked, even without their log."""
    found = set[Path]()
    for folder in folders:
        found.update(log.parent for log in folder.rglob(LOG))
        found.update(journal.parents[3] for journal in folder.rglob(f"{RUNS}/*/*/{JOURNAL}"))
    return sorted(found)


def _prefix(job: JobContext) -> str:
    """Return the start of the names of this pipeline run's subdirectories."""
    return f"ci-{re.sub(r'[^0-9A-Za-z]', '', job.run) or 0}-"


def _publish(steps: Steps, job: JobContext, out: Path) -> None:
    """Write the reports from the journals, and show the verdict on the job's page if the platform has one."""
    steps.run(["pipelines", "publish", out], partial(publish_verdict, out, job.platform, steps.console.send_to_agent))
    if (leaked := out.with_suffix(QUARANTINE_SUFFIX)).exists():
        logger.error(f"{leaked} was moved to {_move_out(leaked, QUARANTINE_SUFFIX)}, which is not uploaded")


def _move_out(folder: Path, suffix: str) -> Path:
    """Move a subdirectory into a sibling of ``chaos-results``, and return its new path."""
    RESULTS.with_suffix(suffix).mkdir(exist_ok=True)
    return folder.rename(RESULTS.with_suffix(suffix) / folder.name)


BINARIES: Final = Path("chaos-binaries")


def build_and_keep(
    steps: Steps, environment: str, *, taken: Collection[Path | None] = (), folder: Path = BINARIES
) -> Path | None:
    """Build an environment's binaries. Return the value for ``run --built``, or None if there is nothing to build.

    That directory gets the logs, a copy of each binary in ``bin``, and ``SHA256SUMS``. A failed build is returned too, so that
    the results report it to the gate. ``taken`` has the directories of this job's other environments.
    """
    stem = Path(environment).stem or "default"
    out = next(path for number in count(1) if (path := folder / (stem if number == 1 else f"{stem}-{number}")) not in taken)
    shutil.rmtree(out, ignore_errors=True)
    (out / "bin").mkdir(parents=True)
    (out / "SHA256SUMS").touch()
    if not Path(environment).is_file() or not (description := load_environment_file(Path(environment))).binaries:
        logger.info(f"{environment} has no binaries to build")
        return None

    def build() -> int:
        report = build_binaries(description, (), out=out, variables={}, allow_commands=True)
        steps.show(format_build_report(report))
        return 0 if report.ok else 1

    steps.run(["native", "build", f"--env={environment}"], build)
    if not (out / BUILD_RESULT_FILE).exists():
        return out
    sums = []
    for binary in read_build_report(out).binaries:
        if binary.ok and binary.facts is not None:
            copy = _keep_copy(binary.facts, out / "bin" / binary.name, description.binaries[binary.name])
            sums.append(f"{file_sha256(copy)}  bin/{copy.name}\n")
    (out / "SHA256SUMS").write_text("".join(sums), encoding="utf-8")
    return out


def _keep_copy(facts: BinaryFacts, copy: Path, binary: BinaryDescription) -> Path:
    """Copy a binary, and return the new file. A directory becomes an archive, because artifacts lose modes and links."""
    if facts.is_directory:
        entries, copy = (
            list_build(Path(facts.path), is_source=not binary.build, include=binary.include or ()),
            Path(f"{copy}.tar"),
        )
        with tempfile.TemporaryDirectory() as scratch, tarfile.open(copy, "w") as archive:
            copy_content(entries, tree := Path(scratch, copy.stem))
            archive.add(tree, arcname=tree.name)
            digest = hash_content(list_content(tree))
    else:
        digest = file_sha256(Path(shutil.copy(facts.path, copy)))
    if digest != facts.digest:
        raise CannotRun(f"{facts.path} changed after it was built", hint="give each binary its own path")
    return copy
