"""The Azure Pipelines platform: parse its pipelines and templates, and format its log commands."""

import os
import re
from collections.abc import Iterable, Iterator, Mapping
from itertools import pairwise
from pathlib import Path
from typing import Any, Final

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.ci.pipelines.approvals import query_azure_approval
from meshkit_chaos.ci.pipelines.checks.jobs import nested_entries, split_condition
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


class Azure(CiPlatform):
    """The support for Azure Pipelines as a CI platform: its pipeline syntax, logging commands and approvals."""

    def parse(self, root: YamlNode, *, path: str, lines: tuple[str, ...]) -> PipelineDefinition | None:
        """Return the jobs and steps of an Azure pipeline or template, or None if the YAML file is neither."""
        if all(root.child(key) is None for key in ("stages", "jobs", "steps", "extends")):
            return None
        return PipelineDefinition(
            path=path, platform=self.name, reusable=True, jobs=tuple(_parse_jobs(root)), root=root, lines=lines
        )

    def find_specific_problems(self, definition: PipelineDefinition) -> tuple[Problem, ...]:
        """Return no problems, because there are no pipeline checks that apply only to Azure."""
        return ()

    def required_jobs(self, definition: PipelineDefinition, job: Job) -> Iterable[str]:
        """Return the dependencies whose success the job's condition requires, and the jobs of the stages that it requires."""
        stages = _stages(definition.root)
        previous = {second: (first,) for first, second in pairwise(stages)}
        reached = [_stage_of(definition, job)]
        for name in reached:
            required = _required(stages[name], default=previous.get(name, ())) if name in stages else []
            reached += [other for other in required if other not in reached]
        earlier = (other.id for other in definition.jobs if _stage_of(definition, other) in reached[1:])
        return (*_required(job.node), *earlier)

    def release_hint(self, definition: PipelineDefinition, job: Job, gate: str | None) -> str:
        """Return the ``dependsOn`` and the condition of a release job, or of its stage if the gate is in another stage."""
        stage = next((_stage_of(definition, other) for other in definition.jobs if other.id == gate), "")
        if stage and stage != _stage_of(definition, job):
            return f"add {stage} to the `dependsOn` of the job's stage, and give that stage `condition: succeeded()`"
        template = os.path.relpath(self.templates["release-gate.yml.j2"], Path(definition.path).parent)
        first = "" if gate else f"add the job `- template: {template}`, and "
        needs = ", ".join(dict.fromkeys((*job.needs, gate or "chaos_release_gate")))
        return f"{first}give {job.id} `dependsOn: [{needs}]`, and no condition or one of the form `and(succeeded(), …)`"

    def unique_artifact_hint(self, definition: PipelineDefinition, job: Job, step: PipelineStep, name: str) -> str:
        """Return a hint on adding the attempt number to an artifact's name, so that a rerun can publish it again."""
        return f"artifact: {name}-$(System.StageAttempt)-$(System.JobAttempt), and download {name}-*/**"

    def annotation(self, level: Level, line: str) -> str:
        """Return the Azure logging command that shows a line of text as an error or a warning."""
        return f"##vso[task.logissue type={level}]{line.replace('%', '%AZP25')}"

    def publish_summary(self, markdown: Path) -> str:
        """Return the Azure logging command that shows a Markdown file on the pipeline run's summary page."""
        return f"##vso[task.uploadsummary]{markdown.resolve()}\n"

    def publish_outputs(self, outputs: Mapping[str, str]) -> str:
        """Return the logging commands that set output variables."""
        return "".join(f"##vso[task.setvariable variable={name};isOutput=true]{value}\n" for name, value in outputs.items())

    def secret_name_problem(self, name: str) -> None:
        """Return None, because no secret name is rejected for Azure."""
        return

    def cluster_secret_notes(self, cluster: Cluster) -> Iterator[str]:
        """Yield instructions for storing a cluster's secrets in an Azure variable group and as secure files."""
        group = f"chaos-cluster-{cluster.id}"
        if cluster.secrets:
            yield f"{cluster.id}: give the variable group {group} the secret variables {', '.join(cluster.secrets)}"
        for name in cluster.secret_files:
            yield f"{cluster.id}: upload the secure file {group}.{name}"

    def setup_notes(self, settings: PipelineSettings) -> tuple[str, ...]:
        """Return no instructions, because the generated files define the schedules and pass the secrets."""
        return ()

    def repository_notes(self, repository: Path) -> tuple[str, ...]:
        """Return no warnings, because nothing in a repository is known to keep the generated Azure pipelines from running."""
        return ()


def _template_paths(*names: str) -> dict[str, str]:
    """Map the template of each named pipeline to the path of the file that it generates."""
    return {f"{name}.yml.j2": f"azure-pipelines/chaos-{name}.yml" for name in names}


