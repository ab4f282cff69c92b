"""The GitHub Actions platform: its workflows, its log commands, and the checks that apply only to it."""

import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.base.logs import logger
from meshkit_chaos.ci.pipelines.approvals import query_github_approval
from meshkit_chaos.ci.pipelines.checks.jobs import (
    DEPLOY_PAGES,
    NOTIFY_COMMANDS,
    RUN_COMMANDS,
    USER_CODE_COMMANDS,
    always_runs,
    as_warning,
    called_file,
    is_gate,
    node_position,
    only_exports_dashboard,
    problem_at,
    runs_command,
    sends_notifications,
    split_condition,
    targets_enterprise_server,
    transitive_needs,
)
from meshkit_chaos.ci.pipelines.platforms.interface import CiPlatform, Level
from meshkit_chaos.ci.pipelines.platforms.model import (
    Job,
    PipelineDefinition,
    PipelineStep,
    list_items,
    node_at,
    scalar_or_list,
    scalar_text,
)
from meshkit_chaos.ci.pipelines.settings import PipelineSettings
from meshkit_chaos.scenario.project.settings import Cluster
from meshkit_chaos.scenario.yaml.parser import YamlNode

_STATUS_FUNCTION: Final = re.compile(r"\b(?:always|cancelled|failure)\s*\(\s*\)", re.IGNORECASE)
"""A condition with one of these functions is always evaluated. Others are evaluated only after success."""


def github_problems(definition: PipelineDefinition) -> Iterator[Problem]:
    """Run all pipeline checks that are specific to GitHub Actions."""
    yield from _find_skipped_releases(definition)
    yield from _find_gates_without_output(definition)
    yield from _find_write_permissions(definition)
    if not targets_enterprise_server(definition):
        yield from _find_dropped_runs(definition)


def called_gates(definition: PipelineDefinition) -> set[str]:
    """Return the ids of the gate jobs that call a workflow. Such a job also succeeds if the jobs inside were skipped."""
    return {job.id for job in definition.jobs if is_gate(job) and called_file(job)}


def required_jobs(job: Job, called: Collection[str]) -> list[str]:
    """Return the jobs that must have succeeded for a job to start. The ``called`` gates must also have opened."""
    text = scalar_text(job.condition)
    expression = text[3:-2] if text.startswith("${{") and text.endswith("}}") else text
    if "${{" in expression:  # With any text around `${{ }}`, even a line break, the condition is a string, which is true.
        return []
    terms = split_condition(expression, "&&") if len(split_condition(expression, "||")) == 1 else []
    if "success()" in terms or not (_STATUS_FUNCTION.search(text) or re.search(r"(?i)\bsuccess\s*\(", text)):
        return list(job.needs)
    return [name for name in job.needs if all(term.replace(" ", "") in terms for term in _success_terms(name, called))]


def _success_terms(name: str, called: Collection[str]) -> list[str]:
    return [f"needs.{name}.result == 'success'", *([f"needs.{name}.outputs.open == 'true'"] if name in called else [])]


def release_condition(job: Job, called: Collection[str]) -> str:
    """Return the ``if:`` line that runs a job only if all jobs that it needs succeeded, and the ``called`` gates opened."""
    terms = ["!cancelled()", *(term for name in job.needs for term in _success_terms(name, called))]
    existing = scalar_text(job.condition).strip().removeprefix("${{").removesuffix("}}").strip()
    if existing and not _STATUS_FUNCTION.search(existing) and existing != "success()" and "${{" not in existing:
        terms.append(f"({existing})" if "||" in existing else existing)
    return f"if: ${{{{ {' && '.join(terms)} }}}}"


