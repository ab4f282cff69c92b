"""Tests of builds with two scenario files and two environments, which the default branch has since moved or renamed."""

from pathlib import Path

import pytest

from tests.support.gate.gate_commands import blocking_codes, follow_advice, imported_run
from tests.support.gate.git_repository import commit_and_push, git, start_repository
from tests.support.gate.sample_project import FAST, MESH, SLOW, write_scenarios

MOVES = {
    "directory": [("chaos", "tests")],
    "environment": [("chaos/tls-env.yaml", "chaos/secure-env.yaml")],
    "both files": [("chaos/tls-env.yaml", "chaos/secure-env.yaml"), ("chaos/tls.yaml", "chaos/secure.yaml")],
}


def write_file(name, *ids):
    file = Path(f"chaos/{name}.yaml")
    write_scenarios(*ids, file=str(file))
    file.write_text(file.read_text().replace("../mesh.yaml", f"{name}-env.yaml"))


def start_two_environments(folder, monkeypatch, *, first, tls_takes, tls_id):
    """Commit two scenario files with an environment each, run only the first, and return the build."""
    start_repository(folder, monkeypatch)
    git("rm", "-q", "chaos-scenarios.yaml", "mesh.yaml")
    for name, scenario, takes in ((first, "a", FAST), ("tls", tls_id, tls_takes)):
        write_file(name, scenario)
        Path(f"chaos/{name}-env.yaml").write_text((MESH % takes).replace("200ms", f"{len(name)}00ms"))
    build = commit_and_push()
    imported_run("--file", f"chaos/{first}.yaml")
    return build


def move(how):
    if how != "directory":
        file = Path("chaos/tls.yaml")
        file.write_text(file.read_text().replace("tls-env", "secure-env"))
    git("add", "-A")
    for old, new in MOVES[how]:
        git("mv", old, new)
    commit_and_push()


@pytest.mark.sample(1)
@pytest.mark.parametrize("how", MOVES)
@pytest.mark.parametrize(("first", "tls_id", "added"), [("plain", "a", ()), ("zone", "a", ()), ("plain", "b", ("c",))])
def test_the_advice_uses_the_scenarios_own_environment(tmp_path, monkeypatch, how, first, tls_id, added):
    """A scenario that the build has not run is tested with the build's version of its own environment, not the other one."""
    build = start_two_environments(tmp_path, monkeypatch, first=first, tls_takes=SLOW, tls_id=tls_id)
    write_file("tls", tls_id, *added)
    move(how)
    follow_advice(build)
    blocking = blocking_codes(build)
    assert (set(blocking.values()), all(name in blocking for name in added)) == ({"failed"}, True)


@pytest.mark.sample(2)
@pytest.mark.parametrize("how", MOVES)
def test_a_fully_tested_build_stays_open(tmp_path, monkeypatch, how):
    """Moving files on the default branch takes no evidence away."""
    build = start_two_environments(tmp_path, monkeypatch, first="plain", tls_takes=FAST, tls_id="a")
    imported_run("--file", "chaos/tls.yaml")
    move(how)
    assert blocking_codes(build) == {}
