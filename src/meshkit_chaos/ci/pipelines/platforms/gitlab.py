"""The GitLab CI platform: its pipelines, the variables that its jobs need, and the checks that apply only to it."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.ci.pipelines.checks.jobs import GITLAB_GATE_JOB, node_position, problem_at, runs_command, tool_calls
from meshkit_chaos.ci.pipelines.platforms.gitlab_yaml import ancestors, entries, flatten, inherited_keys
from meshkit_chaos.ci.pipelines.platforms.interface import CiPlatform, Level
from meshkit_chaos.ci.pipelines.platforms.model import (
    Job,
    PipelineDefinition,
    PipelineStep,
    node_at,
    scalar_or_list,
    scalar_text,
)
from meshkit_chaos.ci.pipelines.settings import PipelineSettings
from meshkit_chaos.environments.needs import describe_privileges
from meshkit_chaos.scenario.project.settings import Cluster
from meshkit_chaos.scenario.yaml.parser import YamlNode

GENERATED_FILE: Final = ".gitlab/chaos.yml"
_RELEASE_RULES: Final = ".chaos-release"
_SCENARIO_JOBS: Final = (
    ".chaos-defaults",
    ".chaos-prepare",
    ".chaos-login",
    ".chaos-scenarios",
    "chaos-run",
    "chaos-on-demand",
)
_REPORT_JOBS: Final = ("chaos-report", "chaos-store", "chaos-notify", "chaos-tell", ".chaos-notifying")
_AMENDED_JOBS: Final = (*_SCENARIO_JOBS, *_REPORT_JOBS, _RELEASE_RULES, ".chaos-check", "chaos-check")
"""The starts of the names under which another file can change the generated jobs."""
_RETRY_MESSAGE: Final = "`retry` replaces the results of a failed attempt"
_GATE_COMMANDS: Final = ("ci gate", "gate check")


def find_gitlab_problems(definition: PipelineDefinition) -> Iterator[Problem]:
    """Run the GitLab checks on one file. The generated gate is recognised by its name, because it is in an included file."""
    yield from _find_inherited_problems(definition)
    for job in definition.jobs:
        if job.id == GITLAB_GATE_JOB or runs_command(job, *_GATE_COMMANDS):
            yield from _find_weak_gate(definition, job)
        retry = node_at(job.node, "retry", "max") or job.node.child("retry")
        if retry is not None and retry.data and runs_command(job, "run", "ci run"):
            yield problem_at(definition, node_position(retry), "failure-tolerated", _RETRY_MESSAGE, "retry: 0")


def _find_inherited_problems(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find settings that weaken the generated jobs from another file: in the jobs that they extend, or under their own name."""
    root = definition.root
    for name in (name for name in entries(root) if name.startswith(_AMENDED_JOBS)):
        for job in filter(None, map(root.child, {name, *ancestors(root, name)})):
            if job.child("script") is None:  # a job with a script is checked like any other
                yield from _find_allowed_failures(definition, job)
                yield from _find_lost_failures(definition, name, job)
            for when in job_and_rule_values(root, job, "when") if name == _RELEASE_RULES else ():
                if when.data in ("always", "on_failure"):
                    message = f"the release job inherits `when: {when.data}`, so it runs although the gate is closed"
                    yield problem_at(definition, node_position(when), "gate-ignored", message, "remove it")


def _find_lost_failures(definition: PipelineDefinition, name: str, job: YamlNode) -> Iterator[Problem]:
    """Find changes to the generated job ``name`` after which a failed run is not rolled back, uploaded or reported."""
    root, runs = definition.root, name.startswith(_SCENARIO_JOBS)
    retry = node_at(job, "retry", "max") or job.child("retry")
    if runs and retry is not None and retry.data:
        yield problem_at(definition, node_position(retry), "failure-tolerated", _RETRY_MESSAGE, "retry: 0")
    if name in (".chaos-defaults", ".chaos-prepare"):  # the generated jobs replace the keys below
        return
    conditions = job_and_rule_values(root, job, "when") if name.startswith(_REPORT_JOBS) else []
    for when in (*conditions, node_at(job, "artifacts", "when") if runs else None):
        if when is not None and when.data == "on_success":
            message = f"{name} does not pass on the results of a failed run"
            yield problem_at(definition, node_position(when), "not-always", message, "when: always")
    paths = node_at(job, "artifacts", "paths") if runs else None
    if paths is not None and "chaos-" not in str(paths.data):
        message = "this list replaces the generated one, so the results are not uploaded"
        yield problem_at(definition, node_position(paths), "not-always", message, f"add the paths from {GENERATED_FILE}")
    after = job.child("after_script") if runs else None
    if after is not None and not any(word in str(after.data) for word in ("ci recover", ".chaos-scenarios")):
        hint = "start it with `!reference [.chaos-scenarios, after_script]`"
        yield problem_at(definition, node_position(after), "not-always", "this `after_script` replaces the rollback", hint)


