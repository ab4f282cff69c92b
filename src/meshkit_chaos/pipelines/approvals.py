"""Determine who approved a pipeline run's protected environment, from GitHub's or Azure DevOps's API responses.

For GitHub, the input is the JSON of ``GET /repos/{owner}/{repo}/actions/runs/{run_id}/approvals``. For Azure, it is that of
``GET …/_apis/build/builds/{id}/timeline`` and ``GET …/_apis/pipelines/approvals?approvalIds=…&$expand=steps``. It is an error
if the request was rejected, was approved only by its author, or has no approval. An environment without required approvers lets
anyone through and records no approval.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from uuid import UUID

import msgspec

from meshkit_chaos.errors import CannotRun, UsageError
from meshkit_chaos.text_files import plain_utf8


class _Named(msgspec.Struct, frozen=True):
    name: str


class _User(msgspec.Struct, frozen=True):
    login: str


class _Approval(msgspec.Struct, frozen=True):
    state: str
    user: _User
    environments: tuple[_Named, ...]


def approver(data: bytes, *, environment: str, authors: tuple[str, ...]) -> str:
    """Return the login of the last person, other than the authors, who approved the GitHub environment.

    ``authors`` are all who requested the run, including anyone who reran it. Raises UsageError if ``data`` is not GitHub's list
    of approvals, and CannotRun if there is no valid approval.
    """
    _known(authors)
    try:
        every = msgspec.json.decode(plain_utf8(data), type=tuple[_Approval, ...])
    except msgspec.MsgspecError as error:
        raise UsageError(
            f"the file is not GitHub's list of approvals: {error}", hint="save the response of the run's /approvals endpoint"
        ) from error
    mine = [item for item in every if any(named.name == environment for named in item.environments)]
    if any(item.state == "rejected" for item in mine):
        raise CannotRun(
            f"the approval request for environment {environment} was rejected by {_logins(mine, 'rejected')}",
            hint="run the pipeline again to request a new approval",
        )
    approved = [item.user.login for item in mine if item.state == "approved"]
    others = [login for login in approved if not any(_same(login, author) for author in authors)]
    if not others:
        raise CannotRun(
            f"only {approved[-1]}, who requested the override, approved {environment}"
            if approved
            else f"{environment} has no approval",
            hint="protect the environment with required reviewers, and ask one of them to approve",
        )
    return others[-1]


class _Record(msgspec.Struct, frozen=True, rename="camel"):
    """One entry in the timeline of an Azure pipeline run, such as a stage or an approval."""

    id: str
    type: str
    parent_id: str | None = None
    name: str | None = None
    identifier: str | None = None


class _Timeline(msgspec.Struct, frozen=True):
    records: tuple[_Record, ...]


class _Person(msgspec.Struct, frozen=True, rename="camel"):
    id: str
    unique_name: str


class _Step(msgspec.Struct, frozen=True, rename="camel"):
    status: str
    actual_approver: _Person | None = None


class _AzureApproval(msgspec.Struct, frozen=True):
    status: str
    steps: tuple[_Step, ...]


class _AzureApprovals(msgspec.Struct, frozen=True):
    value: tuple[_AzureApproval, ...]


def approval_id(data: bytes, *, stage: str) -> str:
    """Return the id of the approval that a stage waited for, from the timeline of an Azure pipeline run.

    Azure blocks whole stages and does not record which resource an approval belongs to, so there must be exactly one approval.
    Raises CannotRun if there are none or several, and UsageError if ``data`` is not a timeline with that stage.
    """
    hint = "save the response of the run's /timeline endpoint"
    try:
        records = {record.id: record for record in msgspec.json.decode(plain_utf8(data), type=_Timeline).records}
    except msgspec.MsgspecError as error:
        raise UsageError(f"the file is not Azure's timeline of a run: {error}", hint=hint) from error
    stages = {item.id for item in records.values() if item.type == "Stage" and stage in (item.identifier, item.name)}
    if not stages:
        raise UsageError(f"the timeline has no stage {stage}", hint=hint)
    asked = [
        item.id
        for item in records.values()
        if item.type == "Checkpoint.Approval" and any(above.id in stages for above in _above(item, records))
    ]
    if not asked:
        raise CannotRun(
            f"the stage {stage} did not wait for an approval",
            hint="in Azure Pipelines, add the check `Approvals` to the stage's environment",
        )
    if len(asked) > 1:
        raise CannotRun(
            f"the stage {stage} waited for {len(asked)} approvals, so the environment's approval cannot be identified",
            hint="move the other resources that need an approval, such as your deployment environment, to a later stage",
        )
    try:
        return str(UUID(asked[0]))
    except ValueError as error:
        raise UsageError(f"the timeline has an approval with the invalid id {asked[0]!r}", hint=hint) from error


def azure_approver(data: bytes, *, authors: tuple[str, ...]) -> str:
    """Return the unique name (email address) of the last person, other than the author, who approved on Azure.

    ``authors`` are all names and ids of the one person who made the request. Raises UsageError if ``data`` is not Azure's list
    of approvals, and CannotRun if there is no valid approval.
    """
    _known(authors)
    hint = "save the response of /pipelines/approvals for one approval, with $expand=steps"
    try:
        every = msgspec.json.decode(plain_utf8(data), type=_AzureApprovals).value
    except msgspec.MsgspecError as error:
        raise UsageError(f"the file is not Azure's list of approvals: {error}", hint=hint) from error
    if len(every) != 1:
        raise UsageError(f"Azure's list has {len(every)} approvals; expected one", hint=hint)
    (approval,) = every
    bad = [step for step in approval.steps if step.status == "rejected"]
    if approval.status != "approved" or bad:
        by = ", ".join(step.actual_approver.unique_name for step in bad if step.actual_approver)
        raise CannotRun(
            f"the approval is {'rejected' if bad else approval.status}{f' by {by}' if by else ''}",
            hint="run the pipeline again to request a new approval",
        )
    people = [step.actual_approver for step in approval.steps if step.status == "approved" and step.actual_approver]
    others = [
        person.unique_name
        for person in people
        if person.unique_name.strip()
        and not any(_same(name, author) for name in (person.unique_name, person.id) for author in authors)
    ]
    if not others:
        raise CannotRun(
            f"only {authors[0]}, who requested the override, approved it" if people else "the override has no approval",
            hint="ask another of the environment's approvers to approve",
        )
    return others[-1]


def _above(record: _Record, records: dict[str, _Record]) -> Iterator[_Record]:
    """Yield a timeline record's parent, grandparent and so on, stopping at a cycle."""
    seen = {record.id}
    while (above := records.get(record.parent_id or "")) is not None and above.id not in seen:
        seen.add(above.id)
        yield above
        record = above


def _known(authors: tuple[str, ...]) -> None:
    """Raise UsageError if an author's name is missing or empty, because self-approval could not be detected."""
    if not authors or not all(author.strip() for author in authors):
        raise UsageError(
            "the name of the override's author is empty", hint="pass the author's name on the CI platform with --author"
        )


def _logins(approvals: Iterable[_Approval], state: str) -> str:
    """Return the comma-separated logins of the users whose review has this state."""
    return ", ".join(item.user.login for item in approvals if item.state == state)


def _same(one: str, other: str) -> bool:
    """Compare two user names, ignoring case and surrounding whitespace."""
    return one.strip().casefold() == other.strip().casefold()
