"""Tests for ``lint *.yaml`` when the glob also matches the files of other tools."""

from __future__ import annotations

from pathlib import Path

import pytest
from command_lines import command

ETCD = Path(__file__).parents[2] / "examples" / "etcd"


@pytest.mark.parametrize("foreign", ["compose.yaml", "kubernetes/k8s/etcd.yaml"])
def test_they_are_skipped_unless_nothing_else_is_given(foreign: str) -> None:
    """Files of other tools are skipped, but a lint that checked nothing fails."""
    beside = command("lint", str(ETCD / foreign), str(ETCD / "etcd-compose.yaml"))
    assert (beside.code, "skipped" in beside.err) == (0, True)
    assert command("lint", str(ETCD / foreign)).code == 4
