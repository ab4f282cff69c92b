"""Tests of the nightly summary of a project whose jobs did not all run."""

import time
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from tests.support.ci.gate_commands import BOTH, NIGHT, record
from tests.support.gate.gate_builders import HOUR


@pytest.fixture
def summary(team, capsys):
    def preview(*nights):
        """Run with each night's options, oldest night first, and return the messages about the last night."""
        team.push()
        for age, options in reversed(list(enumerate(reversed(nights)))):
            results = [f"chaos-results/{age}-{number}" for number in range(len(options))]
            for option, out in zip(options, results, strict=True):
                with pytest.MonkeyPatch.context() as patch:
                    patch.setattr(time, "time_ns", lambda now=time.time_ns, age=age: now() - age * 24 * HOUR)
                    assert run([*NIGHT.split(), *option.split(), f"--out={out}"]) == ("big.yaml" in option)
            assert not age or run(["history", "import", *results]) == 0
        capsys.readouterr()
        assert run(["notify", "preview", *results]) == 0
        return capsys.readouterr().out

    text = Path("simulated-mesh.yaml").read_text()
    Path("big.yaml").write_text(text.replace("name: simulated-mesh", "name: big").replace("1500ms", "5600ms"))
    assert run(["notify", "init"]) == 0
    return preview


def test_no_recovery_is_reported_while_the_failing_environment_is_missing(summary):
    """The second night has a result only from the environment that had passed."""
    printed = summary(["--env=big.yaml", "--env=simulated-mesh.yaml"], ["--env=simulated-mesh.yaml"])
    assert ("no result from environment big.yaml" in printed, "passed again" in printed) == (True, False)


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("settings", "passing", "failing", "place"),
    [(BOTH[0], "", "", "big.yaml"), (BOTH[1], "--subject=cluster=eu", "--subject=cluster=us", "us")],
)
def test_a_lost_job_is_no_previous_pass(team, summary, settings, passing, failing, place):
    """The summary also names the place that failed."""
    team.add_settings(settings)
    printed = summary([passing], [passing, f"--env=big.yaml {failing}"])
    assert (f"leader-killed in {place}:" in printed, "previous nightly run: pass" in printed) == (True, False)


def test_a_skipped_scenario_is_named(summary):
    """The other scenario of its file passed."""
    text = Path("chaos-scenarios.yaml").read_text()
    Path("chaos-scenarios.yaml").write_text(text + text.partition("\nscenarios:\n")[2].replace("leader-killed", "another"))
    assert "no result from scenario another" in summary(["leader-killed"])


def test_an_earlier_commit_does_not_make_up_for_a_lost_shard(team, summary):
    """Both commits ran in one night."""
    text = Path("chaos-scenarios.yaml").read_text()
    Path("chaos-scenarios.yaml").write_text(text + text.partition("\nscenarios:\n")[2].replace("leader-killed", "another"))
    team.push()
    assert record(f"{NIGHT} --shard=1/2") == record(f"{NIGHT} --shard=2/2") == 0
    Path("code").write_text("changed")
    assert "no result from shard 1/2" in summary(["--shard=2/2"])