def job_and_rule_values(root: YamlNode, job: YamlNode | None, key: str) -> list[YamlNode]:
    """Return the values of a key that a job or any of its ``rules`` can set."""
    found = (node_at(one, key) for one in (job, *flatten(root, node_at(job, "rules"))))
    return [one for one in found if one is not None]


def _find_allowed_failures(definition: PipelineDefinition, job: YamlNode | None) -> Iterator[Problem]:
    """Find ``allow_failure`` in a job or its rules."""
    for flag in job_and_rule_values(definition.root, job, "allow_failure"):
        if flag.data:
            message = "`allow_failure` hides the failure of a job that runs scenarios or the gate"
            yield problem_at(definition, node_position(flag), "failure-tolerated", message, "remove it")


def _find_weak_gate(definition: PipelineDefinition, gate: Job) -> Iterator[Problem]:
    """Find the settings with which a gate job does not block later jobs."""
    yield from _find_allowed_failures(definition, gate.node)
    when, script = gate.node.child("when"), gate.node.child("script")
    if when is not None and when.data == "manual" and gate.node.child("allow_failure") is None and gate.id != GITLAB_GATE_JOB:
        message = "a manual job may fail by default, so later stages do not wait for the gate"
        yield problem_at(definition, node_position(when), "gate-skipped", message, "allow_failure: false")
    calls = (call for step in gate.steps if step.child("when") is None for call in tool_calls(step))
    if script and runs_command(gate, *_GATE_COMMANDS) and not any(call.is_command(*_GATE_COMMANDS) for call in calls):
        message = "the gate is checked only in `after_script`, whose exit code is ignored"
        yield problem_at(definition, node_position(script), "gate-skipped", message, "run `meshkit-chaos ci gate` in `script`")


_MAIN_FILE, _USER_FILE = ".gitlab-ci.yml", ".gitlab/chaos-prepare.yml"
_GLOBAL_KEYS: Final = frozenset(("default", "include", "stages", "variables", "workflow", "spec", "image", "cache"))
_MAX_NEEDS: Final = 50


