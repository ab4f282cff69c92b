"""Tests that the expiry warning agrees with the gate about which overrides are in force."""

import re
from pathlib import Path

import pytest

from tests.support.gate.gate_commands import APPROVAL_OPTIONS, imported_run
from tests.support.gate.git_repository import commit_and_push, git, start_repository
from tests.support.gate.sample_project import ROUTES
from tests.support.run.in_process_cli import command


@pytest.mark.parametrize("revoked", [True, False])
def test_a_reverted_revocation_gets_no_expiry_warning(tmp_path, monkeypatch, revoked):
    """Reverting the commit does not restore the override."""
    build = start_repository(tmp_path, monkeypatch)
    Path("chaos-notify.yaml").write_text(ROUTES % "mesh" + "rules: {expiring_within: 30d}\n")
    out = imported_run()
    written = command("gate", "override", "a", "slow", "--within", "9s", "--subject", f"commit={build}", *APPROVAL_OPTIONS)
    assert written.code == 0, written
    commit_and_push()
    if revoked:
        override = re.search(r'id: "([^"]+)"', Path("chaos-overrides.yaml").read_text())[1]
        assert command("gate", "revoke", override, "--reason", "no", "--by", "cy").code == 0
        commit_and_push()
        git("revert", "--no-edit", "HEAD")
    assert ("override-expiring" in command("notify", "preview", out).out) != revoked
