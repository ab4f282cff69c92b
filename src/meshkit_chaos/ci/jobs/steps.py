"""Runs the steps of a CI job, combines their exit codes, and passes summaries and outputs to the CI platform."""

import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from meshkit_chaos.base.logs import logger, redact
from meshkit_chaos.base.redaction.credentials import without_password
from meshkit_chaos.ci.jobs.context import JobContext
from meshkit_chaos.ci.pipelines.annotations import format_annotations
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.ci.pipelines.publishing import prepare_for_upload
from meshkit_chaos.verdict.model import exit_code

_LEAST_URGENT_FIRST: Final = (0, 2, 1, 4, 5, 3)


@dataclass(frozen=True, kw_only=True)
class Console:
    """How a job reports to its user and to the CI agent."""

    guard: Callable[[Callable[[], int]], tuple[int, bool]]
    """Calls a step and logs any error. Returns its exit code, and whether a signal stopped it."""
    write: Callable[[str], None]
    send_to_agent: Callable[[str], None]
    """Prints logging commands, which the agent executes."""
    colour: bool
    width: int


@dataclass
class Steps:
    """The steps of one job. ``exit_code`` is the most urgent code so far, so a later success never hides a failure."""

    console: Console
    exit_code: int = 0
    stopped: bool = False
    is_delegated: bool = False
    """Whether a privileged process has done the steps and printed their results."""
    done: list[tuple[list[str], int]] = field(default_factory=list)

    def run(self, title: Sequence[str | Path], work: Callable[[], int], *, tolerate: int = 0) -> int:
        """Run a step, and return its exit code. An error ends only the step. The code ``tolerate`` does not fail the job.

        ``title`` names the command that does the same by hand, and what it acts on.
        """
        shown = [redact(without_password(str(word))) for word in title]
        logger.info(f"step: {shlex.join(shown)}")
        code, stopped = self.console.guard(work)
        self.done.append((shown, code))
        self.stopped |= stopped
        if code != tolerate:
            self.record(code)
        return code

    def show(self, text: str) -> None:
        """Print a step's result on stdout."""
        self.console.write(text if text.endswith("\n") or not text else f"{text}\n")

    def record(self, code: int) -> None:
        """Count an exit code towards that of the job."""
        self.exit_code = max(self.exit_code, code, key=_LEAST_URGENT_FIRST.index)


NOT_STORED: Final = Path("chaos-gate/not-stored.md")


def show_summary(steps: Steps, job: JobContext, markdown: Path) -> None:
    """Show a Markdown file on the pipeline run's page, if the platform can."""
    if job.platform in PLATFORMS:
        steps.console.send_to_agent(PLATFORMS[job.platform].publish_summary(markdown))


def show_storage_failure(steps: Steps, job: JobContext, workspace: Path) -> None:
    """Report that the history was not updated. On a red night, the exit code alone would not show that."""
    text = (
        "Some results or decisions could not be stored in the history. Fix the error in this job's log, and run the job again."
    )
    logger.error(text)
    page = workspace / NOT_STORED
    page.parent.mkdir(exist_ok=True)
    page.write_text(f"\n## ✗ Not stored\n\n{text}\n\n", encoding="utf-8")
    show_summary(steps, job, page)


def set_outputs(steps: Steps, job: JobContext, outputs: Mapping[str, str]) -> None:
    """Make single-line values available to later jobs, if the platform can."""
    if job.platform in PLATFORMS:
        steps.console.send_to_agent(PLATFORMS[job.platform].publish_outputs(outputs))


def publish_verdict(out: Path, platform: str, send_to_agent: Callable[[str], None]) -> int:
    """Write the reports from the journals, and return the verdict's exit code. A known platform also shows the verdict."""
    verdict = prepare_for_upload(out).verdict
    if platform in PLATFORMS:
        send_to_agent(format_annotations(verdict, platform=platform))
        send_to_agent(PLATFORMS[platform].publish_summary(out / "summary.md"))
    return exit_code(verdict)
