"""Check that the release jobs which the project file declares can run only after the gate has opened."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.ci.pipelines.checks.jobs import (
    GATE_FILE,
    GITLAB_GATE_JOB,
    as_warning,
    called_file,
    is_gate,
    node_position,
    problem_at,
    reports_with_gate,
    transitive_needs,
)
from meshkit_chaos.ci.pipelines.checks.policy import warning_at_key
from meshkit_chaos.ci.pipelines.platforms.model import Job, PipelineDefinition, node_at, scalar_text
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.scenario.project.settings import PROJECT_FILE, ProjectSettings


def find_ungated_releases(definitions: Sequence[PipelineDefinition], project: ProjectSettings) -> Iterator[Problem]:
    """Find declared release jobs that do not exist, or that a closed gate does not stop.

    A job is skipped if its file exists, but is not among the ``definitions``.
    """
    by_path = {Path(definition.path).resolve(): definition for definition in definitions}
    for number, declared in enumerate(project.release_jobs or ()):
        path = project.folder / declared.file
        if not path.is_file():
            hint = f"give the path from the directory of {PROJECT_FILE}, or remove the entry"
            yield _unknown_job(project, (number, "file"), f"the pipeline file {declared.file} does not exist", hint)
        elif definition := by_path.get(path.resolve()):
            jobs = [job for job in definition.jobs if job.id == declared.job]
            if not jobs:
                names = [job.id for job in definition.jobs if job.id]
                hint = f"available: {format_list(names)}" if names else "put the release steps in a named job"
                yield _unknown_job(project, (number, "job"), f"{declared.file} has no job {declared.job!r}", hint)
            for job in jobs:
                yield from _check_release(definition, job, _find_gates(definition, definitions))


def find_missing_declaration(
    definitions: Sequence[PipelineDefinition], project: ProjectSettings, generated: Mapping[str, PipelineDefinition]
) -> Iterator[Problem]:
    """Require ``release_jobs`` in a project that has a gate policy and any job that ``pipelines init`` did not write.

    ``generated`` is what that command would write, by the paths of the ``definitions``.
    """
    if project.release_jobs is not None or not project.policy_file.is_file():
        return
    for definition in definitions:
        if jobs := _own_jobs(definition, project, generated.get(definition.path)):
            message = f"{PROJECT_FILE} has no key `release_jobs`, so no job was checked for releasing without the gate"
            file = Path(definition.path).resolve().relative_to(project.folder.resolve())
            hint = (
                f"list every job that releases, as in `release_jobs: [{{file: {file}, job: {jobs[-1].id or 'NAME'}}}]`, "
                "or write `release_jobs: []` if there is none"
            )
            yield problem_at(definition, jobs[-1].position, "undeclared-release-jobs", message, hint)
            return


def _own_jobs(definition: PipelineDefinition, project: ProjectSettings, generated: PipelineDefinition | None) -> list[Job]:
    """Return the jobs that the user wrote. The steps of a composite action or of ``chaos-prepare`` are not a job."""
    platform, path = PLATFORMS[definition.platform], Path(definition.path).resolve()

    def is_among(*tables: Mapping[str, str]) -> bool:
        return any((project.folder / name).resolve() == path for table in tables for name in table.values())

    if generated is not None:
        return [job for job in definition.jobs if job.id not in {other.id for other in generated.jobs}]
    if definition.root.child("runs") or is_among(
        platform.templates, platform.notification_templates, platform.comparison_templates
    ):
        return []
    return [job for job in definition.jobs if job.id or not is_among(platform.user_templates, platform.login_templates)]


def _unknown_job(project: ProjectSettings, keys: tuple[int, str], message: str, hint: str) -> Problem:
    problem = warning_at_key(project.folder / PROJECT_FILE, ("release_jobs", *keys), "unknown-release-job", message, hint)
    return replace(problem, severity="error")


def _find_gates(definition: PipelineDefinition, definitions: Sequence[PipelineDefinition]) -> list[str]:
    """Return the ids of the gate jobs on which a job of this file can depend, the best choice first."""
    shared = PLATFORMS[definition.platform].single_pipeline
    files = [other for other in definitions if other.platform == definition.platform] if shared else [definition]
    jobs = [job for file in files for job in file.jobs]
    gates = [job.id for job in jobs if is_gate(job)] + ([GITLAB_GATE_JOB] if shared else [])
    return gates + [job.id for job in jobs if reports_with_gate(job)]


def _check_release(definition: PipelineDefinition, job: Job, gates: Sequence[str]) -> Iterator[Problem]:
    """Report a release job unless it needs the success of a gate, directly or through other jobs."""
    platform = PLATFORMS[definition.platform]
    if not _stopped_by_gate(definition, gates).isdisjoint(platform.required_jobs(definition, job)):
        yield from _find_other_checkouts(definition, job)
    elif job.id in gates:
        message = f"the release job {job.id} checks the gate itself, so a step could release before the gate has opened"
        hint = "move the release steps to a job that depends on this one, and list that job in `release_jobs`"
        yield problem_at(definition, job.position, "release-ungated", message, hint)
    elif needed := [name for name in transitive_needs(definition, job) if name in gates]:
        message = f"the release job {job.id} can run although {needed[0]} has failed"
        position = job.position if job.condition is None else node_position(job.condition)
        yield problem_at(definition, position, "gate-ignored", message, platform.release_hint(definition, job, needed[0]))
    else:
        # A gate that waits for the release job cannot also come before it.
        later = {other.id for other in definition.jobs if job.id in transitive_needs(definition, other)}
        hint = platform.release_hint(definition, job, next((name for name in gates if name not in later), None))
        message = f"the release job {job.id} does not wait for the gate"
        yield problem_at(definition, job.position, "release-ungated", message, hint)


def _stopped_by_gate(definition: PipelineDefinition, gates: Sequence[str]) -> set[str]:
    """Return the ids of the jobs that cannot succeed while the gate is closed. Azure stages can repeat an id."""
    required = [(job.id, set(PLATFORMS[definition.platform].required_jobs(definition, job))) for job in definition.jobs]
    stopped = set(gates)
    while more := {name for name, _ in required} - {name for name, needs in required if not needs & stopped} - stopped:
        stopped |= more
    return stopped


def _find_other_checkouts(definition: PipelineDefinition, job: Job) -> Iterator[Problem]:
    """Find a release job whose first checkout may be another commit than the one that the gate opened for."""
    gate = next((one for one in definition.jobs if one.id in job.needs and GATE_FILE.search(called_file(one))), None)
    checkouts = (step for step in job.steps if step.text("uses").startswith("actions/checkout@"))
    step = next((one for one in checkouts if not one.text("with", "repository")), None)
    downloads = any("download-artifact" in one.text("uses") for one in job.steps)
    if gate is None or step is None or (downloads and node_at(gate.node, "with", "digest") is not None):
        return
    ref, subject = step.text("with", "ref") or "${{ github.sha }}", scalar_text(node_at(gate.node, "with", "subject"))
    names_commit = "commit=" in subject or subject.startswith("${{")
    if f"needs.{gate.id}.outputs.commit" not in ref and not (
        f"commit={ref}" in subject if names_commit else "github.sha" in ref
    ):
        message = f"{job.id} checks out {ref}, which may not be the commit that the gate opened for"
        hint = f"`ref: '${{{{ needs.{gate.id}.outputs.commit }}}}'`"
        yield as_warning(problem_at(definition, node_position(step.node), "release-ungated", message, hint))
