"""Tests that every example passes lint and its scenario tests, and that its README lists each scenario."""

import json
import re
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.results import read_results
from tests.support.paths import ROOT

ROOT = ROOT / "examples"
EXAMPLES = sorted({path.parent for path in ROOT.glob("*/chaos-scenarios*.yaml")})


def is_run_by_readme(file: Path) -> bool:
    """Return whether the README runs this test file and shows success, in which case ``tests/docs`` already covers it."""
    typed = rf"^\$ meshkit-chaos test (?:\S+ )*{re.escape(file.name)} (?:\S+ )*--strict\n"
    shown = typed + r"(?:\d+ tests, all as expected; (\d+) of \1 objectives shown to be able to fail\n)+[$`]"
    return re.search(shown, file.with_name("README.md").read_text(encoding="utf-8"), re.MULTILINE) is not None


TEST_FILES = sorted(ROOT.glob("*/*.test.yaml"))
TEST_FILES_NOT_IN_README = [file for file in TEST_FILES if not is_run_by_readme(file)]
EXAMPLES_WITH_TESTS = sorted({path.parent for path in TEST_FILES})


@pytest.mark.parametrize("folder", EXAMPLES, ids=lambda folder: folder.name)
def test_example_files_lint_clean(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """None of an example's YAML files has a lint error or warning."""
    assert run(["lint", *(str(file) for file in sorted(folder.glob("*.yaml")) if file.name != "compose.yaml")]) == 0
    assert "0 errors, 0 warnings" in "".join(capsys.readouterr())


@pytest.mark.parametrize("file", TEST_FILES_NOT_IN_README, ids=lambda file: f"{file.parent.name}/{file.name}")
def test_example_scenario_tests_pass(file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """All scenario tests pass, and every key objective fails in at least one of them."""
    code = run(["test", str(file), "--strict"])
    assert code == 0, capsys.readouterr().out


@pytest.mark.parametrize("folder", EXAMPLES_WITH_TESTS, ids=lambda folder: folder.name)
def test_the_readme_has_a_verdict_for_each_scenario(folder: Path) -> None:
    """The README's tables list exactly the scenarios in the example's files."""
    files = [file for file in folder.glob("chaos-scenarios*.yaml") if not file.name.endswith(".test.yaml")]
    written = [name for file in files for name in re.findall(r"^  - id: (\S+)$", file.read_text("utf-8"), re.MULTILINE)]
    documented = re.findall(r"^\| `([a-z0-9-]+)` \| (?:pass|fail) \| ", (folder / "README.md").read_text("utf-8"), re.MULTILINE)
    assert sorted(documented) == sorted(written)


def test_etcd_pack_runs_cleanly_in_simulation(tmp_path: Path) -> None:
    """Every scenario runs to completion, each fault takes effect and is reverted once, and the environment ends clean."""
    pack, out = ROOT.parent / "src/meshkit_chaos/packs/etcd", tmp_path / "out"
    file, environment = pack / "chaos-scenarios-network.yaml", ROOT / "etcd" / "simulated.yaml"
    assert run(["run", "--file", str(file), "--env", str(environment), "--out", str(out), "--seed", "7"]) in {0, 1, 2}
    results = read_results(out)
    assert len(results.verdict.runs) == len(json.loads((out / "verdict.json").read_bytes())["scenarios"]) == 13
    for verdict, record in zip(results.verdict.runs, results.records, strict=True):
        assert record is not None
        assert (verdict.outcome, verdict.environment) == ("completed", "clean"), verdict.scenario
        effects = [event for _, event in record.of(ev.EffectObserved)]
        assert effects
        assert all(effect.bit for effect in effects), verdict.scenario
        assert len(list(record.of(ev.RevertDone))) == len(list(record.of(ev.FaultIntended)))
