"""Tests for the sample YAML files: those in good/ load, and those in bad/ give exactly their golden output."""

from pathlib import Path

import msgspec
import pytest

from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.loading import load_environment, load_scenarios
from meshkit_chaos.scenario.yaml.problem_formatting import render_problems
from meshkit_chaos.scenario.yaml.rules import RULES
from meshkit_chaos.slo.json_codec import decode, encode
from tests.support.golden_files import check_golden
from tests.support.scenario.sample_files import DEMO, SAMPLES, load, load_lab_environment

GOOD = sorted((SAMPLES / "good").glob("*.yaml"))
BAD = sorted((SAMPLES / "bad").glob("*.yaml"))


def environment_of(file: Path) -> EnvironmentDescription | None:
    beside = file.with_name(file.name.replace("-scenarios", "-environment"))
    return load_environment(beside.read_bytes(), path=beside.name).value if beside != file and beside.exists() else None


@pytest.mark.parametrize("file", GOOD, ids=lambda file: file.stem)
def test_good_file_loads_without_problems(file: Path) -> None:
    """A good file loads to a value without any error or warning."""
    loaded = load(file, environment_of(file))
    assert render_problems(loaded.problems, {file.name: file.read_bytes()}) == ""
    assert loaded.value is not None


@pytest.mark.parametrize("file", [file for file in GOOD if not file.stem.endswith("-tests")], ids=lambda file: file.stem)
def test_loaded_file_round_trips_through_the_journal(file: Path) -> None:
    """A loaded value can be written to a journal and read back unchanged."""
    value = load(file, environment_of(file)).value
    assert decode(encode(value), type(value)) == value
    assert encode(decode(encode(value), type(value))) == encode(value)


@pytest.mark.parametrize("file", BAD, ids=lambda file: file.stem)
def test_bad_file_gives_its_golden_problems(file: Path) -> None:
    """A bad file gives the problems in its golden file, with line, column, caret and hint."""
    loaded = load(file, load_lab_environment())
    check_golden(file.with_suffix(".txt"), render_problems(loaded.problems, {file.name: file.read_bytes()}))
    warned = "warning" in file.name
    assert (loaded.value is not None) == warned
    rule = file.name.split("-")[0].upper()
    assert rule == "MANY" or rule in {problem.rule for problem in loaded.problems}


def test_every_rule_is_triggered_by_a_sample_file() -> None:
    """Each rule has a bad file here or among the gate's, and no file triggers a rule that is not in the table."""
    reported = {problem.rule for file in BAD for problem in load(file, load_lab_environment()).problems}
    assert reported == {rule for rule in RULES if not rule.startswith(("MC3", "MC4"))} - {"MC143"}  # see tests/plugins


def test_the_demo_loads_in_its_environment() -> None:
    """The demo's four scenarios load in the lab without a warning."""
    data = (DEMO / "chaos-scenarios.yaml").read_bytes()
    loaded = load_scenarios(data, path="chaos-scenarios.yaml", environment=load_lab_environment())
    assert loaded.problems == ()
    assert loaded.value is not None
    ids = [scenario.id for scenario in loaded.value.scenarios]
    assert ids == ["leader-killed", "leader-paused", "majority-killed", "leader-back-in-half-a-second"]
    assert loaded.value.environment == "etcd-lab.yaml"


def test_loading_is_repeatable() -> None:
    """The same bytes give the same value."""
    data = (DEMO / "chaos-scenarios.yaml").read_bytes()
    first, second = (load_scenarios(data, path="x", environment=load_lab_environment()).value for _ in range(2))
    assert msgspec.json.encode(first and first.digest) == msgspec.json.encode(second and second.digest)
    assert first == second
