"""Tests that the commit, branch, trigger and run URL are detected from each platform's documented variables."""

import pytest

from meshkit_chaos.base.ci_run_url import ci_run_url
from meshkit_chaos.ci.jobs.context import detect_job

SHA = "4f" * 20
GITHUB = f"GITHUB_ACTIONS=true GITHUB_SHA={SHA} GITHUB_SERVER_URL=https://ci.test GITHUB_REPOSITORY=a/b GITHUB_RUN_ID=7"
AZURE = f"TF_BUILD=True BUILD_SOURCEVERSION={SHA} SYSTEM_COLLECTIONURI=https://ci.test/ SYSTEM_TEAMPROJECTID=p BUILD_BUILDID=7"
GITLAB = f"GITLAB_CI=true CI_COMMIT_SHA={SHA} CI_PIPELINE_URL=https://ci.test/pipelines/7"
JENKINS = f"JENKINS_URL=https://ci.test GIT_COMMIT={SHA} BUILD_URL=https://ci.test/job/7"


def parse(text):
    return dict(word.split("=", 1) for word in text.split())


@pytest.mark.parametrize(
    ("platform", "event", "expected"),
    [
        (GITHUB, "GITHUB_EVENT_NAME=schedule GITHUB_REF=refs/heads/main", ("main", "", "nightly")),
        (GITHUB, "GITHUB_EVENT_NAME=workflow_dispatch GITHUB_REF=refs/heads/main", ("main", "", "nightly")),
        (GITHUB, "GITHUB_EVENT_NAME=workflow_dispatch GITHUB_REF=refs/tags/main", ("", "main", "manual")),
        (GITHUB, "GITHUB_EVENT_NAME=push GITHUB_REF=refs/heads/main", ("main", "", "push")),
        (GITHUB, "GITHUB_EVENT_NAME=pull_request GITHUB_REF=refs/pull/3/merge", ("refs/pull/3/merge", "", "pull-request")),
        (AZURE, "BUILD_REASON=Schedule BUILD_SOURCEBRANCH=refs/heads/main", ("main", "", "nightly")),
        (AZURE, "BUILD_REASON=Manual BUILD_SOURCEBRANCH=refs/heads/fix/main", ("fix/main", "", "manual")),
        (AZURE, "BUILD_REASON=IndividualCI BUILD_SOURCEBRANCH=refs/tags/v1", ("", "v1", "push")),
        (GITLAB, "CI_PIPELINE_SOURCE=schedule CI_COMMIT_BRANCH=main", ("main", "", "nightly")),
        (GITLAB, "CI_PIPELINE_SOURCE=web CI_COMMIT_TAG=v1 CI_COMMIT_REF_NAME=v1", ("", "v1", "manual")),
        (
            GITLAB,
            "CI_PIPELINE_SOURCE=merge_request_event CI_MERGE_REQUEST_IID=3 CI_COMMIT_REF_NAME=main",
            ("refs/merge-requests/3/head", "", "pull-request"),
        ),
        (JENKINS, "GIT_BRANCH=origin/main", ("main", "", "nightly")),
        (JENKINS, "BRANCH_NAME=v1 TAG_NAME=v1", ("", "v1", "manual")),
        (JENKINS, "BRANCH_NAME=PR-3 CHANGE_ID=3", ("PR-3", "", "pull-request")),
    ],
)
def test_context_is_detected(platform, event, expected):
    """A tag or a fork's branch that is called main is not the trusted branch."""
    variables = parse(f"{platform} {event}")
    job = detect_job(variables, "main")
    assert (job.commit, job.branch, job.tag, job.trigger) == (SHA, *expected)
    assert ci_run_url(variables).startswith("https://ci.test/")
