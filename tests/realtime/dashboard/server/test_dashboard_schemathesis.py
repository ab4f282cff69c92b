"""Tests the API against its OpenAPI document, with requests that schemathesis generates."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.dashboard.dashboard_server import serve_history
from tests.support.history.history_builder import TWO_SCENARIOS, evidence_of, make_variant, open_test_history, write_results_dir
from tests.support.thoroughness import examples

PROGRAM = Path(sys.executable).with_name("schemathesis")
pytestmark = [
    pytest.mark.timeout(300),
    pytest.mark.skipif(not PROGRAM.is_file(), reason="the group 'ci': schemathesis asks the API"),
]


def test_generated_requests_do_not_break_the_api(tmp_path: Path) -> None:
    """There is no 5xx status, every response matches the OpenAPI document, and invalid requests are rejected."""
    with open_test_history(tmp_path / "history") as held:
        for number in range(3):
            held.add(write_results_dir(make_variant(evidence_of(TWO_SCENARIOS), number * 90_000), tmp_path / f"out{number}"))
        with serve_history(held) as client:
            (tmp_path / "openapi.json").write_bytes(client.get("/api/openapi.json").body)
            described = json.loads((tmp_path / "openapi.json").read_bytes())
            done = subprocess.run(
                [
                    *(str(PROGRAM), "run", str(tmp_path / "openapi.json")),
                    *("--url", f"http://127.0.0.1:{client.port}", "--max-examples", str(examples(30)), "--no-color"),
                    *("--checks", "not_a_server_error,status_code_conformance,content_type_conformance"),
                    *("--checks", "response_schema_conformance,negative_data_rejection"),
                    "--generation-deterministic",
                ],
                cwd=tmp_path,
                env={**os.environ, "NO_PROXY": "127.0.0.1", "no_proxy": "127.0.0.1"},
                capture_output=True,
                text=True,
                check=False,
                timeout=280,
            )
    assert done.returncode == 0, done.stdout[-6000:] + done.stderr[-2000:]
    assert re.search(rf"Tested: +{len(described['paths'])}\b", done.stdout), done.stdout[-3000:]
