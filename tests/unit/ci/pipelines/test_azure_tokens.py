"""Tests which jobs of the generated Azure pipelines get a token."""

import json
import re

import pytest

from meshkit_chaos.ci.pipelines.platforms.parser import read_definition
from tests.support.ci.pipelines.shipped_pipelines import CLUSTER_SETTINGS, FULL_SETTINGS, render_pipelines, with_changes


@pytest.mark.parametrize("settings", [CLUSTER_SETTINGS, with_changes(FULL_SETTINGS, bisect="1h", compare="lab.yaml")])
def test_jobs_that_run_user_code_get_no_token(settings) -> None:
    """No job has both the user's commands and a secret of the history or a channel."""
    files = render_pipelines("azure", settings).items()
    jobs = [json.dumps(job.node.data) for path, text in files for job in read_definition(text.encode(), path=path).jobs]
    running = [job for job in jobs if re.search("chaos-prepare|chaos-run-steps|--allow-commands", job)]
    assert len(running) > 5
    assert [job for job in running if re.search("AccessToken|CHAOS_GIT_TOKEN|PGPASSWORD|AWS_|SLACK_TOKEN", job)] == []
