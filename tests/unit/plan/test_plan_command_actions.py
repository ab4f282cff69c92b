"""Tests that the planner's list of command actions matches the keys of the environment file's schema."""

from meshkit_chaos.scenario.environment_kinds.attached.kind import COMMAND_LEVERS
from meshkit_chaos.scenario.environment_kinds.attached.schema import LeversText


def test_command_actions_match_the_schema_keys() -> None:
    """The planner does not import the schema, which is slow to build, so its own list of the keys must match."""
    assert set(LeversText.model_fields) == COMMAND_LEVERS
