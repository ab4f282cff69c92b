"""The CI run that started this process and its URL, from the environment variables that CI systems set."""

from collections.abc import Mapping
from typing import Final
from urllib.parse import quote

_GITHUB: Final = "/actions/runs/"
_AZURE: Final = "/_build/results?buildId="


def ci_run_url(variables: Mapping[str, str]) -> str:
    """Return the URL of the current run on GitHub Actions, Azure Pipelines, GitLab CI or Jenkins, or else ""."""
    github = [variables.get(f"GITHUB_{name}") for name in ("SERVER_URL", "REPOSITORY", "RUN_ID")]
    if all(github):
        return f"{github[0]}/{github[1]}{_GITHUB}{github[2]}"
    server, project, build = (
        variables.get(name, "") for name in ("SYSTEM_COLLECTIONURI", "SYSTEM_TEAMPROJECTID", "BUILD_BUILDID")
    )
    if server and project and build:
        return f"{server.rstrip('/')}/{quote(project)}{_AZURE}{build}"
    return variables.get("CI_PIPELINE_URL") or variables.get("CI_JOB_URL") or variables.get("BUILD_URL", "")


def ci_attempt(variables: Mapping[str, str]) -> int:
    """Return the attempt of the current CI run, from 1, or 0 outside CI. Nearly all CI systems set the variable ``CI``."""
    if not ci_run_url(variables) and variables.get("CI", "").lower() in ("", "0", "false"):
        return 0
    attempt = variables.get("GITHUB_RUN_ATTEMPT") or variables.get("SYSTEM_STAGEATTEMPT", "")
    return int(attempt) if attempt.isdecimal() else 1


def artifacts_url(run_url: str) -> str:
    """Return the URL of a CI run's list of artifacts, which includes the report, or "" if it is unknown."""
    if _GITHUB in run_url:
        return f"{run_url}#artifacts"
    return f"{run_url}&view=artifacts" if _AZURE in run_url else ""
