"""Query GitHub or Azure DevOps for the person who approved an override for this pipeline run."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from msgspec import Struct

from meshkit_chaos.campaign.ci_run_url import ci_run_url
from meshkit_chaos.clock import SystemClock
from meshkit_chaos.errors import CannotRun, UsageError
from meshkit_chaos.metric_collection.metrics_server_auth import SourceSecrets
from meshkit_chaos.notify.channels.timeout_and_tls_settings import ServerReach
from meshkit_chaos.notify.http_client import Reply, open_http_client
from meshkit_chaos.pipelines.deployment_approver_lookup import azure_approver, find_approval_id, github_approver
from meshkit_chaos.scenario.metrics_server_settings import SecretRef

_ENVIRONMENT: Final = "chaos-override"


class Approval(Struct, frozen=True, kw_only=True):
    """Who requested an override, who approved it, and where the platform recorded that."""

    author: str
    approver: str
    record: str


def look_up_approval(platform: str) -> Approval:
    """Return the approval of this pipeline run. Raises CannotRun unless someone other than the requester approved it."""
    if platform == "github":
        return _github_approval()
    if platform == "azure":
        return _azure_approval()
    raise UsageError(
        "only GitHub and Azure record who approved an override for one pipeline run",
        hint="create the override with `meshkit-chaos gate override`, and merge it",
    )


def _github_approval() -> Approval:
    """Return the approval of the deployment environment. The person who reran the workflow cannot be the approver either."""
    api, repository, run, author = _variables("GITHUB_API_URL", "GITHUB_REPOSITORY", "GITHUB_RUN_ID", "GITHUB_ACTOR")
    approvals = _get(f"{api}/repos/{repository}/actions/runs/{run}/approvals", variable="GITHUB_TOKEN")
    authors = (author, os.environ.get("GITHUB_TRIGGERING_ACTOR") or author)
    approver = github_approver(approvals, environment=_ENVIRONMENT, authors=authors)
    return Approval(author=author, approver=approver, record=f"{_ENVIRONMENT}, {ci_run_url(os.environ)}")


def _azure_approval() -> Approval:
    """Return the approval that the job's stage waited for."""
    server, project, build, stage = _variables(
        "SYSTEM_COLLECTIONURI", "SYSTEM_TEAMPROJECTID", "BUILD_BUILDID", "SYSTEM_STAGENAME"
    )
    authors = _variables("BUILD_REQUESTEDFOREMAIL", "BUILD_REQUESTEDFORID", "BUILD_QUEUEDBYID")
    api, variable = f"{server.rstrip('/')}/{project}/_apis", "SYSTEM_ACCESSTOKEN"
    approval = find_approval_id(_get(f"{api}/build/builds/{build}/timeline?api-version=7.1", variable=variable), stage=stage)
    approvals = _get(f"{api}/pipelines/approvals?approvalIds={approval}&$expand=steps&api-version=7.1", variable=variable)
    record = f"{_ENVIRONMENT}, approval {approval} of build {build}"
    return Approval(author=authors[0], approver=azure_approver(approvals, authors=authors), record=record)


def _variables(*names: str) -> tuple[str, ...]:
    """Return the values of variables that the platform sets. Raises CannotRun if one is missing."""
    if missing := [name for name in names if not os.environ.get(name)]:
        raise CannotRun(f"the approver cannot be looked up without {missing[0]}", hint="start the pipeline by hand")
    return tuple(os.environ[name] for name in names)


def _get(url: str, *, variable: str) -> bytes:
    """Return the body of an API response, using the token in ``variable``. Raises CannotRun."""
    secrets = SourceSecrets(folder=Path())
    token = secrets.read(SecretRef(env=variable), purpose="the token for the approval")
    headers = {"Authorization": f"Bearer {token}", "Accept": "application/json"}
    client = open_http_client(ServerReach(), secrets=secrets, folder=Path(), clock=SystemClock(), headers=headers)
    response = client.request("GET", url)
    if not isinstance(response, Reply):
        hint = "the job's token must be able to read this pipeline run (on GitHub, `actions: read`)"
        raise CannotRun(f"the approver cannot be looked up: {response.why}", hint=hint)
    return response.body
