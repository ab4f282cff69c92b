"""Determine who approved a pipeline run's protected environment, from GitHub's or Azure DevOps's API responses.

For GitHub, the input is the JSON of ``GET /repos/{owner}/{repo}/actions/runs/{run_id}/approvals``. For Azure, it is that of
``GET …/_apis/build/builds/{id}/timeline`` and ``GET …/_apis/pipelines/approvals?approvalIds=…&$expand=steps``. It is an error
if the request was rejected, was approved only by its author, or has no approval. An environment without required approvers lets
anyone through and records no approval.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final
from uuid import UUID

import msgspec

from meshkit_chaos.base.ci_run_url import ci_run_url
from meshkit_chaos.base.encodings import plain_utf8
from meshkit_chaos.base.errors import CannotRun, UsageError

ApiRequest = Callable[[str, str], bytes]
"""Returns the body at a URL, given the name of the variable that holds the token."""
_ENVIRONMENT: Final = "chaos-override"


class Approval(msgspec.Struct, frozen=True, kw_only=True):
    """Who requested an override, who approved it, and where the platform recorded that."""

    author: str
    approver: str
    record: str


def query_github_approval(variables: Mapping[str, str], get: ApiRequest) -> Approval:
    """Return the approval of the deployment environment. The person who reran the workflow cannot be the approver either."""
    api, repository, run, author = _require_variables(
        variables, "GITHUB_API_URL", "GITHUB_REPOSITORY", "GITHUB_RUN_ID", "GITHUB_ACTOR"
    )
    approvals = get(f"{api}/repos/{repository}/actions/runs/{run}/approvals", "GITHUB_TOKEN")
    authors = (author, variables.get("GITHUB_TRIGGERING_ACTOR") or author)
    approver = github_approver(approvals, environment=_ENVIRONMENT, authors=authors)
    return Approval(author=author, approver=approver, record=f"{_ENVIRONMENT}, {ci_run_url(variables)}")


def query_azure_approval(variables: Mapping[str, str], get: ApiRequest) -> Approval:
    """Return the approval that the job's stage waited for."""
    server, project, build, stage = _require_variables(
        variables, "SYSTEM_COLLECTIONURI", "SYSTEM_TEAMPROJECTID", "BUILD_BUILDID", "SYSTEM_STAGENAME"
    )
    authors = _require_variables(variables, "BUILD_REQUESTEDFOREMAIL", "BUILD_REQUESTEDFORID", "BUILD_QUEUEDBYID")
    api, variable = f"{server.rstrip('/')}/{project}/_apis", "SYSTEM_ACCESSTOKEN"
    approval = find_approval_id(get(f"{api}/build/builds/{build}/timeline?api-version=7.1", variable), stage=stage)
    approvals = get(f"{api}/pipelines/approvals?approvalIds={approval}&$expand=steps&api-version=7.1", variable)
    record = f"{_ENVIRONMENT}, approval {approval} of build {build}"
    return Approval(author=authors[0], approver=azure_approver(approvals, authors=authors), record=record)


def _require_variables(variables: Mapping[str, str], *names: str) -> tuple[str, ...]:
    """Return the values of variables that the platform sets. Raises CannotRun if one is missing."""
    if missing := [name for name in names if not variables.get(name)]:
        raise CannotRun(f"the approver cannot be looked up without {missing[0]}", hint="start the pipeline by hand")
    return tuple(variables[name] for name in names)


class _GitHubEnvironment(msgspec.Struct, frozen=True):
    """A deployment environment that an approval applies to, in GitHub's API."""

    name: str


class _GitHubUser(msgspec.Struct, frozen=True):
    """The user who approved or rejected a deployment, in GitHub's API."""

    login: str


class _GitHubApproval(msgspec.Struct, frozen=True):
    """One approval or rejection of a workflow run's deployment, in GitHub's API."""

    state: str
    user: _GitHubUser
    environments: tuple[_GitHubEnvironment, ...]


def github_approver(data: bytes, *, environment: str, authors: tuple[str, ...]) -> str:
    """Return the login of the last person, other than the authors, who approved the GitHub environment.

    ``authors`` are all who requested the run, including anyone who reran it. Raises UsageError if ``data`` is not GitHub's list
    of approvals, and CannotRun if there is no valid approval.
    """
    _require_author_names(authors)
    try:
        approvals = msgspec.json.decode(plain_utf8(data), type=tuple[_GitHubApproval, ...])
    except msgspec.MsgspecError as error:
        raise UsageError(
            f"the file is not GitHub's list of approvals: {error}", hint="save the response of the run's /approvals endpoint"
        ) from error
    relevant = [item for item in approvals if any(named.name == environment for named in item.environments)]
    if any(item.state == "rejected" for item in relevant):
        raise CannotRun(
            f"the approval request for environment {environment} was rejected by {_format_logins(relevant, 'rejected')}",
            hint="run the pipeline again to request a new approval",
        )
    approved = [item.user.login for item in relevant if item.state == "approved"]
    others = [login for login in approved if not any(_is_same_name(login, author) for author in authors)]
    if not others:
        raise CannotRun(
            f"only {approved[-1]}, who started or reran the pipeline, approved {environment}"
            if approved
            else f"{environment} has no approval",
            hint="protect the environment with required reviewers, and ask one of them to approve",
        )
    return others[-1]


class _TimelineRecord(msgspec.Struct, frozen=True, rename="camel"):
    """One entry in the timeline of an Azure pipeline run, such as a stage or an approval."""

    id: str
    type: str
    parent_id: str | None = None
    name: str | None = None
    identifier: str | None = None


