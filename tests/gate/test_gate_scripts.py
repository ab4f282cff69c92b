"""The scripts that measure the system are part of a scenario, so a build must pass with the protected branch's versions."""

import shlex
import subprocess
from pathlib import Path

import pytest
from gate_repository import git
from in_process_cli import command
from life_model import FAST, MESH
from real_repository import blocking_codes, commit_and_push, gate_decision, imported_run, start_repository, write_scenarios

SCRIPT = "#!/bin/sh\nexec curl -f /leader\n"


def add_role(argv, script):
    """Give the environment a role that a command checks, and write its script. The simulator does not execute it."""
    Path("mesh.yaml").write_text((MESH % FAST).replace("roles:\n", f"roles:\n  up: {{command: {argv}}}\n"))
    Path(script).parent.mkdir(exist_ok=True)
    Path(script).write_text(SCRIPT)


def follow_advice(build, out="results/advised"):
    """Run the suggested command in a checkout of the build, and import its results."""
    (line,) = gate_decision(build)["items"][0]["commands"]
    git("checkout", "-q", "-f", build)
    *preparations, run = map(shlex.split, line.split(" && "))
    for words in preparations:
        subprocess.run(words, check=True)
    assert command(*run[1:], "--out", out).code == 0
    assert command("history", "import", out).code == 0


@pytest.mark.parametrize(
    ("argv", "script", "changed_on", "options"),
    [
        ('[sh, "${environment.dir}/up.sh"]', "up.sh", "feature", ()),
        ("[sh, link.sh]", "up.sh", "main", ()),
        ("[./tools/up]", "tools/up", "main", ()),
        ('[sh, -c, "python3 up.py --quick"]', "up.py", "feature", ("--env", "mesh.yaml")),
        ('[sh, "is up.sh"]', "is up.sh", "main", ("--env", "mesh.yaml")),
    ],
)
def test_a_pass_with_another_script_does_not_count(tmp_path, monkeypatch, argv, script, changed_on, options):
    """The gate is closed whether the build or main changed the script, and the suggested command opens it."""
    start_repository(tmp_path, monkeypatch)
    add_role(argv, script)
    Path("link.sh").symlink_to(script)
    build = commit_and_push()
    git("checkout", "-q", "-B", changed_on)
    Path(script).write_text("true\n" if changed_on == "feature" else f"{SCRIPT}exit\n")
    changed = commit_and_push()
    git("checkout", "-q", build := changed if changed_on == "feature" else build)
    imported_run(*options, branch=changed_on)
    assert blocking_codes(build) == {"a": "no-objective"}
    follow_advice(build)
    assert blocking_codes(build) == {}


@pytest.mark.parametrize(
    ("named", "changed", "others"),
    [
        ("chaos/up.sh", "chaos/up.sh", {}),
        ("tools/up.sh", "tools/up.sh", {}),
        ("up.sh", "chaos/up.env", {"chaos/up.sh": '. "$(dirname "$0")/up.env"'}),
        ("up.sh", "chaos/limits", {"chaos/up.sh": "set -e; source ./limits"}),
        ("up.sh", "chaos/up.sh", {"deploy/up.sh": "true", "install.sh": "sh deploy/up.sh"}),
        ("up.sh", "chaos/up.sh", {"deploy/up.sh": "true", "deploy/all.sh": "sh $here/up.sh"}),
    ],
)
def test_a_changed_script_is_found_in_a_subdirectory(tmp_path, monkeypatch, named, changed, others):
    """The script is named from the repository's root, is sourced, or has a namesake that the system uses."""
    start_repository(tmp_path, monkeypatch)
    add_role(f"[sh, {named}]", changed)
    for name, text in {**others, "chaos/mesh.yaml": Path("mesh.yaml").read_text()}.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)
    commit_and_push()
    Path(changed).write_text("true")
    imported_run("--env", "chaos/mesh.yaml")
    assert blocking_codes() == {"a": "no-objective"}


def test_line_endings_and_configuration_files_may_differ(tmp_path, monkeypatch):
    """A checkout with CRLF has the same script, and a file that the script only reads may hold the build's settings."""
    start_repository(tmp_path, monkeypatch)
    add_role("[sh, up.sh, server.conf]", "up.sh")
    Path("server.conf").write_text("lease 5")
    commit_and_push()
    Path("up.sh").write_text(SCRIPT, newline="\r\n")
    Path("server.conf").write_text("lease 3")
    imported_run()
    assert blocking_codes() == {}


def test_passes_with_another_script_do_not_add_up(tmp_path, monkeypatch):
    """Of two required runs, the one with an uncommitted script does not count."""
    start_repository(tmp_path, monkeypatch, "runs: 2\n")
    add_role("[sh, up.sh]", "up.sh")
    commit_and_push()
    opened = []
    for text in ("true\n", SCRIPT, SCRIPT):
        Path("up.sh").write_text(text)
        imported_run()
        opened.append(gate_decision()["open"])
    assert opened == [False, False, True]