AZURE: Final = Azure(
    name="azure",
    title="Azure",
    templates=_template_paths("nightly", "on-demand", "release-gate", "pull-request", "recover", "run-steps", "setup"),
    user_templates=_template_paths("prepare"),
    login_templates=_template_paths("login"),
    notification_templates=_template_paths("tell", "watch"),
    comparison_templates=_template_paths("compare"),
    file_patterns=("azure-pipelines*.yml", "azure-pipelines*.yaml", "azure-pipelines/*.yml", "azure-pipelines/*.yaml"),
    always="condition: always()",
    condition_key="condition",
    tolerance_key="continueOnError",
    untrusted_value=re.compile(
        r"\$\{\{\s*parameters\..*?\}\}|\$\((?:Build\.SourceBranch(?:Name)?|Build\.SourceVersionMessage|Build\.RequestedFor\w*"
        r"|System\.PullRequest\.\w+)\)",
        re.IGNORECASE,
    ),
    single_pipeline=False,
    problem_format="text",
    query_approval=query_azure_approval,
    job_token=None,
    secrets_place="the pipeline",
    install_package="sudo apt-get install --yes",
    schedule_warning="Azure stops schedules when the organisation is not used, including that of chaos-watch",
    single_runner_hint="an Azure job runs in a single pool",
    unsupported_options={"--pages": "on Azure, the dashboard is published as the artifact chaos-dashboard"},
)


def _required(node: YamlNode, default: tuple[str, ...] = ()) -> list[str]:
    """Return the dependencies of a job or stage that must have succeeded. Any condition replaces ``succeeded()``."""
    templated = (child for key in node.keys or () if key.startswith("${{") for child in nested_entries(node.child(key)))
    if any(key in ("condition", "dependsOn") for key, _ in templated):
        return []
    condition = "".join(scalar_text(node.child("condition")).split()) or "succeeded()"
    conjunction = re.fullmatch(r"and\((.*)\)", condition)
    terms = split_condition(conjunction[1], ",") if conjunction else [condition]
    names = default if node.child("dependsOn") is None else scalar_or_list(node.child("dependsOn"))
    return [name for name in names if "succeeded()" in terms or f"eq(dependencies.{name}.result,'Succeeded')" in terms]


def _stages(root: YamlNode) -> dict[str, YamlNode]:
    """Return the stages by name, in order. A stage template has the name of its file."""
    return {scalar_text(node.child("stage") or node.child("template")): node for node in _flatten_items(root.child("stages"))}


def _stage_of(definition: PipelineDefinition, job: Job) -> str:
    """Return the name of a job's stage, or an empty string."""
    stages = _stages(definition.root).items()
    return next((name for name, stage in stages if any(node is job.node for node in _flatten_items(stage.child("jobs")))), "")


def _find_script(step: YamlNode) -> YamlNode | None:
    """Return the YAML node of an Azure step's inline script, or None if it has none."""
    scripts = (step.child(key) for key in ("bash", "script", "pwsh", "powershell"))
    return next((script for script in scripts if script is not None), None) or node_at(step, "inputs", "script")


def _parse_jobs(root: YamlNode) -> Iterator[Job]:
    """Yield the jobs of all stages. The top-level steps of a template or pipeline count as one job."""
    for stage in _flatten_items(root.child("stages")):
        yield from _parse_jobs(stage)
    for node in _flatten_items(root.child("jobs")):
        name = scalar_text(node.child("job")) or scalar_text(node.child("deployment")) or scalar_text(node.child("template"))
        yield Job(
            id=name,
            node=node,
            position=(node.line, node.column),
            steps=tuple(_parse_steps(node)),
            needs=_parse_dependencies(node),
            condition=node.child("condition"),
            continue_on_error=node.child("continueOnError"),
        )
    if root.child("steps") is not None:
        yield Job(id="", node=root, position=(root.line, root.column), steps=tuple(_parse_steps(root)))


def _parse_dependencies(job: YamlNode) -> tuple[str, ...]:
    """Return the names in a job's ``dependsOn``, including those under a ``${{ if … }}:`` condition."""
    keys = job.children if isinstance(job.children, dict) else {}
    parents = [job, *(job.child(key) for key in keys if key.startswith("${{"))]
    lists = [node_at(parent, "dependsOn") for parent in parents]
    return tuple(name for node in lists for item in (node, *_flatten_items(node)) if (name := scalar_text(item)))


_DEPLOYMENT_HOOKS: Final = ("preDeploy", "deploy", "routeTraffic", "postRouteTraffic")


def _parse_steps(job: YamlNode) -> Iterator[PipelineStep]:
    """Yield the steps of an Azure job, including those in the hooks of a ``runOnce`` deployment."""
    step_lists = [job.child("steps")]
    strategy: Any = node_at(job, "strategy", "runOnce")
    step_lists += [node_at(strategy, phase, "steps") for phase in _DEPLOYMENT_HOOKS]
    step_lists += [node_at(strategy, "on", end, "steps") for end in ("failure", "success")]
    for step_list in step_lists:
        for node in _flatten_items(step_list):
            script = _find_script(node)
            yield PipelineStep(node=node, scripts=(script,) if script else ())


def _flatten_items(node: YamlNode | None) -> Iterator[YamlNode]:
    """Yield the items of a YAML list, including those nested under ``${{ if … }}:`` and ``${{ each … }}:``.

    An item that has ordinary keys next to such an expression is yielded as it is.
    """
    for item in list_items(node):
        keys = tuple(item.children) if isinstance(item.children, dict) else ()
        if not keys or not all(key.startswith("${{") for key in keys):
            yield item
            continue
        for key in keys:
            yield from _flatten_items(item.child(key))
