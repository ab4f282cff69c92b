"""Tests sharding: every scenario is in exactly one shard, no shard is empty, and a shard is never taken for the whole."""

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.cli.app import run
from meshkit_chaos.run.request import Shard
from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.verdict.invocation_log import InvocationStarted, read_invocation_log
from tests.support.paths import ROOT

ROOT = ROOT / "src/meshkit_chaos"
LOADED = load_scenarios((ROOT / "demo/chaos-scenarios.yaml").read_bytes(), path="x").value
assert LOADED is not None
FOUR = LOADED.scenarios


@given(st.integers(1, 40), st.data())
def test_the_shards_of_a_selection_are_a_partition(count: int, data: st.DataObject) -> None:
    """Each scenario is in exactly one shard, in file order, and shard sizes differ by at most one."""
    shards = data.draw(st.integers(1, count))
    scenarios = tuple(FOUR[number % 4] for number in range(count))
    numbered = tuple(range(count))
    parts = [numbered[shard - 1 :: shards] for shard in range(1, shards + 1)]
    assert [len(Shard(shard, shards).part(scenarios)) for shard in range(1, shards + 1)] == [len(part) for part in parts]
    assert sorted(number for part in parts for number in part) == list(numbered)
    assert max(map(len, parts)) - min(map(len, parts)) <= 1
    assert all(parts)


def test_a_shard_takes_every_nth() -> None:
    """Shards are assigned in file order, so the same selection is always split the same way."""
    assert [scenario.id for scenario in Shard.parse("2/2").part(FOUR)] == ["leader-paused", "leader-back-in-half-a-second"]


@pytest.mark.parametrize("text", ["0/2", "3/2", "1", "1/0", "a/b", "1/2/3", "-1/2", "01/2", "1/99999"])
def test_invalid_shard_is_rejected(text: str) -> None:
    """A shard must be ``I/N`` in plain digits, with I from 1 to N."""
    with pytest.raises(UsageError, match="is invalid; expected I/N"):
        Shard.parse(text)


def test_more_shards_than_scenarios_are_rejected_by_every_shard(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Every shard exits with code 4 and names the maximum, so an empty shard neither fails by chance nor counts as evidence."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    options = ["--file", str(ROOT / "demo/chaos-scenarios.yaml"), "--env", str(ROOT / "starter/simulated-mesh.yaml")]
    for shard in ("1/3", "3/3"):
        out = tmp_path / shard.replace("/", "-")
        assert run(["run", *options, "--tag", "smoke", "--shard", shard, "--out", str(out)]) == 4
        assert "at most 2 shards" in capsys.readouterr().err
        assert not out.exists()


def test_too_many_shards_message_uses_the_singular(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], golden
) -> None:
    """The maximum number of shards is worded correctly for a single scenario."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    options = ["--file", str(ROOT / "demo/chaos-scenarios.yaml"), "--env", str(ROOT / "starter/simulated-mesh.yaml")]
    assert run(["run", "leader-killed", *options, "--shard", "1/2", "--out", str(tmp_path / "out")]) == 4
    assert capsys.readouterr().err == golden


def test_invocation_log_records_the_shard(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The log records the shard, so that no reader takes it for the whole selection."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    options = ["--file", str(ROOT / "demo/chaos-scenarios.yaml"), "--env", str(ROOT / "starter/simulated-mesh.yaml")]
    assert run(["run", *options, "--tag", "smoke", "--shard", "2/2", "--seed", "1", "--out", str(tmp_path / "out")]) == 0
    started = read_invocation_log(tmp_path / "out")[0]
    assert isinstance(started, InvocationStarted)
    assert started.selection == ("tag:smoke", "shard:2/2")
    assert [scenario.id for scenario in started.scenarios] == ["leader-paused"]
