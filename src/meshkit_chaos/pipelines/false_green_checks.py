"""Check a user's pipeline file for mistakes that let it succeed despite a failure.

Each problem has a line, a column, a rule and a suggested fix. Only the file itself is inspected, so a call of ``meshkit-chaos``
inside a Makefile is not detected.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from meshkit_chaos.errors import Problem
from meshkit_chaos.pipelines.artifact_names import reused_artifact_names
from meshkit_chaos.pipelines.definition import Definition, Job, PipelineStep, text_of
from meshkit_chaos.pipelines.job_roles import (
    ALWAYS,
    DEPLOYS,
    EVEN_AFTER_FAILURE,
    EXPORT,
    always_runs,
    calls_of,
    does,
    is_gate,
    judges,
    only_keeps,
    only_shows,
    only_tells,
    place_inside,
    place_of,
    problem_at,
    tells,
)
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.pipelines.script_exit_codes import swallowed
from meshkit_chaos.pipelines.untrusted_code import foreign_code

_KEEPERS: Final = ("actions/upload-artifact", "PublishPipelineArtifact", "PublishBuildArtifacts", "PublishTestResults")


def runs_chaos(definition: Definition) -> bool:
    """Return whether the pipeline file calls ``meshkit-chaos`` directly or has a gate job."""
    return any(calls_of(step) for step in definition.steps()) or any(is_gate(job) for job in definition.jobs)


def false_greens(definition: Definition) -> tuple[Problem, ...]:
    """Run all checks on a pipeline file, and return the problems in file order.

    The checks find places that hide a failure or that let untrusted code run.
    """
    found = [
        *_tolerated(definition),
        *_missing_results(definition),
        *_skipped_gates(definition),
        *_ignored_gates(definition),
        *_not_always(definition),
        *_not_told(definition),
        *_not_shown(definition),
        *reused_artifact_names(definition),
        *PLATFORMS[definition.platform].own_problems(definition),
        *foreign_code(definition),
    ]
    return tuple(sorted(set(found), key=lambda problem: (problem.line, problem.column, problem.rule)))


def _tolerated(definition: Definition) -> Iterator[Problem]:
    """Find jobs and steps that run scenarios or the gate, but whose failure does not fail the pipeline."""
    key = PLATFORMS[definition.platform].tolerance_key
    for job in definition.jobs:
        judging = [step for step in job.steps if judges(step)]
        tolerant = job.tolerant is not None and text_of(job.tolerant) != "false" and not only_shows(job)
        if (judging or is_gate(job)) and job.tolerant is not None and tolerant:
            yield problem_at(
                definition,
                place_of(job.tolerant),
                "failure-tolerated",
                f"`{key}` hides the failure of a job that runs scenarios or the gate",
                "remove it",
            )
        for step in judging:
            flag = step.child(key)
            if flag is not None and text_of(flag) != "false":
                yield problem_at(
                    definition,
                    place_of(flag),
                    "failure-tolerated",
                    f"`{key}` hides the failure of a step that runs scenarios or the gate",
                    "remove it",
                )
            yield from _swallowed(definition, step)


def _swallowed(definition: Definition, step: PipelineStep) -> Iterator[Problem]:
    """Find calls of ``meshkit-chaos`` whose failure the step's shell script hides."""
    assert step.script is not None
    shell = step.shell.split(" ")[0]
    if shell not in ("", "bash", "sh"):
        return
    errexit, pipefail = PLATFORMS[definition.platform].shell_options(step)
    for found in swallowed(text_of(step.script), errexit=errexit, pipefail=pipefail):
        written = found.call.line.text[found.call.start :].split("  ")[0].rstrip()
        place = place_inside(
            definition, step.script, f"meshkit-chaos {found.call.words}".rstrip() if found.call.words else written
        )
        yield problem_at(
            definition, place, "failure-tolerated", f"`meshkit-chaos {found.call.words}`: {found.how}", found.instead
        )


def _missing_results(definition: Definition) -> Iterator[Problem]:
    """Find upload and publish steps that succeed although result files are missing or tests failed."""
    for step in definition.steps():
        uses, task = step.text("uses"), step.text("task")
        if uses.startswith("actions/upload-artifact@") and step.text("with", "if-no-files-found") != "error":
            yield problem_at(
                definition,
                place_of(step.child("with", "if-no-files-found") or step.node),
                "missing-results-tolerated",
                "the upload only warns if there are no result files",
                "with: if-no-files-found: error",
            )
        if task.startswith("PublishTestResults@"):
            for name in ("failTaskOnMissingResultsFile", "failTaskOnFailedTests"):
                if step.text("inputs", name).lower() != "true":
                    yield problem_at(
                        definition,
                        place_of(step.child("inputs", name) or step.node),
                        "missing-results-tolerated",
                        f"without `{name}: true`, publishing test results does not fail the job",
                        f"inputs: {name}: true",
                    )


def _skipped_gates(definition: Definition) -> Iterator[Problem]:
    """Find gate jobs and gate steps that a condition or an earlier failure can skip."""
    word = PLATFORMS[definition.platform].condition_key
    for job in definition.jobs:
        if not is_gate(job):
            continue
        if job.condition is not None and not always_runs(job.condition):
            yield problem_at(
                definition, place_of(job.condition), "gate-skipped", f"`{word}` can skip the gate", f"{word}: always()"
            )
        elif job.condition is None and job.needs:
            yield problem_at(
                definition,
                job.place,
                "gate-skipped",
                f"the gate needs {', '.join(job.needs)}, so it is skipped when one of them fails",
                f"{word}: always()",
            )
        for step in job.steps:
            condition = step.child(word)
            if (
                condition is not None
                and any(call.does("gate check") for call in calls_of(step))
                and not ALWAYS.search(text_of(condition))
            ):
                yield problem_at(
                    definition, place_of(condition), "gate-skipped", f"`{word}` can skip the gate's step", "remove it"
                )


