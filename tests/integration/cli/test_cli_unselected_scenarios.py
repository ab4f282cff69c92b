"""Tests that a scenario which does not fit the environment blocks only the commands that select it."""

from pathlib import Path

import pytest

from tests.support.run.in_process_cli import command

OTHER = """
  - id: other
    title: Does not fit
    steps: [{fault: kill, target: %s, hold: 6s}]
    objectives: [{converge: %s, within: 5s}]
"""
ADMIN = '\nindicators:\n  admin: {probe: {tcp: {address: "${member.host}:${member.port.admin}"}}}\n'


@pytest.mark.parametrize(
    ("target", "indicator"),
    [("{dependency: store}", "writes"), ("{role: witness}", "writes"), ("{names: [gone]}", "writes"), ("{count: 1}", "admin")],
)
def test_only_selected_scenarios_must_fit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, target: str, indicator: str) -> None:
    """A missing dependency, role, member or port is still reported by lint, and when the scenario is selected."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    command("init", "--simulated")
    file = Path("chaos-scenarios.yaml")
    text = file.read_text() + OTHER % (target, indicator)
    file.write_text(text.replace("\nindicators:\n", ADMIN) if indicator == "admin" else text)
    for words in ("run --tag smoke", "plan leader-*", "list scenarios leader-killed"):
        assert command(*words.split()).code == 0, words
    for words in ("lint", "run", "run other", "plan oth*"):
        assert command(*words.split()).code == 4, words


@pytest.mark.parametrize("words", ["run", "plan", "list scenarios"])
def test_an_unknown_tag_beside_a_known_one_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, words: str) -> None:
    """The known tag selects scenarios, so nothing else would reveal the misspelling."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    command("init", "--simulated")
    ended = command(*words.split(), "--tag=SMOKE", "--tag=nigthly")
    assert (ended.code, ended.err.count("has the tag"), "'nigthly'" in ended.err) == (0, 1, True)