class _AzureTimeline(msgspec.Struct, frozen=True):
    """The timeline of an Azure pipeline run, which lists its stages, jobs and approvals."""

    records: tuple[_TimelineRecord, ...]


class _AzureIdentity(msgspec.Struct, frozen=True, rename="camel"):
    """A user in the Azure DevOps API."""

    id: str
    unique_name: str


class _AzureApprovalStep(msgspec.Struct, frozen=True, rename="camel"):
    """One approver's decision within an approval of an Azure pipeline run."""

    status: str
    actual_approver: _AzureIdentity | None = None


class _AzureApproval(msgspec.Struct, frozen=True):
    """A manual approval of an Azure pipeline run, with its status and the decision of each approver."""

    status: str
    steps: tuple[_AzureApprovalStep, ...]


class _AzureApprovals(msgspec.Struct, frozen=True):
    """The response of the Azure DevOps API that lists pipeline approvals."""

    value: tuple[_AzureApproval, ...]


def find_approval_id(data: bytes, *, stage: str) -> str:
    """Return the id of the approval that a stage waited for, from the timeline of an Azure pipeline run.

    Azure blocks whole stages and does not record which resource an approval belongs to, so there must be exactly one approval.
    Raises CannotRun if there are none or several, and UsageError if ``data`` is not a timeline with that stage.
    """
    hint = "save the response of the run's /timeline endpoint"
    try:
        records = {record.id: record for record in msgspec.json.decode(plain_utf8(data), type=_AzureTimeline).records}
    except msgspec.MsgspecError as error:
        raise UsageError(f"the file is not Azure's timeline of a run: {error}", hint=hint) from error
    stages = {item.id for item in records.values() if item.type == "Stage" and stage in (item.identifier, item.name)}
    if not stages:
        raise UsageError(f"the timeline has no stage {stage}", hint=hint)
    approval_ids = [
        item.id
        for item in records.values()
        if item.type == "Checkpoint.Approval" and any(ancestor.id in stages for ancestor in _ancestors(item, records))
    ]
    if not approval_ids:
        raise CannotRun(
            f"the stage {stage} did not wait for an approval",
            hint="in Azure Pipelines, add the check `Approvals` to the stage's environment",
        )
    if len(approval_ids) > 1:
        raise CannotRun(
            f"the stage {stage} waited for {len(approval_ids)} approvals, but an override needs a stage with exactly one",
            hint="move the other resources that need an approval, such as your deployment environment, to a later stage",
        )
    try:
        return str(UUID(approval_ids[0]))
    except ValueError as error:
        raise UsageError(f"the timeline has an approval with the invalid id {approval_ids[0]!r}", hint=hint) from error


def azure_approver(data: bytes, *, authors: tuple[str, ...]) -> str:
    """Return the unique name (email address) of the last person, other than the author, who approved on Azure.

    ``authors`` are all names and ids of the one person who made the request. Raises UsageError if ``data`` is not Azure's list
    of approvals, and CannotRun if there is no valid approval.
    """
    _require_author_names(authors)
    hint = "save the response of /pipelines/approvals for one approval, with $expand=steps"
    try:
        approvals = msgspec.json.decode(plain_utf8(data), type=_AzureApprovals).value
    except msgspec.MsgspecError as error:
        raise UsageError(f"the file is not Azure's list of approvals: {error}", hint=hint) from error
    if len(approvals) != 1:
        raise UsageError(f"Azure's list has {len(approvals)} approvals; expected one", hint=hint)
    (approval,) = approvals
    rejections = [step for step in approval.steps if step.status == "rejected"]
    if approval.status != "approved" or rejections:
        by = ", ".join(step.actual_approver.unique_name for step in rejections if step.actual_approver)
        raise CannotRun(
            f"the approval is {'rejected' if rejections else approval.status}{f' by {by}' if by else ''}",
            hint="run the pipeline again to request a new approval",
        )
    people = [step.actual_approver for step in approval.steps if step.status == "approved" and step.actual_approver]
    others = [
        person.unique_name
        for person in people
        if person.unique_name.strip()
        and not any(_is_same_name(name, author) for name in (person.unique_name, person.id) for author in authors)
    ]
    if not others:
        raise CannotRun(
            f"only {authors[0]}, who requested the override, approved it" if people else "the override has no approval",
            hint="ask another of the environment's approvers to approve",
        )
    return others[-1]


def _ancestors(record: _TimelineRecord, records: dict[str, _TimelineRecord]) -> Iterator[_TimelineRecord]:
    """Yield the parent, grandparent and so on of an entry in an Azure pipeline run's timeline, stopping at a cycle."""
    seen = {record.id}
    while (parent := records.get(record.parent_id or "")) is not None and parent.id not in seen:
        seen.add(parent.id)
        yield parent
        record = parent


def _require_author_names(authors: tuple[str, ...]) -> None:
    """Raise UsageError if an author's name is missing or empty, because self-approval could not be detected."""
    if not authors or not all(author.strip() for author in authors):
        raise UsageError(
            "the name of the override's author is empty", hint="pass the author's name on the CI platform with --author"
        )


def _format_logins(approvals: Iterable[_GitHubApproval], state: str) -> str:
    """Return the comma-separated logins of the users whose review has this state."""
    return ", ".join(item.user.login for item in approvals if item.state == state)


def _is_same_name(name: str, other: str) -> bool:
    """Compare two user names, ignoring case and surrounding whitespace."""
    return name.strip().casefold() == other.strip().casefold()
