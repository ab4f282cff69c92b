"""Tests that facts about a run's binaries are stored in the history and compared with later builds."""

import json
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.cli.app import run
from meshkit_chaos.environments.binaries.build_report import BuildReport, BuiltBinary
from meshkit_chaos.slo.json_codec import encode, to_plain_data
from meshkit_chaos.verdict.journal.executables import BinaryFacts
from tests.support.history.history_builder import (
    JOURNAL,
    Evidence,
    all_results,
    evidence_of,
    open_test_history,
    write_results_dir,
)

MESH_BINARY = BinaryFacts(
    path="out/mesh", digest="a" * 64, size=1000, format="elf", binary_class="native", toolchain="rust", name="mesh",
    platforms=("linux-x64",), linked=("libc.so.6",),
)  # fmt: skip


def deployed_with(facts: BinaryFacts) -> Evidence:
    """Return the evidence of a run whose members were all deployed from one binary with these facts."""
    evidence = evidence_of()
    lines = [json.loads(line) for line in evidence[JOURNAL].splitlines()]
    done = [line["event"] for line in lines if line["event"]["kind"] == "deploy.done"]
    assert done
    for member in done[0]["members"]:
        member["executable"] = to_plain_data(facts)
    return {**evidence, JOURNAL: b"".join(json.dumps(line, separators=(",", ":")).encode() + b"\n" for line in lines)}


@pytest.fixture
def kept(tmp_path: Path) -> Path:
    with open_test_history(tmp_path / "history") as history:
        history.add(write_results_dir(deployed_with(MESH_BINARY), tmp_path / "out"))
    return tmp_path / "history"


def write_build_report(folder: Path, facts: BinaryFacts) -> Path:
    report = BuildReport(
        environment="mesh", environment_digest="d", platform="linux-x64", tool="0", ok=True,
        binaries=(BuiltBinary(name="mesh", ok=True, problems=(), facts=facts),),
    )  # fmt: skip
    file = folder / "native-build.json"
    file.write_bytes(encode(report))
    return file


def test_binary_facts_are_stored_once_per_run(kept: Path) -> None:
    """Size, class, libraries and digest are read back as recorded, once, however many members ran the binary."""
    with open_test_history(kept) as history:
        assert [one.executables for past in all_results(history) for one in past.runs] == [(MESH_BINARY,)]


def test_a_build_is_compared_with_the_last_release(
    kept: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    """``native compare`` reports growth and new libraries against a build in the history, and fails above ``--max-growth``."""
    now = write_build_report(
        tmp_path, structs.replace(MESH_BINARY, digest="b" * 64, size=1500, linked=("libc.so.6", "libssl.so.3"))
    )
    command = ["native", "compare", "version=1", str(now), "--history", str(kept)]
    assert run(command) == 0
    output = capsys.readouterr().out
    assert "+50.0%" in output
    assert output == golden
    assert run([*command, "--max-growth", "10%"]) == 1


def test_comparing_with_an_unknown_build_is_an_error(
    kept: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    """A build that the history does not contain is an error, and is never reported as "nothing got worse"."""
    assert (
        run(["native", "compare", "version=0.9", str(write_build_report(tmp_path, MESH_BINARY)), "--history", str(kept)]) == 4
    )
    assert capsys.readouterr().err == golden
