"""What a build demands of itself is looked at in each required cluster."""

from __future__ import annotations

from pathlib import Path

import pytest
from command_lines import command, write_documents
from gate_repository import POLICY, TOO_STRICT, begun, committed


def test_a_later_cluster_does_not_cover_for_one_that_was_asked_less(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The build raised a limit in the documents of the cluster that ran first."""
    begun(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace("]}", "], clusters: [eu, us]}"), encoding="utf-8")
    write_documents(Path("eu"), TOO_STRICT)
    write_documents(Path("us"))
    committed("two clusters")
    for cluster in ("eu", "us"):
        file, out = write_documents(Path(cluster)), Path("results") / cluster
        command("run", "--file", file, "--out", out, "--subject", "commit=c1", "--subject", f"cluster={cluster}")
        command("history", "import", out)
    ended = command("gate", "check", "--subject", "commit=c1", "--policy-ref", "main")
    assert ended.code == 2, ended.out
    assert "cluster eu: converge-one-leader, within: 500 ms →" in ended.out