class GitLab(CiPlatform):
    """The support for GitLab CI, which has no logging commands, job summaries or approvals for one pipeline run."""

    def parse(self, root: YamlNode, *, path: str, lines: tuple[str, ...]) -> PipelineDefinition | None:
        """Return the jobs of a file that has GitLab's name or location, or a job with a script. Otherwise return None."""
        names = [name for name, node in entries(root).items() if name not in _GLOBAL_KEYS and entries(node)]
        has_script = any(node_at(root, name, "script") for name in names if name not in ("jobs", "parameters", "env", "inputs"))
        if not (has_script or Path(path).name.endswith("gitlab-ci.yml") or ".gitlab" in Path(path).parts):
            return None
        jobs = tuple(_parse_job(root, name) for name in names if not name.startswith("."))
        return PipelineDefinition(path=path, platform=self.name, reusable=True, jobs=jobs, root=root, lines=lines)

    def find_specific_problems(self, definition: PipelineDefinition) -> Iterator[Problem]:
        """Find gates that cannot block, weakened generated jobs, and retried scenarios."""
        return find_gitlab_problems(definition)

    def required_jobs(self, definition: PipelineDefinition, job: Job) -> Iterable[str]:
        """Return the job's ``needs`` that no rule can remove. Stages do not count, because a pipeline can lack the gate."""
        root = definition.root
        if job.node.child("needs") is None or any(
            when.data in ("always", "on_failure") for when in job_and_rule_values(root, job.node, "when")
        ):
            return ()
        lists = [
            {scalar_text(need.child("job") or need) for need in flatten(root, needs) if _is_required(need)}
            for needs in job_and_rule_values(root, job.node, "needs")
        ]
        return lists[0].intersection(*lists)

    def release_hint(self, definition: PipelineDefinition, job: Job, gate: str | None) -> str:
        """Return the ``needs`` of a release job."""
        needs = ", ".join(dict.fromkeys((*job.needs, gate or GITLAB_GATE_JOB)))
        return f"give {job.id} `needs: [{needs}]`, without `optional: true`, `when: always` or `when: on_failure`"

    def unique_artifact_hint(self, definition: PipelineDefinition, job: Job, step: PipelineStep, name: str) -> None:
        """Return None, because each attempt of a job has its own artifacts."""
        return

    def annotation(self, level: Level, line: str) -> str:
        """Return a plain line for the job's log."""
        return f"{level}: {line}"

    def publish_summary(self, markdown: Path) -> str:
        """Return no command. The summary is in the job's artifacts."""
        return ""

    def publish_outputs(self, outputs: Mapping[str, str]) -> str:
        """Return "", because GitLab reads the outputs from a dotenv artifact."""
        return ""

    def secret_name_problem(self, name: str) -> None:
        """Return None, because no secret name is rejected for GitLab."""
        return

    def cluster_secret_notes(self, cluster: Cluster) -> Iterator[str]:
        """Yield instructions for limiting a cluster's variables to its jobs."""
        scope = f"chaos-cluster-{cluster.id}"
        yield from (_variable_note(name, scope) for name in cluster.secrets)
        yield from (_variable_note(name, scope, "type File") for name in cluster.secret_files)

    def setup_notes(self, settings: PipelineSettings) -> Iterator[str]:
        """Yield the variables, schedules and project settings to create."""
        project = settings.project
        if settings.history_in_git:
            note = _variable_note("CHAOS_GIT_TOKEN", "chaos-trusted/*")
            yield f"{note}: an access token with the role Developer and the scope write_repository"
        yield from (_variable_note(name, "chaos-trusted/*") for name in settings.history_secrets)
        yield from (_variable_note(name, "chaos-trusted/notify") for name in settings.secrets)
        yield from (_variable_note(name, "chaos-run") for name in settings.run_secrets if not project.clusters)
        yield from (
            _variable_note(name, "chaos-cluster-*" if project.clusters else "chaos-run") for name in settings.login_secrets
        )
        for name in settings.install_secrets:
            yield f"create the masked variable {name}; it cannot be protected, because merge request pipelines install too"
        yield from _describe_executor(settings)
        if "GITHUB_TOKEN" in settings.secrets:
            yield "outside GitHub Actions, a `github` channel in the routes file needs `repository: OWNER/NAME`"
        schedules = {"nightly": project.schedule, "recover": settings.recover_cron}
        for name, cron in (schedules | ({"watch": settings.watch_cron} if project.routes else {})).items():
            yield f'create a pipeline schedule with the description chaos-{name}: "{cron}", UTC, branch {settings.branch}'
        yield f"protect {settings.branch} and your release tags, because other pipelines get no protected variables"
        yield "set the minimum role to use pipeline variables to Maintainer or higher, because they can change any job"
        if len(project.clusters or settings.nightly_jobs) > _MAX_NEEDS:
            yield f"chaos-report needs more than {_MAX_NEEDS} jobs, so an administrator must raise GitLab's ci_needs_size_limit"

    def repository_notes(self, repository: Path) -> Iterator[str]:
        """Warn if the user's own pipeline file does not include the generated one."""
        main = repository / _MAIN_FILE
        if main.is_file() and GENERATED_FILE.encode() not in main.read_bytes():
            yield f"add `- local: {GENERATED_FILE}` to `include:` in {_MAIN_FILE}"
            yield f"if {_MAIN_FILE} has no stage `test` or no merge request pipelines, adapt {_USER_FILE}"
            yield "your own jobs also run in the chaos schedules, unless their `rules` exclude scheduled pipelines"


