"""Query GitHub or Azure DevOps for the person who approved an override for this pipeline run."""

from __future__ import annotations

import os
from pathlib import Path

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.errors import CannotRun, UsageError
from meshkit_chaos.metric_collection.metrics_server_auth import SourceSecrets
from meshkit_chaos.notify.channels.timeout_and_tls_settings import ServerReach
from meshkit_chaos.notify.http_client import Reply, open_http_client
from meshkit_chaos.pipelines.deployment_approver_lookup import Approval
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.scenario.metrics_server_settings import SecretRef


def look_up_approval(platform: str) -> Approval:
    """Return the approval of this pipeline run. Raises CannotRun unless someone other than the requester approved it."""
    query = PLATFORMS[platform].query_approval if platform in PLATFORMS else None
    if query is None:
        raise UsageError(
            "this CI system does not record who approved an override for one pipeline run",
            hint="create the override with `meshkit-chaos gate override`, and merge it",
        )
    return query(os.environ, _get)


def _get(url: str, variable: str) -> bytes:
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
