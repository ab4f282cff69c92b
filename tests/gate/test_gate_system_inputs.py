"""Which changes to a repository's files make the same binaries another build."""

from pathlib import Path

import pytest
from gate_repository import git
from real_repository import commit_and_push, imported_run, start_repository

from meshkit_chaos.campaign.result_loader import read_results
from meshkit_chaos.gate.system_inputs import named_files_digest, runs_interpreter
from meshkit_chaos.input_files import load_environment_file
from meshkit_chaos.scenario.yaml_file_loaders import load_environment

FILES = ("conf/lease.conf", "conf/node-1.toml", "docs/lease.conf", "chaos/own.conf", "docs/own.conf", "etcd/README.md")
FILES += ("app/main.py", "app/raft/log.py", "chaos/probe.py")
LAUNCHER = '#!/bin/sh\nexec etcd "$dir/../conf/lease.conf" "$dir/own.conf"\n'


def environment_with(command):
    words = command.replace("DIR", "${environment.dir}").split()
    text = f"version: 1\nname: lab\nkind: process\nmembers: [node-1]\ncommand: {words}\n"
    text += "vars: {config: /checkout/conf/node-1.toml}\n"
    return load_environment(text.encode(), path="chaos/lab.yaml").value


def test_only_a_change_to_a_named_file_changes_the_digest(tmp_path, monkeypatch):
    """Links are followed, and a file with the same name in another directory does not count."""
    expected = {
        "/usr/bin/etcd --data-dir /var/lib/${member.name}": set(),
        "meshd --config=DIR/../conf/lease.conf": {"conf/lease.conf"},
        "meshd /builds/7/conf/lease.conf": {"conf/lease.conf"},
        "meshd ${var.config}": {"conf/node-1.toml"},
        "meshd --data-dir=${member.dir}/conf --peer=http://localhost/docs": set(),
        "meshd DIR/links/file": {"conf/lease.conf"},
        "meshd DIR/links": {"conf/lease.conf"},
        "meshd DIR/linked-directory/lease.conf": {"conf/lease.conf"},
        "meshd DIR/../conf/${member.name}.toml": {"conf/node-1.toml"},
        "meshd DIR/../conf/ DIR/../../outside": {"conf/lease.conf", "conf/node-1.toml"},
        "DIR/ctl.sh": {"chaos/ctl.sh", "conf/lease.conf", "chaos/own.conf"},
        "sh DIR/ctl.sh": {"chaos/ctl.sh", "conf/lease.conf", "chaos/own.conf"},
        "env A=1 bash -eu DIR/ctl.sh": {"chaos/ctl.sh", "conf/lease.conf", "chaos/own.conf"},
        "timeout 60 DIR/ctl.sh": {"chaos/ctl.sh", "conf/lease.conf", "chaos/own.conf"},
        "python3 -u DIR/../app/main.py": {"app/main.py", "app/raft/log.py"},
    }
    start_repository(tmp_path, monkeypatch)
    Path("chaos/links").mkdir(parents=True)
    for name in FILES:
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(name)
    Path("chaos/ctl.sh").write_text(LAUNCHER)
    Path("chaos/links/file").symlink_to("../../conf/lease.conf")
    Path("chaos/linked-directory").symlink_to("../conf")
    base, edits = commit_and_push(), {}
    for name in (*FILES, "chaos/ctl.sh"):
        git("reset", "-q", "--hard", base)
        Path(name).write_text(f"{Path(name).read_text()} # edited")
        edits[name] = commit_and_push()
    for command, named in expected.items():
        environment = environment_with(command)
        before = named_files_digest(environment, base)
        assert {name for name, commit in edits.items() if named_files_digest(environment, commit) != before} == named, command


def test_the_files_of_a_launcher_need_no_suffix(tmp_path, monkeypatch):
    """Sourced scripts, globs and variables are followed. A command's name does not select a file somewhere else."""
    start_repository(tmp_path, monkeypatch)
    named = {
        "chaos/ctl.sh": '#!/usr/bin/env sh\n. ./.env\nread d <conf/delay\ncat flags "$d"/../VERSION\nexec etcd "nodes/$1.conf"',
        "chaos/.env": ". ./.env; source lib/more",
        "lib/more": 'cat extra.d/* "${FILE:-conf/default}" > "$out.log"',
    } | {name: name for name in ("conf/delay", "conf/default", "chaos/flags", "VERSION", "nodes/a.conf", "extra.d/a")}
    others = {name: name for name in ("docs/etcd", "docs/delay", "docs/env", "docs/a.conf", "chaos/notes", "etcd/a", "a.log")}
    for name, text in (named | others).items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)
    environment = environment_with("DIR/ctl.sh")
    digest = named_files_digest(environment, commit_and_push())
    for name, text in (named | others).items():
        Path(name).write_text(f"{text}\n# edited")
        before, digest = digest, named_files_digest(environment, commit_and_push())
        assert (digest != before) == (name in named), name


@pytest.mark.parametrize("before", [".", "tests/chaos"])
def test_moving_the_files_does_not_change_the_digest(tmp_path, monkeypatch, before):
    """The gate knows an earlier run's environment file by its current path."""
    start_repository(tmp_path, monkeypatch)
    for folder in (before, "chaos"):
        Path(folder).mkdir(parents=True, exist_ok=True)
    files = {"lab.yaml": "", "ctl.sh": LAUNCHER, "own.conf": "ttl 5"}
    for name, text in files.items():
        Path(before, name).write_text(text)
    old = commit_and_push()
    git("mv", *(f"{before}/{name}" for name in files), "chaos")
    environment = environment_with("DIR/ctl.sh")
    assert named_files_digest(environment, old) == named_files_digest(environment, commit_and_push())


def test_a_run_records_the_digest(tmp_path, monkeypatch):
    """The digest outlives the commit, which a clone lacks once its branch is deleted."""
    commit = start_repository(tmp_path, monkeypatch)
    environment = load_environment_file(Path("mesh.yaml"))
    assert read_results(Path(imported_run())).started.named_files == named_files_digest(environment, commit) != ""
    assert named_files_digest(environment, "5" * 40) == ""


@pytest.mark.parametrize(
    ("command", "script", "interpreted"),
    [
        ("DIR/../out/node --port 1", "", False),
        ("/opt/mesh/beam", "", False),
        ("DIR/ctl.sh", '#!/bin/sh\nexec "$dir/out/node"', False),
        ("DIR/ctl.sh", "#!/usr/bin/env bash\n# not python\nexec etcd", False),
        ("nice -n 5 meshd", "", False),
        ("nice -n 5 python3 -m server", "", True),
        ("timeout 60 meshd", "", True),
        ("DIR/ctl.sh", "#!/bin/sh\nmeshd | tee log", True),
        ("DIR/ctl.sh", "#!/bin/sh\nexec tini meshd", True),
        ("node DIR/server", "", True),
        ("DIR/tools/node DIR/server.js", "", True),
        ("DIR/.venv/bin/python -m server", "", True),
        ("DIR/ctl.sh", "#!/usr/bin/env python3\nimport server", True),
        ("DIR/ctl.sh", "#!/bin/bash\nexec /usr/bin/java -jar app.jar", True),
    ],
)
def test_an_interpreter_is_distinguished_from_a_program_of_the_same_name(command, script, interpreted):
    """A team's own ``node`` is given by its path and gets no script. A wrapper that keeps running hides the program."""
    assert runs_interpreter(environment_with(command), lambda _: script) == interpreted
