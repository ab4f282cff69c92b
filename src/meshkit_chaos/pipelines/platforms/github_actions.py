"""The GitHub Actions platform: parse its workflows and composite actions, and format its log commands."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from meshkit_chaos.errors import Problem
from meshkit_chaos.logs import logger
from meshkit_chaos.pipelines.deployment_approver_lookup import query_github_approval
from meshkit_chaos.pipelines.job_classification import targets_enterprise_server
from meshkit_chaos.pipelines.parsed_workflow_model import (
    Job,
    PipelineDefinition,
    PipelineStep,
    list_items,
    node_at,
    scalar_or_list,
)
from meshkit_chaos.pipelines.platforms.github_workflow_lint import (
    called_gates,
    github_problems,
    release_condition,
    required_jobs,
)
from meshkit_chaos.pipelines.platforms.platform_interface import CiPlatform, Level
from meshkit_chaos.pipelines.settings import PipelineSettings
from meshkit_chaos.project.settings import Cluster
from meshkit_chaos.yaml_loading.strict_node_parser import YamlNode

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
                "hosted runners; see docs/ci.md for the changes that it needs"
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
