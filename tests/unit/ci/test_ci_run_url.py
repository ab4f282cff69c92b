"""Tests of the link to the CI run."""

import pytest

from meshkit_chaos.base.ci_run_url import ci_run_url


@pytest.mark.parametrize(
    ("variables", "url"),
    [
        (
            {"SYSTEM_COLLECTIONURI": "https://a.invalid/o/", "SYSTEM_TEAMPROJECTID": "p", "BUILD_BUILDID": "3"},
            "https://a.invalid/o/p/_build/results?buildId=3",
        ),
        ({"CI_JOB_URL": "https://l.invalid/j/3"}, "https://l.invalid/j/3"),
        ({"BUILD_URL": "https://j.invalid/job/x/3/"}, "https://j.invalid/job/x/3/"),
        ({"GITHUB_REPOSITORY": "team/alpha"}, ""),
    ],
)
def test_other_ci_systems_are_recognised(variables, url):
    """The run URL is derived from the variables of Azure Pipelines, GitLab or Jenkins. An incomplete set gives no URL."""
    assert ci_run_url(variables) == url
