"""The Azure Pipelines platform: parse its pipelines and templates, and format its log commands."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from meshkit_chaos.config.yaml_nodes import YamlNode
from meshkit_chaos.errors import Problem, UsageError
from meshkit_chaos.pipelines.approvals import azure_approver
from meshkit_chaos.pipelines.definition import Definition, Job, PipelineStep, below, items_of, names_in, text_of
from meshkit_chaos.pipelines.platforms.platform import CiPlatform, Level
from meshkit_chaos.pipelines.settings import Cluster


class Azure(CiPlatform):
    """Azure Pipelines."""

    def parse(self, root: YamlNode, *, path: str, lines: tuple[str, ...]) -> Definition | None:
        if all(root.child(key) is None for key in ("stages", "jobs", "steps", "extends")):
            return None
        return Definition(path=path, platform=self.name, reusable=True, jobs=tuple(_azure_jobs(root)), root=root, lines=lines)

    def shell_options(self, step: PipelineStep) -> tuple[bool, bool]:
        return False, False

    def own_problems(self, definition: Definition) -> tuple[Problem, ...]:
        return ()

    def release_condition(self, job: Job, gates: Mapping[str, Job]) -> str:
        return f"condition: eq(dependencies.{min(gates.keys() & set(job.needs))}.result, 'Succeeded')"

    def can_succeed_undecided(self, gate: Job) -> bool:
        return False

    def unique_artifact_hint(self, definition: Definition, job: Job, step: PipelineStep, name: str) -> str:
        return f"artifact: {name}-$(System.StageAttempt)-$(System.JobAttempt), and download {name}-*/**"

    def annotation(self, level: Level, line: str) -> str:
        return f"##vso[task.logissue type={level}]{line.replace('%', '%AZP25')}"

    def publish_summary(self, markdown: Path) -> str:
        return f"##vso[task.uploadsummary]{markdown.resolve()}\n"

    def approver(self, approvals: bytes, *, environment: str, authors: tuple[str, ...]) -> str:
        if environment:
            message = "--environment is not supported for Azure, whose approvals do not name an environment"
            raise UsageError(message, hint="remove --environment")
        return azure_approver(approvals, authors=authors)

    def secret_name_problem(self, name: str) -> None:
        return None

    def cluster_secret_notes(self, cluster: Cluster) -> Iterator[str]:
        group = f"chaos-cluster-{cluster.id}"
        if cluster.secrets:
            yield f"{cluster.id}: give the variable group {group} the secret variables {', '.join(cluster.secrets)}"
        for name in cluster.secret_files:
            yield f"{cluster.id}: upload the secure file {group}.{name}"

    def repository_notes(self, repository: Path) -> tuple[str, ...]:
        return ()


def _pipelines(*names: str) -> dict[str, str]:
    """Map the template of each named pipeline to the path of the file that it generates."""
    return {f"{name}.yml.j2": f"azure-pipelines/chaos-{name}.yml" for name in names}


AZURE: Final = Azure(
    name="azure",
    title="Azure",
    templates=_pipelines("nightly", "on-demand", "release-gate", "pull-request", "recover", "run-steps", "setup"),
    notification_templates=_pipelines("tell", "watch"),
    comparison_templates=_pipelines("compare"),
    condition_key="condition",
    tolerance_key="continueOnError",
    untrusted_value=re.compile(
        r"\$\{\{\s*parameters\..*?\}\}|\$\((?:Build\.SourceBranch(?:Name)?|Build\.SourceVersionMessage|Build\.RequestedFor\w*"
        r"|System\.PullRequest\.\w+)\)",
        re.IGNORECASE,
    ),
    job_token=None,
    secrets_place="the pipeline",
    schedule_warning="Azure stops schedules when the organisation is not used, including that of chaos-watch",
    single_runner_hint="an Azure job runs in a single pool",
    no_pages_hint="on Azure, the dashboard is published as the artifact chaos-dashboard",
)


def _script(step: YamlNode) -> YamlNode | None:
    """Return the YAML node of an Azure step's inline script, or None if it has none."""
    scripts = (step.child(key) for key in ("bash", "script", "pwsh", "powershell"))
    return next((script for script in scripts if script is not None), None) or below(step, "inputs", "script")


def _azure_jobs(root: YamlNode) -> Iterator[Job]:
    """Yield the jobs of all stages. The top-level steps of a template or pipeline count as one job."""
    for stage in _unwrapped(root.child("stages")):
        yield from _azure_jobs(stage)
    for node in _unwrapped(root.child("jobs")):
        name = text_of(node.child("job")) or text_of(node.child("deployment")) or text_of(node.child("template"))
        yield Job(
            id=name,
            node=node,
            place=(node.line, node.column),
            steps=tuple(_azure_steps(node)),
            needs=_azure_needs(node),
            condition=node.child("condition"),
            tolerant=node.child("continueOnError"),
        )
    if root.child("steps") is not None:
        yield Job(id="", node=root, place=(root.line, root.column), steps=tuple(_azure_steps(root)))


def _azure_needs(job: YamlNode) -> tuple[str, ...]:
    """Return the names in a job's ``dependsOn``, including those under a ``${{ if … }}:`` condition."""
    keys = job.children if isinstance(job.children, dict) else {}
    places = [job, *(job.child(key) for key in keys if key.startswith("${{"))]
    return tuple(name for place in places for name in names_in(below(place, "dependsOn")))


_LIFE_CYCLE: Final = ("preDeploy", "deploy", "routeTraffic", "postRouteTraffic")


def _azure_steps(job: YamlNode) -> Iterator[PipelineStep]:
    """Yield the steps of an Azure job, including those in the hooks of a ``runOnce`` deployment."""
    places = [job.child("steps")]
    strategy: Any = below(job, "strategy", "runOnce")
    places += [below(strategy, phase, "steps") for phase in _LIFE_CYCLE]
    places += [below(strategy, "on", end, "steps") for end in ("failure", "success")]
    for place in places:
        for node in _unwrapped(place):
            yield PipelineStep(node=node, script=_script(node), shell="bash" if node.child("bash") is not None else "")


def _unwrapped(node: YamlNode | None) -> Iterator[YamlNode]:
    """Yield the items of a YAML list, including those nested under ``${{ if … }}:`` and ``${{ each … }}:``.

    An item that has ordinary keys next to such an expression is yielded as it is.
    """
    for item in items_of(node):
        keys = tuple(item.children) if isinstance(item.children, dict) else ()
        if not keys or not all(key.startswith("${{") for key in keys):
            yield item
            continue
        for key in keys:
            yield from _unwrapped(item.child(key))
