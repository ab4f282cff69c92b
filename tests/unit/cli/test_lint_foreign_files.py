"""Tests for ``lint *.yaml`` when the glob also matches the files of other tools."""

import pytest

from tests.support.paths import ROOT
from tests.support.run.in_process_cli import command

ETCD = ROOT / "examples/etcd"


@pytest.mark.parametrize("foreign", ["compose.yaml", "kubernetes/k8s/etcd.yaml"])
def test_foreign_files_are_skipped_but_not_a_pass_alone(foreign: str) -> None:
    """Files of other tools are skipped, but a lint that checked nothing fails."""
    beside = command("lint", str(ETCD / foreign), str(ETCD / "etcd-compose.yaml"))
    assert (beside.code, "skipped" in beside.err) == (0, True)
    assert command("lint", str(ETCD / foreign)).code == 4
