"""Tests that running `pipelines init` again shows the difference and loses nothing silently."""

import re
import sqlite3
import tomllib
from contextlib import closing
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.scenario.project.lookup import current_project
from tests.support.paths import ROOT

NIGHTLY = Path(".github/workflows/chaos-nightly.yml")
INIT = ("pipelines", "init", "github")


@pytest.fixture
def generated(capsys):
    assert run(["init", "--simulated"]) == run(["notify", "init"]) == 0
    options = ("--routes=chaos-notify.yaml", "--native", "--bisect=1h", "--compare=simulated-mesh.yaml")
    assert run([*INIT, *options, "--install=pip install './a b.whl'"]) == 0
    capsys.readouterr()
    return read_files()


def read_files():
    return {path: path.read_text() for path in Path().rglob("*") if path.is_file()}


def test_regenerating_without_options_changes_nothing(generated):
    """The options come from the project file and the header. The user's setup steps stay."""
    prepare = Path(".github/actions/chaos-prepare/action.yml")
    prepare.write_text("mine")
    assert run([*INIT, "--force"]) == 0
    assert read_files() == generated | {prepare: "mine"}


def test_difference_is_shown_and_nothing_is_written_without_force(generated, capsys):
    """The project file does not change either."""
    assert run([*INIT, "--history=s3://bucket/chaos"]) == 4
    assert "+history: s3://bucket/chaos\n" in capsys.readouterr().out
    assert read_files() == generated


@pytest.mark.parametrize(
    ("option", "lost"), [("--bisect=", "`bisect`"), ("--routes=", "chaos-watch.yml"), ("--compare=", "chaos-compare.yml")]
)
def test_every_lost_job_is_named(generated, capsys, option, lost):
    """This includes a job that the user added."""
    NIGHTLY.write_text(generated[NIGHTLY] + "  mine:\n    runs-on: a\n    steps: [{run: make}]\n")
    assert run([*INIT, option, "--force"]) == 0
    warnings = "\n".join(line for line in capsys.readouterr().err.splitlines() if line.startswith("warning: "))
    assert (lost in warnings, "`mine`" in warnings) == (True, True)


def test_a_project_in_a_subdirectory_is_adopted():
    """The pull request check then passes from the root."""
    assert run(["init", "chaos", "--simulated"]) == run([*INIT, "--install=pip install ./a.whl"]) == 0
    assert current_project().policy == "chaos/chaos-gate.yaml"
    assert run(["ci", "check"]) == 0


def test_only_jobs_that_build_check_out_lfs_files_and_submodules(team):
    """The jobs that may write need neither."""
    Path(".gitattributes").write_text("*.png filter=lfs\n")
    Path(".gitmodules").touch()
    assert run([*INIT, "--native", "--bisect=1h"]) == 0
    checkouts = re.findall(r".*persist-credentials.*", NIGHTLY.read_text())
    assert ["lfs: true, submodules: recursive" in line for line in checkouts] == [False, True, False, False, True]


@pytest.mark.parametrize(
    ("platform", "file", "setting"),
    [
        ("github", "*nightly.yml", "fetch-depth: 0"),
        ("azure", "*run-steps.yml", 'fetchDepth: "0"'),
        ("gitlab", "chaos.yml", 'GIT_DEPTH: "0"'),
    ],
)
def test_jobs_that_upgrade_from_the_last_release_check_out_the_history(team, platform, file, setting):
    """A shallow clone has no tags."""
    Path("released.yaml").write_text(
        "{version: 1, name: released, kind: simulated, members: [a], upgrade: {from: last-release}}"
    )
    assert run([*(platform if word == "github" else word for word in INIT), "--env=released.yaml"]) == 0
    assert setting in next(Path().rglob(file)).read_text()


def test_every_dependency_is_pinned_to_its_tested_version(generated):
    """The install step applies the constraints."""
    pins = dict(re.findall(r"^([\w-]+)==(\S+)", generated[Path("chaos-constraints.txt")], re.MULTILINE))
    tested = dict(re.findall(r"^([\w-]+)==(\S+)", (ROOT / "requirements/dev.txt").read_text(), re.MULTILINE))
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    groups = (project["dependencies"], *project["optional-dependencies"].values())
    assert {re.match(r"[\w-]+", one)[0].lower() for group in groups for one in group} <= pins.keys()
    assert pins.items() <= tested.items()
    assert 'PIP_CONSTRAINT="$PWD/chaos-constraints.txt"' in generated[Path(".github/actions/chaos-setup/action.yml")]


@pytest.mark.parametrize(("cron", "watch"), [("0 20 * * 1-5", "30 2"), ("45 4 * * *", "15 11"), ("0 */6 * * *", "47 8")])
def test_watch_follows_the_nightly_schedule(generated, cron, watch):
    """The schedule is stated once."""
    assert run([*INIT, "--force", f"--cron={cron}"]) == 0
    assert f'"{watch} * * *"' in NIGHTLY.with_name("chaos-watch.yml").read_text()


@pytest.mark.parametrize("platform", ["github", "azure", "gitlab"])
def test_check_notices_a_command_that_the_pipelines_do_not_allow(team, capsys, platform):
    """Following the hint ends the warning."""
    Path("real.yaml").write_text(
        "version: 1\nname: real\nkind: process\nready: {command: ['true']}\nmembers: [{name: a, command: [sleep, '9']}]\n"
    )
    assert run(["lint", "real.yaml"]) == 0
    for options, warns in ((["--env=real.yaml", "--install=true"], True), (["--force", "--allow-commands"], False)):
        assert run(["pipelines", "init", platform, *options]) == 0
        capsys.readouterr()
        run(["pipelines", "check"])
        assert ("do not allow" in "".join(capsys.readouterr())) is warns


@pytest.mark.sample(1)
@pytest.mark.usefixtures("team")
@pytest.mark.parametrize("field", ["directory", "default_environment", "tree"])
def test_an_index_from_an_earlier_version_is_not_damaged(field):
    """That version did not copy this field from the record."""
    assert run(["run", "--subject=commit=HEAD", "--out=out"]) == run(["history", "import", "out"]) == 0
    with closing(sqlite3.connect("chaos-history/index.sqlite")) as index, index:
        update = "UPDATE contexts SET context = json_remove(context, :path) WHERE json_extract(context, :path) != ''"
        assert index.execute(update, {"path": f"$.{field}"}).rowcount == 1
    assert run(["history", "verify"]) == 0
