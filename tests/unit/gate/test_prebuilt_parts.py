"""Tests that a pass counts only if the origin of each image and of each path outside git is known (rule 3)."""

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from meshkit_chaos.environments.tested_files.checkout import Checkout
from meshkit_chaos.environments.tested_files.recording import FilesOfCommit
from meshkit_chaos.run.targets.prebuilt import find_prebuilt
from meshkit_chaos.run.targets.tested_commit import identify_tested_files
from meshkit_chaos.scenario.input_files import load_environment_file, load_scenarios_alone
from meshkit_chaos.verdict.tested_files import find_undeclared


@pytest.fixture(autouse=True)
def build(repo):
    """A commit beside the git-ignored directory ``docs``."""
    for name in ("src/server.py", "docs/server.py", "docs/my app/run"):
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text("1")
    Path("chaos-project.yaml").write_text("version: 1\n")
    return repo.start()


def describe(**keys):
    usual = {"version": 1, "name": "web", "kind": "process", "members": ["web"], "command": ["sleep", "9"]}
    Path("web.yaml").write_text(json.dumps(usual | keys))
    return load_environment_file(Path("web.yaml"))


def examine(environment, images=()):
    files = FilesOfCommit(checkout := Checkout.containing(Path()), checkout.resolve("HEAD"), environment, (), "")
    return find_prebuilt(files, environment, dict(images))


@pytest.mark.parametrize(
    ("keys", "names"),
    [
        ({"command": ["python3", "${environment.dir}/src/server.py", "docs", "/etc/hosts", "${environment.dir}"]}, ()),
        ({"command": ["python3", "${environment.dir}/docs/server.py"]}, ("docs/server.py",)),
        ({"command": ["docs/server.py"]}, ("docs/server.py",)),
        ({"command": ["sh", "-c", "exec python3 ${environment.dir}/src/../docs/server.py -v"]}, ("docs/server.py",)),
        ({"command": ["java", "--jar=${environment.dir}/docs/my app/run"]}, ("docs/my app/run",)),
        ({"command": ["sh", "${environment.dir}/docs/${member.name}.sh"]}, ("docs",)),
        ({"env": {"PYTHONPATH": "${environment.dir}/src:${environment.dir}/docs"}}, ("docs",)),
        ({"vars": {"app": "docs"}, "command": ["python3", "${environment.dir}/${var.app}"]}, ("docs",)),
        ({"binaries": {"app": {"path": "docs", "native": "any"}}, "command": ["python3", "${binary.app}"]}, ("docs",)),
        ({"binaries": {"app": {"path": "docs", "native": "any", "build": ["make"]}}, "command": ["sh", "${binary.app}"]}, ()),
    ],
)
def test_paths_that_git_does_not_have_are_found(keys, names):
    """Programs on the PATH, files outside the repository and binaries that the run builds need no declaration."""
    assert examine(describe(**keys)).names == names


@pytest.mark.parametrize(
    ("name", "script", "names"),
    [
        ("start.sh", 'exec python3 "$(dirname "$0")/docs/server.py"', ("docs",)),
        ("start.sh", 'exec python3 "$HERE/${BUILD_DIR:-docs}/server.py"', ("docs",)),
        ("start.sh", '. "$HERE/tools/env.sh"; exec python3 "$APP"', ("docs",)),
        ("start.sh", "exec python3 src/docs.py --docs-only", ()),
        ("src/start", '#!/usr/bin/env bash\ncd "${HERE}/../docs" && python3 -m server', ("docs",)),
        ("start.sh", "exec python3 $docs/src/server.py  # not docs/server.py", ()),
        ("start.py", "print('docs')", ()),
    ],
)
def test_a_shell_script_is_part_of_the_command(repo, name, script, names):
    """So are the scripts that it names. Comments, the names of variables and other languages are not searched."""
    Path("tools").mkdir()
    Path("tools/env.sh").write_text("APP=$HERE/docs/server.py")
    Path(name).write_text(script)
    repo.commit()
    assert examine(describe(command=["env", f"${{environment.dir}}/{name}"])).names == names


def test_an_image_can_report_its_commit(repo, build):
    """The label or the tag names a commit, whose system is compared. Another project's revision means nothing."""
    Path("src/server.py").write_text("2")
    head, environment = repo.commit(), describe()
    assert examine(environment, {"shop:latest": head, f"cart:sha-{head}": ""}) == ((), "")
    assert examine(environment, {"shop:latest": build}) == ((), build)
    assert examine(environment, {"redis:7": "f" * 40, "shop:latest": "main"}) == (("redis:7", "shop:latest"), "")


@pytest.mark.parametrize(
    ("name", "entry", "is_declared"),
    [
        ("postgres:17", "postgres", True),
        ("postgres:17", "postgres:16", False),
        ("postgres-ours:1", "postgres", False),
        ("host:5000/db@sha256:abc", "host:5000/db", True),
        ("quay.io/coreos/etcd:v3", "quay.io/*", True),
        (".venv/bin/python", "./.venv/", True),
        ("dist2", "dist", False),
    ],
)
def test_an_entry_covers_tags_and_directories(name, entry, is_declared):
    """It does not cover a name that merely starts like it."""
    assert (not find_undeclared([name], [entry])) == is_declared


@pytest.mark.parametrize(
    ("line", "deployed", "retested", "recorded"),
    [
        ("", None, "", True),
        ("", True, "", False),
        ("built_from_commit: [docs]", None, "", False),
        ("built_from_commit: [docs]", False, "another commit", True),
    ],
)
def test_built_from_commit_applies_only_to_the_checked_out_commit(repo, line, deployed, retested, recorded):
    """The pipeline has not built the commit that ``run --build`` names."""
    Path("chaos-project.yaml").write_text(f"version: 1\n{line}\n")
    target = SimpleNamespace(description=describe(command=["docs/server.py"]))
    retest = (
        SimpleNamespace(checkout=Checkout.containing(Path()), commit=retested, files={}, built_from_commit=())
        if retested
        else None
    )
    scenarios = load_scenarios_alone(Path("chaos-scenarios.yaml")).scenarios
    origin = {"commit": repo.commit(), "built": None, "deployed": deployed, "retest": retest}
    tested, _ = identify_tested_files(target, scenarios, "chaos-scenarios.yaml", **origin)
    assert tested.prebuilt == ({"a": ("docs/server.py",)} if recorded else {})


@pytest.mark.parametrize(("key", "branch", "opens"), [(0, "main", True), (0, "feature", False), (1, "main", False)])
def test_the_printed_line_opens_the_gate(repo, build, key, branch, opens):
    """``third_party`` counts once it is merged. ``built_from_commit`` says nothing about a run that came before it."""
    repo.prebuilt = ("postgres:17",)
    repo.run()
    (item,) = repo.decide()["items"]
    assert (item["code"], item["rule"]) == ("other-subject", 3)
    Path("chaos-project.yaml").write_text(f"version: 1\n{item['remedy'].split('`')[1::2][key]}\n")
    repo.commit(branch)
    assert repo.decide(build)["open"] == opens


def test_a_declared_part_needs_a_run_in_the_builds_checkout(repo, build):
    """The gate does not ask for the declaration again, and the on-demand pipeline would build another commit."""
    repo.prebuilt = ("shop:latest",)
    repo.run()
    Path("chaos-project.yaml").write_text("version: 1\nbuilt_from_commit: [shop]\n")
    repo.commit()
    (item,) = repo.decide(build)["items"]
    assert item["remedy"].startswith(f"check out commit {build[:12]} and build shop there")
