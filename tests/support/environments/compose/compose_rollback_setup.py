"""Builders, fixtures and sample values for ``test_compose_rollback.py`` and the tests that build on it."""

from tests.support.environments.compose.small_compose_project import (
    shell_service,
)

RECOVERS = "{recover: answers, within: 20s, settle: 1s}"
IDLE = shell_service("true")
CRASHES_ON_REQUEST = "until rm /crash 2>/dev/null; do sleep 0.2; done; exit 7"
