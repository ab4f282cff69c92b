"""Upgrades from the last release on real processes, and what the gate and `bisect` make of their results."""

import json
import shlex
import shutil
import subprocess

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.lab.lab_runs import assert_passed
from tests.support.lab.versioned_servers import (
    ALL,
    ONE,
    OTHER,
    commit,
    git,
    starts,
    write_project,
    write_server,
)


def test_the_gate_credits_the_new_build_only(sandbox, tmp_path):
    """With `match: digest`, the old build was deployed first but has no result. Each member uses two binaries."""
    binaries = {"server": {"path": "server.py", "native": "any"}, "conf": {"path": "web.yaml", "native": "any"}}
    write_project(tmp_path, {"from": OTHER}, ALL, binaries=binaries, env={"CONF": "${binary.conf}"})
    (tmp_path / "chaos-gate.yaml").write_text("{version: 1, match: digest, requirements: [{id: all, scenarios: [trial]}]}")
    commit(tmp_path)
    assert_passed(sandbox.run("trial"))
    assert sandbox.command("history", "import", "out")[0] == 0
    for file, opens in (("server.py", True), ("other.py", False)):
        code, out, err = sandbox.command("gate", "check", "--digest", f"web.yaml+{file}")
        assert (code == 0) == opens, out + err
    assert "(other-subject)" in sandbox.command("gate", "check", "--digest=web.yaml", "--digest=server.py")[1]


@pytest.mark.sample(1)
@pytest.mark.parametrize("match", ["commit", "digest"])
def test_the_gate_requires_an_upgrade_from_the_release_that_is_now_the_last(sandbox, tmp_path, tmp_path_factory, match):
    """Other new tags change nothing, and neither does a release that the run skipped."""
    policy = {"version": 1, "match": match, "requirements": [{"id": "all", "scenarios": ["trial"]}]}
    (tmp_path / "chaos-gate.yaml").write_text(json.dumps(policy))
    (tmp_path / "chaos-project.yaml").write_text("{version: 1, third_party: [starts]}")  # the servers' own log
    for index, (version, tags) in enumerate([("0", ["v1.0"]), ("1", []), ("2", ["v1.5"]), ("2", [])]):
        write_project(tmp_path, {"from": "last-release"}, ONE, own=version)
        (tmp_path / "README.md").write_text(str(index))
        commit(tmp_path, *tags)
    head = git(tmp_path, "rev-parse", "HEAD").strip()

    def run_scenario(out: str) -> None:
        assert_passed(sandbox.run("trial", f"--subject=commit={head}", out=out))
        assert sandbox.command("history", "import", out)[0] == 0

    def check_gate(*options: str) -> tuple[int, str, str]:
        return sandbox.command(
            "gate", "check", *options, f"--subject=commit={head}", *(["--digest=server.py"] if match == "digest" else [])
        )

    run_scenario("first")
    for tag, revision in {"v2.0": "HEAD", "v1.0.0": "v1.0", "v1.1-rc1": "HEAD~2", "v0.9": "HEAD~2"}.items():
        git(tmp_path, "tag", tag, revision)
    assert check_gate()[0] == 0, check_gate()
    git(tmp_path, "tag", "--message=Release", "v1.1", "HEAD~2")
    code, out, err = check_gate()
    assert (code != 0, "the last release, v1.1" in " ".join(out.split())) == (True, True), out + err
    outside = shutil.copy(tmp_path / "chaos-gate.yaml", tmp_path_factory.mktemp("policy"))
    assert "the last release, v1.1" in " ".join(check_gate(f"--policy={outside}")[1].split())
    git(tmp_path, "tag", "--delete", "v1.1")
    for change, is_open in [
        ("--delete v1.0", True),  # v1.0.0 has the same source
        ("--force v1.5 HEAD~2", False),
        ("--delete v1.5", True),
        ("--force v1.0.0 HEAD~2", False),
        ("--delete v1.0.0", False),
    ]:
        git(tmp_path, "tag", *change.split())
        assert (check_gate()[0] == 0) == is_open, change
    run_scenario("second")
    assert check_gate()[0] == 0, check_gate()
    git(tmp_path, "tag", "--delete", *git(tmp_path, "tag").split())
    assert check_gate()[0] == 0, "without tags, the gate cannot know of another release"


@pytest.mark.sample(1)
@pytest.mark.parametrize("file", ["start.sh", "node.toml", "Makefile"])
def test_a_replaced_file_of_the_release_gets_a_warning(sandbox, tmp_path, file):
    """The release predates the environment file, and may have been started with that file."""
    write_server(tmp_path / "server.py", "1")
    (tmp_path / file).write_text("format = 1")
    git(tmp_path, "init", "--quiet")
    git(tmp_path, "add", file)
    commit(tmp_path, "v1.0")
    git(tmp_path, "rm", file)
    write_project(tmp_path, {"from": "last-release"}, ONE)
    commit(tmp_path)
    assert_passed(run := sandbox.run("trial"))
    assert sum(repr(file) in one.sentence and "are not tested" in one.sentence for one in run.verdict().findings) == 1


