"""The interface of a CI platform. It covers every difference between platforms, and has no defaults."""

import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.ci.pipelines.approvals import ApiRequest, Approval
from meshkit_chaos.ci.pipelines.platforms.model import Job, PipelineDefinition, PipelineStep
from meshkit_chaos.ci.pipelines.settings import PipelineSettings
from meshkit_chaos.scenario.project.settings import Cluster
from meshkit_chaos.scenario.yaml.parser import YamlNode

Level = Literal["error", "warning"]


@dataclass(frozen=True, kw_only=True)
class CiPlatform(ABC):
    """The interface to a CI platform, such as GitHub Actions, for generating, parsing and checking its pipelines.

    Its templates are in ``pipelines/templates/NAME``.
    """

    name: str
    title: str
    """The name for messages."""
    templates: Mapping[str, str]
    """The path in the repository of each template that is always written."""
    user_templates: Mapping[str, str]
    """The templates that are written only once, because the files then belong to the user."""
    login_templates: Mapping[str, str]
    """The user's templates that are written with ``--login-secret`` or ``--oidc``."""
    notification_templates: Mapping[str, str]
    """The templates that are written if there is a routes file."""
    comparison_templates: Mapping[str, str]
    """The templates that are written with ``--compare``. Without any, that option is rejected."""
    file_patterns: tuple[str, ...]
    """The globs of the files that ``pipelines check`` reads by default."""
    always: str
    """The YAML line that makes a job or step run even after a failure, for hints."""
    condition_key: str
    """The key of the condition of a job or step."""
    tolerance_key: str
    """The key that lets a job or step fail without failing the pipeline."""
    untrusted_value: re.Pattern[str]
    """The pattern of the CI expressions that interpolate untrusted text into a script."""
    single_pipeline: bool
    """Whether all jobs are in one pipeline, whose schedules and inputs are set outside the file."""
    problem_format: str
    """The ``--format`` of ``lint`` that suits the platform's log."""
    query_approval: Callable[[Mapping[str, str], ApiRequest], Approval] | None
    """Looks up who approved the current run, given the job's variables. None if the platform does not record that."""
    job_token: str | None
    """The variable in which every job gets a token for opening tickets, if there is one."""
    secrets_place: str
    """Where users create secrets, to complete "create secrets in …"."""
    install_package: str
    """The command with which a job on a hosted runner installs a Debian package, without the package's name."""
    schedule_warning: str
    """The condition under which the platform stops running scheduled pipelines."""
    single_runner_hint: str | None
    """Why a job can name only one runner label; None if it can name several."""
    unsupported_options: Mapping[str, str]
    """A hint for each option of ``pipelines init`` that the templates do not honour. The command rejects these options."""
    privileged_runner: str = ""
    """What a runner must be like to provide a privilege, if a pipeline file cannot request one."""

    @property
    def user_files(self) -> tuple[str, ...]:
        """The files that are never overwritten."""
        return (*self.user_templates.values(), *self.login_templates.values())

    @abstractmethod
    def parse(self, root: YamlNode, *, path: str, lines: tuple[str, ...]) -> PipelineDefinition | None:
        """Return the jobs and steps of a pipeline file, or None if the file is not for this platform."""

    @abstractmethod
    def find_specific_problems(self, definition: PipelineDefinition) -> Iterable[Problem]:
        """Run the pipeline checks that apply only to this platform."""

    @abstractmethod
    def required_jobs(self, definition: PipelineDefinition, job: Job) -> Iterable[str]:
        """Return the ids of the jobs that must have succeeded for ``job`` to start. Leave out a job if that is not certain."""

    @abstractmethod
    def release_hint(self, definition: PipelineDefinition, job: Job, gate: str | None) -> str:
        """Return how to make a release job wait for the job ``gate``. Without a gate, the hint also adds the generated one."""

    @abstractmethod
    def unique_artifact_hint(self, definition: PipelineDefinition, job: Job, step: PipelineStep, name: str) -> str | None:
        """Return how to name an artifact so that a rerun can publish it, or None if a rerun can reuse the name."""

    @abstractmethod
    def annotation(self, level: Level, line: str) -> str:
        """Return the CI logging command that shows ``line`` as an error or a warning on the pipeline run's page.

        The text must not be able to issue a command.
        """

    @abstractmethod
    def publish_summary(self, markdown: Path) -> str:
        """Show a Markdown file on the run's page. Return the commands for the CI agent that this needs, if any."""

    @abstractmethod
    def publish_outputs(self, outputs: Mapping[str, str]) -> str:
        """Pass single-line values to later jobs. Return the commands for the CI agent that this needs, if any."""

    @abstractmethod
    def secret_name_problem(self, name: str) -> str | None:
        """Return a hint on renaming a secret if the CI platform does not allow its name, and otherwise None."""

    @abstractmethod
    def cluster_secret_notes(self, cluster: Cluster) -> Iterable[str]:
        """Return instructions on where to create the CI secrets that one cluster's job needs."""

    @abstractmethod
    def setup_notes(self, settings: PipelineSettings) -> Iterable[str]:
        """Return instructions for what the generated files cannot define on this platform, such as schedules."""

    @abstractmethod
    def repository_notes(self, repository: Path) -> Iterable[str]:
        """Warn about anything in the repository that keeps the generated pipelines from running."""
