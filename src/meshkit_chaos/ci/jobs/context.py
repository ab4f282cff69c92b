"""Detect the commit, branch and trigger of the current job from the variables that CI systems set."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.git import git_output
from meshkit_chaos.base.logs import logger

_EVENTS: Final = {
    **dict.fromkeys(("schedule", "Schedule", "TIMERTRIGGER"), "schedule"),
    **dict.fromkeys(("push", "IndividualCI", "BatchedCI", "SCMTRIGGER"), "push"),
    **dict.fromkeys(("pull_request", "pull_request_target", "merge_group", "PullRequest"), "pull-request"),
    **dict.fromkeys(("merge_request_event", "external_pull_request_event"), "pull-request"),
}
"""Each platform's names for the events that start a pipeline. Any other event counts as a manual start."""


class JobContext(Struct, frozen=True, kw_only=True):
    """What a CI system reports about the current job. ``platform`` is empty for an unknown system.

    ``run`` identifies the pipeline run. ``night`` is set if the platform numbers the runs of each pipeline consecutively.
    ``trusted_branch`` is the branch whose project file, policy and overrides apply.
    """

    platform: str = ""
    commit: str = ""
    branch: str = ""
    tag: str = ""
    event: str = ""
    run: str = ""
    night: str = ""
    trusted_branch: str = ""
    repository_name: str = ""
    compare_url: str = ""

    @property
    def trigger(self) -> str:
        """The label ``trigger`` of a full run. A manual start on the trusted branch replaces a missing nightly run."""
        event = _EVENTS.get(self.event, "manual")
        on_trusted_branch = bool(self.branch) and self.branch == self.trusted_branch
        return "nightly" if event == "schedule" or (event == "manual" and on_trusted_branch) else event

    @property
    def is_scheduled(self) -> bool:
        return _EVENTS.get(self.event) == "schedule"

    def require_trusted_branch(self) -> str:
        """Return the trusted branch. Raises UsageError if it is unknown."""
        if not self.trusted_branch:
            raise UsageError(
                "this CI system does not report the default branch, from which the job must read its settings",
                hint="name the protected branch, for example with --trusted-branch main",
            )
        return self.trusted_branch


def detect_job(variables: Mapping[str, str], trusted_branch: str = "") -> JobContext:
    """Return the context of the current job. ``trusted_branch`` replaces the platform's default branch."""
    detectors = {"GITHUB_ACTIONS": _github, "TF_BUILD": _azure, "GITLAB_CI": _gitlab, "JENKINS_URL": _jenkins}
    job = next((detect(variables) for marker, detect in detectors.items() if variables.get(marker)), JobContext())
    if not job.branch and not job.tag:
        job = structs.replace(job, branch=git_output(Path(), "branch", "--show-current"))
    named = trusted_branch.removeprefix("refs/heads/").removeprefix("origin/")
    return structs.replace(job, commit=job.commit or _head(), trusted_branch=named or job.trusted_branch)


def with_tested_commit(job: JobContext) -> JobContext:
    """Return the context with the commit that is checked out, because that is the one that the job builds and tests."""
    head = _head()
    if not head or head == job.commit:
        return job
    logger.warning(f"warning: the pipeline is for {job.commit}, but {head} is checked out; the results are for {head}")
    return structs.replace(job, commit=head, branch=git_output(Path(), "branch", "--show-current"), tag="", event="")


def _head() -> str:
    """Return the commit that is checked out, or an empty string outside a repository."""
    return git_output(Path(), "rev-parse", "--verify", "--quiet", "HEAD")


def _split_ref(ref: str) -> dict[str, str]:
    """Return a full git ref as either ``tag`` or ``branch``. A pull request's ref stays whole, so a fork's main is not main."""
    if ref.startswith("refs/tags/"):
        return {"tag": ref.removeprefix("refs/tags/")}
    return {"branch": ref.removeprefix("refs/heads/")}


def _github(variables: Mapping[str, str]) -> JobContext:
    ref, event, repository = (variables.get(f"GITHUB_{name}", "") for name in ("REF", "EVENT_NAME", "REPOSITORY"))
    try:
        default = str(json.loads(Path(variables["GITHUB_EVENT_PATH"]).read_bytes())["repository"]["default_branch"])
    except KeyError, TypeError, OSError, ValueError:
        default = ref.removeprefix("refs/heads/") if event == "schedule" else ""  # schedules run on the default branch
    server = variables.get("GITHUB_SERVER_URL")
    return JobContext(
        platform="github",
        commit=variables.get("GITHUB_SHA", ""),
        event=event,
        run=variables.get("GITHUB_RUN_ID", ""),
        night=variables.get("GITHUB_RUN_NUMBER", ""),
        trusted_branch=default,
        repository_name=repository.rpartition("/")[2],
        compare_url=f"{server}/{repository}/compare/{{last}}...{{first}}" if server else "",
        **_split_ref(ref),
    )


def _azure(variables: Mapping[str, str]) -> JobContext:
    """Return the context of an Azure Pipelines job. Azure does not report the default branch."""
    url = variables.get("BUILD_REPOSITORY_URI") if variables.get("BUILD_REPOSITORY_PROVIDER") == "TfsGit" else None
    return JobContext(
        platform="azure",
        compare_url=f"{url}/branchCompare?baseVersion=GC{{last}}&targetVersion=GC{{first}}" if url else "",
        commit=variables.get("BUILD_SOURCEVERSION", ""),
        event=variables.get("BUILD_REASON", ""),
        run=variables.get("BUILD_BUILDID", ""),
        repository_name=variables.get("BUILD_REPOSITORY_NAME", "").rpartition("/")[2],
        **_split_ref(variables.get("BUILD_SOURCEBRANCH", "")),
    )


def _gitlab(variables: Mapping[str, str]) -> JobContext:
    tag, request, url = (variables.get(f"CI_{name}", "") for name in ("COMMIT_TAG", "MERGE_REQUEST_IID", "PROJECT_URL"))
    branch = variables.get("CI_COMMIT_BRANCH") or variables.get("CI_COMMIT_REF_NAME", "")
    return JobContext(
        platform="gitlab",
        commit=variables.get("CI_COMMIT_SHA", ""),
        branch="" if tag else f"refs/merge-requests/{request}/head" if request else branch,
        tag=tag,
        event=variables.get("CI_PIPELINE_SOURCE", ""),
        run=variables.get("CI_PIPELINE_ID", ""),
        trusted_branch=variables.get("CI_DEFAULT_BRANCH", ""),
        repository_name=variables.get("CI_PROJECT_NAME", ""),
        compare_url=f"{url}/-/compare/{{last}}...{{first}}" if url else "",
    )


def _jenkins(variables: Mapping[str, str]) -> JobContext:
    """Return the context of a Jenkins job. Only the EnvInject plug-in reports what started it."""
    tag = variables.get("TAG_NAME", "")
    branch = variables.get("BRANCH_NAME") or variables.get("GIT_BRANCH", "").removeprefix("refs/remotes/")
    return JobContext(
        platform="jenkins",
        commit=variables.get("GIT_COMMIT", ""),
        event="pull_request" if variables.get("CHANGE_ID") else variables.get("BUILD_CAUSE", ""),
        run=variables.get("BUILD_NUMBER", ""),
        night=variables.get("BUILD_NUMBER", ""),
        **({"tag": tag} if tag else _split_ref(branch.removeprefix("origin/"))),
    )