@pytest.mark.sample("one-way 1 2 3 broken broken-v2.0-4")
@pytest.mark.parametrize(
    ("versions", "good", "culprit"),
    [
        ("one-way one-way drops-data drops-data 2 3 broken broken", "v1.0", 6),
        ("one-way 1 2 3 broken broken", "v2.0", 4),
        ("one-way 1 2 3 3 broken", "v1.0", 5),
        ("1 2 spoils-data spoils-data spoils-data 3", "v1.0", 2),
    ],
)
def test_bisect_finds_the_cause_of_the_current_upgrade_failure(sandbox, tmp_path, versions, good, culprit):
    """The first and the fourth commit are releases. The upgrade between those two may have failed for another reason."""
    for index, version in enumerate(versions.split()):
        write_project(tmp_path, {"from": "last-release"}, ONE, own=version, members=["a"])
        commit(tmp_path, f"commit-{index}", *{0: ["v1.0"], 3: ["v2.0"]}.get(index, []))
    _, out, err = sandbox.command("bisect", "trial", f"--good={good}", within=600)
    assert f"introduced by {git(tmp_path, 'rev-parse', f'commit-{culprit}')[:10]}" in out, out + err
    command = shlex.split(out.partition("To reproduce: meshkit-chaos")[2].splitlines()[0])
    differences = json.loads(sandbox.command(*command, "--runs=1", "--format=json", within=120)[1])["differences"]
    # An objective that the failed upgrade left without a verdict has no failures on either side.
    assert [max(difference[side] for difference in differences) for side in ("base_failures", "head_failures")] == [0, 1]


def test_a_scenario_without_an_upgrade_runs_the_files_own_version(sandbox, tmp_path):
    """It does not even look for the last release."""
    write_project(tmp_path, {"from": "last-release"}, {"fault": "restart", "target": {"names": ["a"]}})
    assert_passed(sandbox.run("trial"))
    assert starts(tmp_path, "b") == ["2 - own"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("reproducible", [True, False])
def test_the_last_release_is_the_newest_one_with_another_digest(sandbox, tmp_path, reproducible):
    """Pre-releases, the tested commit's own tag and, if builds are reproducible, releases of the same code are skipped."""
    script = "cp server.py built" + ("" if reproducible else "; echo \\# $$ >> built")
    write_project(
        tmp_path,
        {"from": "last-release"},
        ONE,
        binaries={"server": {"path": "built", "native": "any", "build": ["sh", "-c", script]}},
    )
    for version, tag in (("0", "v1.9.0"), ("1", "v1.10.0"), ("rc", "v2.0.0-rc.1"), ("2", "v2.0.0")):
        write_server(tmp_path / "server.py", version)
        commit(tmp_path, tag)
    if reproducible:
        (tmp_path / "README.md").write_text("Only the manual has changed.")
        commit(tmp_path)
    subprocess.run(["sh", "-c", script], cwd=tmp_path, check=True)
    assert "--allow-commands" in sandbox.command("run")[2]
    assert_passed(run := sandbox.run("trial", "--allow-commands"))
    assert starts(tmp_path, "a") == ["1 - own", "2 1 own"]
    assert run.events(ev.VersionsIdentified)[-1].release == "v1.10.0"
    assert len(git(tmp_path, "worktree", "list").splitlines()) == 1


def test_a_binary_that_the_release_lacks_gets_a_warning(sandbox, tmp_path):
    """The release runs with the current file."""
    write_server(tmp_path / "server.py", "1")
    commit(tmp_path, "v1.0")
    write_server(tmp_path / "server.py", "2")
    (chaos := tmp_path / "chaos").mkdir()
    binaries = {"server": {"path": "../server.py", "native": "any"}, "conf": {"path": "other.py", "native": "any"}}
    write_project(chaos, {"from": "last-release"}, ONE, binaries=binaries, env={"CONF": "${binary.conf}"})
    git(tmp_path, "add", "chaos")
    commit(tmp_path)
    code, _, err = sandbox.command("run", "--file=chaos/chaos-scenarios.yaml")
    assert (code, "v1.0 runs with the current 'chaos/other.py'" in err) == (0, True), err


def test_the_nightly_job_upgrades_from_the_last_release_to_its_commit(sandbox, tmp_path):
    """The job builds the commit, and the run builds the release."""
    binaries = {"server": {"path": "built", "native": "any", "build": ["cp", "server.py", "built"]}}
    write_project(tmp_path, {"from": "last-release"}, ALL, own="1", binaries=binaries)
    (tmp_path / "chaos-project.yaml").write_text("{version: 1, spread: 1s}")
    commit(tmp_path, "v1.0")
    write_server(tmp_path / "server.py", "2")
    commit(tmp_path)
    code, out, err = sandbox.command("ci", "run", "--native", "--allow-commands", "--trigger=nightly")
    assert code == 0, out + err
    assert starts(tmp_path, "a") == ["1 - own", "2 1 own"]


@pytest.mark.sample(1)
@pytest.mark.parametrize(("file", "committed"), [("settings.yaml", True), ("settings.yaml", False), ("protocol.py", True)])
def test_a_release_that_would_read_newer_files_is_not_run(sandbox, tmp_path, file, committed):
    """Both versions would get the new file, so an incompatible change in it would pass."""
    write_project(tmp_path, {"from": "last-release"}, ALL, own="1", env={"EXTRA": "${environment.dir}/" + file})
    (tmp_path / file).write_text("1")
    commit(tmp_path, "v1.0")
    write_server(tmp_path / "server.py", "2")
    (tmp_path / file).write_text("2")
    if committed:
        commit(tmp_path)
    code, out, err = sandbox.command("run")
    assert (code, file in out + err, (tmp_path / "starts").exists()) == (2, True, False), out + err
