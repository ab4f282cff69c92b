"""The scripts that measure the system are part of a scenario, so a build must pass with the protected branch's versions."""

import shlex
from pathlib import Path

import pytest

from tests.support.gate.sample_project import FAST, MESH

SCRIPT = "#!/bin/sh\nexec curl -f /leader\n"


def add_role(argv, script):
    """Give the environment a role that a command checks, and write its script. The simulator does not execute it."""
    Path("mesh.yaml").write_text((MESH % FAST).replace("roles:\n", f"roles:\n  up: {{command: {argv}}}\n"))
    Path(script).parent.mkdir(exist_ok=True)
    Path(script).write_text(SCRIPT)


@pytest.mark.parametrize(
    ("argv", "script", "changed_on", "options"),
    [
        ('[sh, "${environment.dir}/up.sh"]', "up.sh", "feature", ()),
        ("[./tools/up]", "tools/up", "main", ()),
        ('[sh, -c, "python3 up.py --quick"]', "up.py", "feature", ("--env", "mesh.yaml")),
        ('[sh, "is up.sh"]', "is up.sh", "main", ("--env", "mesh.yaml")),
    ],
)
def test_a_pass_with_another_script_does_not_count(repo, argv, script, changed_on, options):
    """The gate is closed whether the build or main changed the script, and the suggested command opens it."""
    repo.start()
    add_role(argv, script)
    build = repo.commit()
    repo.branch_off(changed_on)
    Path(script).write_text("true\n" if changed_on == "feature" else f"{SCRIPT}exit\n")
    changed = repo.commit()
    repo.check_out(build := changed if changed_on == "feature" else build)
    repo.run(*options, branch=changed_on)
    assert repo.blocking_codes(build) == {"a": "no-objective"}
    repo.follow_advice(build)
    assert repo.blocking_codes(build) == {}


def test_passes_with_another_script_do_not_add_up(repo):
    """Of two required runs, the one with an uncommitted script does not count."""
    repo.start("runs: 2\n")
    add_role("[sh, up.sh]", "up.sh")
    repo.commit()
    opened = []
    for text in ("true\n", SCRIPT, SCRIPT):
        Path("up.sh").write_text(text)
        repo.run()
        opened.append(repo.decide()["open"])
    assert opened == [False, False, True]


@pytest.mark.parametrize(
    ("definition", "objective"),
    [
        ("  up: {probe: {command: [sh, up.sh]}}", "{always: up}"),
        ("workloads: {data: {model: set, program: {command: [sh, up.sh], operations: [add, read]}}}", "{consistent: data}"),
    ],
    ids=["probe", "workload"],
)
def test_the_advice_for_a_new_command_allows_it(repo, definition, objective):
    """The build has an older script, and its earlier run did not need --allow-commands."""
    repo.start()
    Path("up.sh").write_text("true")
    build = repo.commit()
    repo.run()
    Path("up.sh").write_text(SCRIPT)
    file = Path("chaos-scenarios.yaml")
    text = file.read_text().replace("scenarios:", f"{definition}\nscenarios:")
    file.write_text(text.replace("objectives: [", f"objectives: [{objective}, "))
    repo.commit()
    (line,) = repo.decide(build)["items"][0]["commands"]
    assert "--allow-commands" in shlex.split(line)


def test_declared_test_inputs_are_supplied_and_compared(repo):
    """Main first moves code into a new file, and then changes only that file."""
    repo.start()
    add_role("[sh, tools/up.sh]", "tools/up.sh")
    Path("chaos-project.yaml").write_text("version: 1\ntest_inputs: [tools]\n")
    build = repo.commit()
    repo.run()
    for version in ("one", "two"):
        Path("tools/up.sh").write_text(". tools/lib.sh")
        Path("tools/lib.sh").write_text(version)
        repo.commit()
        assert repo.blocking_codes(build) == {"a": "no-objective"}
        repo.follow_advice(build)
        assert repo.blocking_codes(build) == {}
