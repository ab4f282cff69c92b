"""Builders, fixtures and sample values for ``test_lab_persistent_environment.py`` and the tests that build on it."""

from typing import Any

from tests.support.lab.lab_runs import Sandbox, as_json

ID = "standing-lab"


def read_env_status(corner: Sandbox) -> tuple[int, dict[str, Any]]:
    code, stdout, _ = corner.command("env", "status", ID, "--format", "json")
    answer = as_json(stdout)
    assert isinstance(answer, list)
    return code, answer[0]
