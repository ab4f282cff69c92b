"""Tests that the commit, branch, trigger and run URL are detected from each platform's documented variables."""

import json
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.ci.jobs.context import detect_job

SHA = "4f" * 20
GITHUB = f"GITHUB_ACTIONS=true GITHUB_SHA={SHA} GITHUB_SERVER_URL=https://ci.test GITHUB_REPOSITORY=a/b GITHUB_RUN_ID=7"
GITLAB = f"GITLAB_CI=true CI_COMMIT_SHA={SHA} CI_PIPELINE_URL=https://ci.test/pipelines/7"
JENKINS = f"JENKINS_URL=https://ci.test GIT_COMMIT={SHA} BUILD_URL=https://ci.test/job/7"


def parse(text):
    return dict(word.split("=", 1) for word in text.split())


def test_trusted_branch_comes_from_the_option_or_the_platform():
    """Where the platform reports no default branch, none is guessed."""
    Path("event.json").write_text(json.dumps({"repository": {"default_branch": "trunk"}}))
    assert detect_job(parse(f"{GITHUB} GITHUB_EVENT_PATH=event.json")).trusted_branch == "trunk"
    assert detect_job(parse(f"{GITLAB} CI_DEFAULT_BRANCH=trunk")).trusted_branch == "trunk"
    assert detect_job(parse(f"{GITLAB} CI_DEFAULT_BRANCH=trunk"), "origin/stable").trusted_branch == "stable"
    with pytest.raises(UsageError):
        detect_job(parse(f"{JENKINS} GIT_BRANCH=main")).require_trusted_branch()
