"""Tests for how the output of a failed external tool is quoted in errors."""

import asyncio
import os

import pytest

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands.tools import capture_output


@pytest.mark.parametrize(
    ("said", "quoted"),
    [
        ("service:b:1 No such image\n Container a Created\nNo such image\n", "No such image"),
        ("the token has expired\n\nlog in again\n", "the token has expired; log in again"),
    ],
)
def test_error_quotes_stderr_once_and_never_stdout(said: str, quoted: str, golden) -> None:
    """Compose repeats its error between progress lines, and a plugin's stdout may be a credential."""
    with pytest.raises(EnvironmentProblem) as raised:
        asyncio.run(capture_output(("sh", "-c", "echo token; cat >&2; exit 3"), what="it", env=os.environ, stdin=said.encode()))
    assert str(raised.value) == golden
