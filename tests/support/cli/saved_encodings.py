"""A starter project, and the encodings in which editors save its files."""

import pytest

from tests.support.run.in_process_cli import command

ENCODINGS = ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"]
NEW_COMMAND = (
    "new",
    "first",
    "--fault",
    "kill",
    "--target",
    "role=leader",
    "--slo",
    "sum(etcd_server_is_leader) == 1 within 5s",
)


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert command("init", "--simulated", ".").code == 0
