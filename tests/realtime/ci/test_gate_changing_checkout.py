"""Tests for the gate when the checkout changes during a labelled run, or members read it in place."""

import json
from pathlib import Path

import pytest

from tests.support.ci.gate_commands import record

nightly = pytest.mark.nightly
RUN = "run --allow-commands --subject=commit="


def write_project(*, change="true", scenarios=("first", "second"), at_start=False):
    """The member runs the shell command ``change`` in the checkout when it restarts, as a developer might at that time."""
    when = "true" if at_start else "test -e started"
    files = {
        "app/main.sh": f"{when} && (cd {Path.cwd()} && {change}); touch started; exec sleep 600\n",
        "conf/a.ini": "timeout = 5\n",
        "dist/library": "built",
        "tools/other.sh": "true\n",
        ".gitignore": "dist/\n",
    }
    for name, text in files.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)
    environment = {
        "version": 1,
        "name": "lab",
        "kind": "process",
        "members": ["a"],
        "binaries": {"app": {"path": "app", "native": "any"}, "dist": {"path": "dist", "native": "any"}},
        "env": {"CONF": "${environment.dir}/conf", "DIST": "${binary.dist}"},
        "command": ["sh", "${binary.app}/main.sh"],
        "ready": {"command": ["test", "-e", "${member.dir}/started"]},
    }
    scenario = {
        "title": "A member is killed",
        "steady_state": {"for": "3s", "indicators": ["up"]},
        "steps": [{"fault": "kill", "target": {"names": ["a"]}, "hold": "1s"}, {"wait": "4s"}],
        "objectives": [{"recover": "up", "within": "3s", "disturbance": "optional"}],
    }
    file = {"version": 1, "environment": "lab.yaml", "indicators": {"up": {"probe": {"command": ["true"], "every": "1s"}}}}
    Path("lab.yaml").write_text(json.dumps(environment))
    Path("chaos-scenarios.yaml").write_text(json.dumps(file | {"scenarios": [{"id": one, **scenario} for one in scenarios]}))


@pytest.mark.sample(1)
@pytest.mark.parametrize("change", ["echo more >app/README.md", "touch app/main.sh app/a.log"])
def test_other_changes_do_not_stop_the_run(team, gate, change):
    """Members do not get these files, or their content is the same."""
    write_project(change=change)
    team.add_settings("built_from_commit: [dist]")
    commit = team.push()
    assert (record(RUN + commit), gate(commit)["open"]) == (0, True)


@pytest.mark.parametrize("when", ["during", pytest.param("before", marks=nightly)])
def test_a_pass_does_not_count_if_a_file_outside_the_binaries_was_edited(team, gate, when):
    """Members read such a file from the checkout, at any time."""
    write_project(change="echo timeout = 1 >conf/a.ini" if when == "during" else "true", scenarios=["only"])
    commit = team.push()
    if when == "before":
        Path("conf/a.ini").write_text("timeout = 1\n")
    assert record(RUN + commit) == 0
    team.git("checkout", "--quiet", ".")
    decision = gate(commit)
    assert (decision["open"], "uncommitted changes in 'conf/a.ini'" in str(decision)) == (False, True)


@pytest.mark.parametrize("change", ["echo true >>app/main.sh", pytest.param("rm app/main.sh", marks=nightly)])
def test_a_pass_does_not_count_after_a_change_during_the_deployment(team, gate, change):
    """The members may have got the files from before or after the change."""
    write_project(change=change, scenarios=["only"], at_start=True)
    commit = team.push()
    record(RUN + commit)
    team.git("checkout", "--quiet", ".")
    assert "uncommitted changes in 'app/main.sh'" in gate(commit)["items"][0]["sentence"]