GITLAB: Final = GitLab(
    name="gitlab",
    title="GitLab",
    templates={"chaos.yml.j2": GENERATED_FILE},
    user_templates={"prepare.yml.j2": _USER_FILE, "gitlab-ci.yml.j2": _MAIN_FILE},
    login_templates={"login.yml.j2": ".gitlab/chaos-login.yml"},
    notification_templates={},
    comparison_templates={},
    file_patterns=(_MAIN_FILE, ".gitlab/chaos*.yml", ".gitlab/ci/**/*.yml"),
    always="when: always",
    condition_key="when",
    tolerance_key="allow_failure",
    untrusted_value=re.compile(r"(?!)"),  # The shell expands variables, and the inputs of an include come from its author.
    single_pipeline=True,
    problem_format="text",
    query_approval=None,
    job_token=None,
    privileged_runner="a Docker executor must have `privileged = true` in the runner's config.toml, as GitLab.com's runners do",
    secrets_place="Settings > CI/CD > Variables, as listed below",
    install_package="apt-get update && apt-get install --yes",
    schedule_warning="GitLab stops schedules whose owner has lost access, including that of chaos-watch",
    single_runner_hint=None,
    unsupported_options={
        "--pages": "on GitLab, the dashboard is an artifact of the job chaos-dashboard",
        "--compare": "call `meshkit-chaos ci compare` in a job of your own",
    },
)


def _describe_executor(settings: PipelineSettings) -> Iterator[str]:
    """Yield what the scenarios need from the Docker executor, which a pipeline file cannot request."""
    if settings.privileges:
        yield f"the scenarios need {describe_privileges(settings.privileges)}, so {GITLAB.privileged_runner}"
    if "docker" in settings.privileges:
        yield (
            "the Docker Engine is the service docker:dind, which needs the runner's volume /certs/client. It is on another "
            "host, so your Compose file must publish the members' ports, and `binaries` cannot be mounted"
        )


def _variable_note(name: str, scope: str, kind: str = "masked") -> str:
    """Return the instruction to create one secret variable."""
    return f"create the CI/CD variable {name} (protected, {kind}, environment scope {scope})"


def _is_required(need: YamlNode) -> bool:
    return scalar_text(need.child("optional")) in ("", "false")


def _parse_job(root: YamlNode, name: str) -> Job:
    """Return a job with the keys that it inherits from ``extends`` and ``default``."""
    own, keys = entries(root)[name], inherited_keys(root, name)
    inherits = scalar_or_list(node_at(keys.get("inherit"), "default")) or ("true",)
    defaults = {key: value for key, value in entries(root.child("default")).items() if {"true", key} & set(inherits)}
    node = _mapping(own, defaults | keys if "script" in keys else keys)  # without a script, it amends an included job
    job = Job(
        id=name,
        node=node,
        position=(root.keys or {}).get(name, node_position(own)),
        steps=tuple(_parse_steps(root, node)),
        needs=tuple(scalar_text(one.child("job") or one) for one in flatten(root, node.child("needs"))),
    )
    if not any(map(tool_calls, job.steps)):
        return job
    always = next((_always(one) for one in job_and_rule_values(root, node, "when") if one.data == "always"), None)
    if runs_command(job, "ci gate", "gate check"):
        return replace(job, condition=always or _always(own))  # GitLab also skips the jobs that wait for a skipped gate
    tolerated = next((one for one in job_and_rule_values(root, node, "allow_failure") if one.data), None)
    return replace(job, condition=always, continue_on_error=tolerated)


def _parse_steps(root: YamlNode, job: YamlNode) -> Iterator[PipelineStep]:
    """Yield one step for each of a job's scripts. ``after_script`` also runs after a failure or a cancellation."""
    for key in ("before_script", "script", "after_script"):
        if (section := job.child(key)) is not None:
            condition = {"when": _always(section)} if key == "after_script" else {}
            yield PipelineStep(node=_mapping(section, condition), scripts=tuple(flatten(root, section)))


def _always(at: YamlNode) -> YamlNode:
    """Return the condition that the general checks understand as "also after a failure"."""
    return YamlNode("always()", at.line, at.column)


def _mapping(at: YamlNode, children: dict[str, YamlNode]) -> YamlNode:
    """Return a YAML mapping at the position of another node."""
    return YamlNode({key: one.data for key, one in children.items()}, at.line, at.column, children)