def _ignored_gates(definition: Definition) -> Iterator[Problem]:
    """Find jobs that depend on a gate but can run even if it did not open."""
    gates = {job.id: job for job in definition.jobs if is_gate(job)}
    for job in definition.jobs:
        asked = gates.keys() & set(job.needs)
        if not asked or job.condition is None or is_gate(job) or only_tells(job) or only_shows(job) or only_keeps(job):
            continue
        text = text_of(job.condition)
        if not EVEN_AFTER_FAILURE.search(text) and "failure()" not in text:
            continue
        platform = PLATFORMS[definition.platform]
        hint = platform.release_condition(job, gates)
        if not all(re.search(rf"\b(?:needs|dependencies)\.{re.escape(gate)}\.result\b", text) for gate in asked):
            told = f"{job.id} runs regardless of the result of {', '.join(sorted(asked))}"
            yield problem_at(definition, place_of(job.condition), "gate-ignored", told, hint)
        elif not all(f"needs.{gate}.outputs.open" in text for gate in asked if platform.can_succeed_undecided(gates[gate])):
            told = f"{job.id} also runs when {min(asked)} did not reach a decision"
            yield problem_at(definition, place_of(job.condition), "gate-ignored", told, hint)


def _not_always(definition: Definition) -> Iterator[Problem]:
    """Find jobs that run scenarios but do not always roll back faults and upload results afterwards."""
    word = PLATFORMS[definition.platform].condition_key
    for job in definition.jobs:
        running = [step for step in job.steps if any(call.does("run") for call in calls_of(step))]
        if not running:
            continue
        later = job.steps[job.steps.index(running[0]) + 1 :]
        if not any(call.does("recover") for step in later for call in calls_of(step)):
            yield problem_at(
                definition,
                place_of(running[0].node),
                "not-always",
                "no later step rolls back the faults of a run that was killed",
                f"a step with `{word}: always()` that runs `meshkit-chaos recover OUT`",
            )
        for step in later:
            if _keeps(step) and not ALWAYS.search(step.text(word)):
                what = "undoing" if any(call.does("recover") for call in calls_of(step)) else "storing or publishing results"
                yield problem_at(
                    definition,
                    place_of(step.child(word) or step.node),
                    "not-always",
                    f"{what} is skipped after a failure or a cancellation",
                    f"{word}: always()",
                )


def _not_told(definition: Definition) -> Iterator[Problem]:
    """Find notification jobs that are skipped when the job that they should report on fails.

    A condition that allows failure but adds other requirements is accepted as the author's choice, because results that are not
    stored need no notification.
    """
    word = PLATFORMS[definition.platform].condition_key
    for job in definition.jobs:
        if not tells(job) or text_of(job.node.child("template")):
            continue  # Azure's template has its own condition
        hint = f"{word}: always()"
        if job.condition is None and job.needs:
            told = f"no notification is sent when {', '.join(job.needs)} fails"
            yield problem_at(definition, job.place, "not-told", told, hint)
        elif job.condition is not None and not EVEN_AFTER_FAILURE.search(text_of(job.condition)):
            told = f"`{word}` prevents notifications after a failure"
            yield problem_at(definition, place_of(job.condition), "not-told", told, hint)
        yield from _told_behind_a_failure(definition, job, word)


def _told_behind_a_failure(definition: Definition, job: Job, word: str) -> Iterator[Problem]:
    """Find ``notify send`` steps that are skipped when an earlier ``meshkit-chaos`` step of the same job fails."""
    judged = False
    for step in job.steps:
        every = calls_of(step)
        if judged and any(call.does("notify send") for call in every) and not ALWAYS.search(step.text(word)):
            told = "no notification is sent when an earlier step fails"
            yield problem_at(definition, place_of(step.child(word) or step.node), "not-told", told, f"{word}: always()")
        judged = judged or any(call.does("run", "gate check", "history import", "pipelines publish") for call in every)


def _not_shown(definition: Definition) -> Iterator[Problem]:
    """Find jobs that export or deploy the dashboard, but are skipped when a job that they depend on fails."""
    word = PLATFORMS[definition.platform].condition_key
    exporting = {job.id for job in definition.jobs if does(job, EXPORT)}
    for job in definition.jobs:
        deploys = any(step.text("uses").startswith(DEPLOYS) for step in job.steps) and exporting & set(job.needs)
        if not job.needs or not (job.id in exporting or deploys):
            continue
        place = job.place if job.condition is None else place_of(job.condition)
        if job.condition is None or not EVEN_AFTER_FAILURE.search(text_of(job.condition)):
            problem = f"the dashboard is not updated when {', '.join(job.needs)} fails"
            also = " && needs." + job.needs[0] + ".result == 'success'" if deploys else ""
            yield problem_at(definition, place, "not-shown", problem, f"{word}: always(){also}")


def _keeps(step: PipelineStep) -> bool:
    """Return whether a step uploads or publishes results, or runs ``recover``."""
    named = step.text("uses") or step.text("task")
    return (
        named.startswith(_KEEPERS)
        or step.child("publish") is not None
        or any(call.does("recover", "pipelines publish") for call in calls_of(step))
    )