@pytest.mark.parametrize("moved", [("mesh.yaml",), ("mesh.yaml", "chaos-scenarios.yaml")])
@pytest.mark.parametrize("options", [(), ("--env", "mesh.yaml")])
def test_the_advice_puts_a_script_beside_the_builds_environment_file(tmp_path, monkeypatch, moved, options):
    """Main has changed the script and a setting and moved its files, so the build runs with its own environment file."""
    start_repository(tmp_path, monkeypatch)
    add_role('[sh, "${environment.dir}/tools/up.sh"]', "tools/up.sh")
    Path("tools/up.sh").write_text("true")
    build = commit_and_push()
    imported_run(*options)
    Path("tools/up.sh").write_text(SCRIPT)
    Path("mesh.yaml").write_text(Path("mesh.yaml").read_text().replace("200ms", "100ms"))
    if (file := Path("chaos-scenarios.yaml")).name not in moved:
        file.write_text(file.read_text().replace("mesh.yaml", "tests/mesh.yaml"))
    Path("tests").mkdir()
    for name in (*moved, "tools"):
        Path(name).rename(f"tests/{name}")
    commit_and_push()
    follow_advice(build)
    assert Path("tools/up.sh").read_text() == SCRIPT
    assert blocking_codes(build) == {}


@pytest.mark.parametrize(
    ("definition", "objective"),
    [
        ("  up: {probe: {command: [sh, up.sh]}}", "{always: up}"),
        ("workloads: {data: {model: set, program: {command: [sh, up.sh], operations: [add, read]}}}", "{consistent: data}"),
    ],
    ids=["probe", "workload"],
)
def test_the_advice_for_a_new_command_restores_its_script_and_allows_it(tmp_path, monkeypatch, definition, objective):
    """The build has an older script, and its earlier run did not need --allow-commands."""
    start_repository(tmp_path, monkeypatch)
    Path("up.sh").write_text("true")
    build = commit_and_push()
    imported_run()
    Path("up.sh").write_text(SCRIPT)
    file = Path("chaos-scenarios.yaml")
    text = file.read_text().replace("scenarios:", f"{definition}\nscenarios:")
    file.write_text(text.replace("objectives: [", f"objectives: [{objective}, "))
    commit_and_push()
    (line,) = gate_decision(build)["items"][0]["commands"]
    assert {"up.sh", "--allow-commands"} <= set(shlex.split(line))


@pytest.mark.parametrize(
    ("user", "text", "belongs_to_build"),
    [
        ("start.sh", 'exec python3 "$(dirname "$0")/lease.py" serve', True),
        ("app/node.py", "import signal, lease", True),
        ("app/node.py", "from lease import TTL", True),
        ("node.c", 'system("python3 -m lease");', True),
        ("app/node.py", "import release\nlease = 1", False),
        ("node.c", "  /* lease.py checks this. */", False),
        ("start.sh", "# see lease.py\nruff check lease.py\n", False),
        ("start.sh", "chmod +x lease.py && ./lease.py", True),
        ("compose.yaml", "command: python3 lease.py", True),
        ("README.md", "See lease.py", False),
    ],
)
def test_a_script_that_the_system_loads_is_not_restored(tmp_path, monkeypatch, user, text, belongs_to_build):
    """Main's version of the script, or of what it imports, may hold a fix that the build lacks."""
    start_repository(tmp_path, monkeypatch)
    add_role("[python3, lease.py]", "lease.py")
    Path("app").mkdir()
    for name, content in {user: text, "lease.py": "import timing\n", "timing.py": "TTL = 9\n"}.items():
        Path(name).write_text(content)
    build = commit_and_push()
    Path("lease.py").write_text("import timing  # fixed\n")
    Path("timing.py").write_text("TTL = 1\n")
    commit_and_push()
    imported_run()
    (line,) = gate_decision(build)["items"][0]["commands"]
    assert [name not in shlex.split(line) for name in ("lease.py", "timing.py")] == [belongs_to_build] * 2


@pytest.mark.parametrize("line", ['. "$(dirname "$0")/lib.sh"', ". $dir/lib.sh", "sh tools/lib.sh"])
def test_the_scripts_that_a_script_loads_are_restored_and_compared(tmp_path, monkeypatch, line):
    """Main first moves code into a new file, and then changes only that file."""
    start_repository(tmp_path, monkeypatch)
    add_role("[sh, tools/up.sh]", "tools/up.sh")
    build = commit_and_push()
    imported_run()
    for version in ("one", "two"):
        git("checkout", "-q", "-f", "main")
        Path("tools/up.sh").write_text(line)
        Path("tools/lib.sh").write_text(version)
        commit_and_push()
        assert blocking_codes(build) == {"a": "no-objective"}
        follow_advice(build, out=f"results/{version}")
        assert (Path("tools/lib.sh").read_text(), blocking_codes(build)) == (version, {})


def test_every_suggested_run_allows_the_environments_commands(tmp_path, monkeypatch):
    """That holds for a missing result, an untested module and a missing nightly run."""
    start_repository(
        tmp_path, monkeypatch, 'exercised_within: {store: 4d}\nnightly: {cron: "0 2 * * *", subject: {trigger: nightly}}\n'
    )
    imported_run()
    add_role("[sh, up.sh]", "up.sh")
    write_scenarios("a", more="    modules: [store]\n")
    commit_and_push()
    assert ["--allow-commands" in item["remedy"] for item in gate_decision()["items"]] == [True] * 3
