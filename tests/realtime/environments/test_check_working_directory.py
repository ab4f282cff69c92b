"""The directory in which a check's command runs."""

import asyncio

import pytest

from meshkit_chaos.environments.members.checks import run_redacted_check
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.slo import CommandCheck, Duration


@pytest.mark.parametrize("argv", [("./up.sh",), ("sh", "up.sh", "x" * 300), ("sh", "-c", "./up.sh now"), ("chaos/up.sh",)])
def test_a_script_is_found_from_either_directory(tmp_path, monkeypatch, argv):
    """A relative path starts at the working directory or at the environment file."""
    monkeypatch.chdir(tmp_path)
    script = tmp_path / "chaos/up.sh"
    script.parent.mkdir()
    script.write_text("#!/bin/sh\n")
    script.chmod(0o755)
    values = {"environment.dir": str(script.parent)}
    check = run_redacted_check(
        CommandCheck(argv=argv),
        values=values,
        secrets=Secrets({}, folder=tmp_path),
        may_run={argv},
        client=None,
        timeout=Duration.parse("1m"),
    )
    assert asyncio.run(check).ok