def _find_skipped_releases(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find jobs after a gate that GitHub can skip even though the gate opened.

    GitHub skips a job without a status function if any direct or indirect dependency was skipped. The decision of a gate that
    always runs would then have no effect.
    """
    gates = {job.id: job for job in definition.jobs if is_gate(job)}
    for job in definition.jobs:
        is_dashboard = only_exports_dashboard(job) or any(step.text("uses").startswith(DEPLOY_PAGES) for step in job.steps)
        reports = sends_notifications(job) or runs_command(job, "ci report", "ci comment")
        if is_gate(job) or reports or is_dashboard or _STATUS_FUNCTION.search(scalar_text(job.condition)):
            continue
        earlier_gates = [
            name for name in transitive_needs(definition, job) if name in gates and _can_open_after_skip(gates[name])
        ]
        if earlier_gates:
            position = job.position if job.condition is None else node_position(job.condition)
            message = f"{job.id} is skipped even if {earlier_gates[0]} opens, whenever an earlier or nested job was skipped"
            yield problem_at(definition, position, "release-skipped", message, release_condition(job, called_gates(definition)))


def _can_open_after_skip(gate: Job) -> bool:
    """Return whether a release gate job can succeed although a job before it, or inside its workflow, was skipped."""
    return bool(called_file(gate)) or (bool(gate.needs) and gate.condition is not None and always_runs(gate.condition))


def _find_gates_without_output(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find a reusable gate workflow that lacks the output ``open``, which a release job needs to check."""
    entry = node_at(definition.root, "on", "workflow_call")
    gate = next((job for job in definition.jobs if is_gate(job)), None)
    if entry is None or gate is None or node_at(entry, "outputs", "open") is not None:
        return
    workflow_hint = f'below `workflow_call:` write `outputs: {{open: {{value: "${{{{ jobs.{gate.id}.outputs.open }}}}"}}}}`'
    job_hint = (
        f', add `outputs: {{open: "${{{{ steps.decision.outputs.open }}}}"}}` to {gate.id}, and `id: decision` to its step'
    )
    if not runs_command(gate, "ci gate"):
        job_hint += ', with `echo open=true >> "$GITHUB_OUTPUT"` after `gate check`'
    message = "the gate has no output that shows that it opened, so a release job cannot check it"
    yield problem_at(
        definition,
        node_position(entry),
        "release-skipped",
        message,
        workflow_hint if called_file(gate) or node_at(gate.node, "outputs", "open") is not None else workflow_hint + job_hint,
    )


def _find_dropped_runs(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find GitHub jobs that run scenarios or notify, and that their concurrency group can cancel while they wait."""
    for job in definition.jobs:
        if not runs_command(job, *RUN_COMMANDS, *NOTIFY_COMMANDS, "notify watch", "ci report"):
            continue
        # Cancelling is a valid choice for a pull request, but not where it loses the results of a nightly run.
        stores = any(runs_command(one, "ci report") for one in definition.jobs)
        for group in filter(None, (job.node.child("concurrency"), definition.root.child("concurrency") if stores else None)):
            cancels = scalar_text(group.child("cancel-in-progress")) == "true"
            if cancels and stores:
                message, hint = "a newer run cancels this one, which then stores no results", "use `queue: max` instead"
            elif not cancels and scalar_text(group.child("queue")) != "max":
                message = f"if two {job.id} jobs are waiting for a third, the first of them is cancelled"
                hint = "set `queue: max` under `concurrency`"
            else:
                continue
            yield problem_at(definition, node_position(group), "waiting-run-dropped", message, hint)


def _find_write_permissions(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find jobs that run the code under test with write access. ``id-token`` only logs in to a cloud, so it is allowed."""
    for job in definition.jobs:
        node = job.node.child("permissions") or definition.root.child("permissions")
        if node is None or not runs_command(job, *USER_CODE_COMMANDS):
            continue
        granted = {"contents": "write"} if node.data == "write-all" else node.data if isinstance(node.data, dict) else {}
        if scopes := [scope for scope, level in granted.items() if level == "write" and scope != "id-token"]:
            message = f"{job.id} runs the code under test with write access to {', '.join(scopes)}"
            hint = f"give {job.id} `permissions: {{contents: read}}`, and move any step that writes to a separate job"
            problem = problem_at(definition, node_position(node), "privileged-run", message, hint)
            yield as_warning(problem, unless="contents" in scopes)


UPLOAD_PAGES: Final = "actions/upload-pages-artifact@"
_GATE_JOB: Final = (
    "chaos-gate: {uses: ./.github/workflows/chaos-release-gate.yml, permissions: {contents: write, actions: read}}"
)


class GitHub(CiPlatform):
    """The support for GitHub Actions as a CI platform, on github.com or an Enterprise Server."""

    def parse(self, root: YamlNode, *, path: str, lines: tuple[str, ...]) -> PipelineDefinition | None:
        """Return the jobs and steps of a GitHub workflow or composite action, or None if the YAML file is neither."""
        if (node := root.child("jobs")) is not None and isinstance(node.data, dict):
            jobs = tuple(_parse_jobs(root))
        elif node_at(root, "runs", "steps") is not None:
            jobs = (_parse_composite_action(root),)
        else:
            return None
        reusable = node_at(root, "on", "workflow_call") is not None
        return PipelineDefinition(path=path, platform=self.name, reusable=reusable, jobs=jobs, root=root, lines=lines)

    def find_specific_problems(self, definition: PipelineDefinition) -> Iterator[Problem]:
        """Run the pipeline checks that apply only to GitHub Actions."""
        return github_problems(definition)

    def required_jobs(self, definition: PipelineDefinition, job: Job) -> Iterable[str]:
        """Return the job's ``needs`` whose success its condition requires."""
        return required_jobs(job, called_gates(definition))

    def release_hint(self, definition: PipelineDefinition, job: Job, gate: str | None) -> str:
        """Return the ``needs`` and the condition of a release job."""
        fixed = replace(job, needs=tuple(dict.fromkeys((*job.needs, gate or "chaos-gate"))))
        condition = release_condition(fixed, called_gates(definition) if gate else {"chaos-gate"})
        needs = "" if fixed.needs == job.needs else f"`needs: [{', '.join(fixed.needs)}]` and "
        first = "" if gate else f"add the job `{_GATE_JOB}`, and "
        return f"{first}give {job.id} {needs}`{condition}`"

    def unique_artifact_hint(self, definition: PipelineDefinition, job: Job, step: PipelineStep, name: str) -> str | None:
        """Return a hint on adding the attempt number to an artifact's name, so that a rerun can publish it again.

        Return None for an Enterprise Server, where a rerun can reuse the name.
        """
        if targets_enterprise_server(definition):
            return None
        unique = f"{name}-${{{{ github.run_attempt }}}}"
        if not step.text("uses").startswith(UPLOAD_PAGES):
            return f"name: '{unique}', and where it is downloaded `pattern: {name}-*`"
        output = f"at the job `outputs: {{pages: '{unique}'}}`, and at deploy-pages"
        return f"name: '{unique}', {output} `artifact_name: ${{{{ needs.{job.id}.outputs.pages }}}}`"

    def annotation(self, level: Level, line: str) -> str:
        """Return the GitHub workflow command that shows a line of text as an error or a warning."""
        return f"::{level} title=meshkit-chaos::{line.replace('%', '%25')}"

    def publish_summary(self, markdown: Path) -> str:
        """Append a Markdown file to the GitHub job summary. Return "", because this needs no workflow command."""
        if page := os.environ.get("GITHUB_STEP_SUMMARY"):
            with Path(page).open("ab") as file:
                file.write(markdown.read_bytes())
        else:
            logger.warning("GITHUB_STEP_SUMMARY is not set, so no summary page was written")
        return ""

    def publish_outputs(self, outputs: Mapping[str, str]) -> str:
        """Append the values to the step's output file."""
        if path := os.environ.get("GITHUB_OUTPUT"):
            with Path(path).open("a", encoding="utf-8") as file:
                file.writelines(f"{name}={value}\n" for name, value in outputs.items())
        return ""

    def secret_name_problem(self, name: str) -> str | None:
        """Return a hint if GitHub reserves this secret name, and otherwise None."""
        reserved = name.upper().startswith("GITHUB_") and name != self.job_token
        return "rename the variable, because GitHub reserves names that start with GITHUB_" if reserved else None

    def cluster_secret_notes(self, cluster: Cluster) -> Iterator[str]:
        """Yield instructions for storing a cluster's secrets in a GitHub deployment environment."""
        if names := (*cluster.secret_files, *cluster.secrets):
            yield f"{cluster.id}: give the GitHub environment chaos-cluster-{cluster.id} the secrets {', '.join(names)}"

    def setup_notes(self, settings: PipelineSettings) -> tuple[str, ...]:
        """Return no instructions, because the generated files define the schedules and pass the secrets."""
        return ()

    def repository_notes(self, repository: Path) -> Iterator[str]:
        """Yield what submodules and a GitHub Enterprise Server need, if the repository may use them."""
        if (repository / ".gitmodules").is_file():
            yield "if a submodule is private, create the secret CHAOS_CHECKOUT_TOKEN with a read-only token"
        if host := _self_hosted_origin(repository):
            yield (
                f"if {host} is a GitHub Enterprise Server, it supports neither these artifact actions nor `queue`, and has no "
                "hosted runners; see docs/automate/ci.md for the changes that it needs"
            )


def _template_paths(*names: str) -> dict[str, str]:
    """Map the template of each named workflow to the path of the file that it generates."""
    return {f"{name}.yml.j2": f".github/workflows/chaos-{name}.yml" for name in names}


GITHUB: Final = GitHub(
    name="github",
    title="GitHub",
    templates={
        **_template_paths("nightly", "on-demand", "release-gate", "pull-request", "recover"),
        "setup.yml.j2": ".github/actions/chaos-setup/action.yml",
    },
    user_templates={"prepare.yml.j2": ".github/actions/chaos-prepare/action.yml"},
    login_templates={"login.yml.j2": ".github/actions/chaos-login/action.yml"},
    notification_templates=_template_paths("tell", "watch"),
    comparison_templates=_template_paths("compare", "compare-comment"),
    file_patterns=(
        ".github/workflows/*.yml",
        ".github/workflows/*.yaml",
        ".github/actions/*/action.yml",
        ".github/actions/*/action.yaml",
        "action.yml",
        "action.yaml",
    ),
    always="if: always()",
    condition_key="if",
    tolerance_key="continue-on-error",
    untrusted_value=re.compile(
        r"\$\{\{(?:(?!\}\}).)*?\b(?:inputs|github\.event|github\.head_ref|github\.ref_name|matrix|vars|steps|needs)\b.*?\}\}"
    ),
    single_pipeline=False,
    problem_format="github",
    query_approval=query_github_approval,
    job_token="GITHUB_TOKEN",  # noqa: S106  # the name of a variable
    secrets_place="the repository",
    install_package="sudo apt-get install --yes",
    schedule_warning="in a public repository, GitHub disables schedules after 60 days without activity, including that of "
    "chaos-watch",
    single_runner_hint=None,
    unsupported_options={},
)


def _parse_jobs(root: YamlNode) -> Iterator[Job]:
    """Yield the jobs of a GitHub workflow."""
    jobs = root.child("jobs")
    assert jobs is not None
    assert isinstance(jobs.children, dict)
    for name, node in jobs.children.items():
        yield Job(
            id=name,
            node=node,
            position=(jobs.keys or {}).get(name, (node.line, node.column)),
            steps=tuple(_parse_step(step) for step in list_items(node.child("steps"))),
            needs=scalar_or_list(node.child("needs")),
            condition=node.child("if"),
            continue_on_error=node.child("continue-on-error"),
        )


def _parse_step(node: YamlNode) -> PipelineStep:
    script = node.child("run") or node_at(node, "with", "script")
    return PipelineStep(node=node, scripts=(script,) if script else ())


def _parse_composite_action(root: YamlNode) -> Job:
    """Return the steps of a composite action as a single job."""
    steps = node_at(root, "runs", "steps")
    return Job(
        id="runs",
        node=root,
        position=(root.line, root.column),
        steps=tuple(_parse_step(step) for step in list_items(steps)),
    )


_ORIGIN_HOST: Final = re.compile(
    r'^\[remote "origin"\][^\[]*?^\s*url\s*=\s*(?:\w+://)?(?:[^@/\s]*@)?(?P<host>\w[\w-]*\.[\w.-]+)[:/]', re.MULTILINE
)
_GITHUB_HOSTS: Final = (".github.com", ".ghe.com")


def _self_hosted_origin(folder: Path) -> str:
    """Return the host of the repository's ``origin`` remote, or "" if it is hosted by GitHub or unknown."""
    config = folder / ".git/config"
    found = _ORIGIN_HOST.search(config.read_text(encoding="utf-8", errors="replace")) if config.is_file() else None
    host = found["host"].lower() if found else ""
    return "" if f".{host}".endswith(_GITHUB_HOSTS) else host
