"""The upgrade fault on real processes: versions, digests, the last release, and persistent environments."""

import asyncio
import contextlib
import hashlib
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.history.importing.values import deployed_executables, past_objectives
from meshkit_chaos.run.builds.last_release import with_last_release
from meshkit_chaos.run.rollback.after_crash import RecoveryOptions, read_events, undo_run
from meshkit_chaos.run.rollback.owner_changes import OwnerChanges
from meshkit_chaos.run.rollback.versions import DATA_NOT_CHECKED
from meshkit_chaos.scenario.input_files import load_environment_if_valid
from meshkit_chaos.scenario.project.release_tags import describe_other_candidates, list_releases
from meshkit_chaos.verdict.journal import events as ev
from tests.support.lab.lab_runs import Sandbox, assert_passed, wait_for
from tests.support.lab.versioned_servers import ALL, BACK, ONE, URL, add_set_workload, starts, write_project, write_server

pytestmark = pytest.mark.timeout(1800)

nightly = pytest.mark.nightly
OTHER = {"binaries": {"server": "other.py"}}
SLOWLY = ALL | {"with": {"pause": "1s"}}


@pytest.fixture
def place(tmp_path: Path) -> Iterator[Sandbox]:
    sandbox = Sandbox(tmp_path, extra={"XDG_CACHE_HOME": str(tmp_path / "cache")})
    yield sandbox
    sandbox.sweep()


def digest(file: Path) -> str:
    return hashlib.sha256(file.read_bytes()).hexdigest()


def git(folder: Path, *words: str) -> str:
    return subprocess.check_output(
        ["git", "-c", "user.name=t", "-c", "user.email=t@example.com", *words], cwd=folder, text=True
    )


def commit(folder: Path, *tags: str) -> None:
    git(folder, "init", "--quiet", "--initial-branch=main")
    git(folder, "add", *(one.name for one in folder.iterdir() if one.suffix in {".py", ".yaml", ".md"}))
    git(folder, "commit", "--quiet", "--allow-empty", "--message=Change")
    for tag in tags:
        git(folder, "tag", tag)


def test_members_keep_their_data_and_version_through_other_faults_and_roll_back(place, tmp_path):
    """Both digests are recorded, and the result belongs to the new build even though the run ends with the old one."""
    restart = {"fault": "restart", "target": {"names": ["a"]}}
    write_project(tmp_path, {"from": OTHER | {"vars": {"mode": "old"}}}, ONE, restart, ALL, BACK)
    assert_passed(run := place.run("trial"))
    assert starts(tmp_path, "a") == ["1 - old", "2 1 own", "2 2 own", "1 2 old"]
    assert starts(tmp_path, "b") == ["1 - old", "2 1 own", "1 2 old"]
    assert run.verdict().binaries == dict.fromkeys("ab", digest(tmp_path / "server.py"))
    assert run.verdict().upgraded_from == dict.fromkeys("ab", digest(tmp_path / "other.py"))
    assert [one.digest for one in deployed_executables(run.record())] == [digest(tmp_path / "server.py")]
    place.gone(what="the run cleans up")


@nightly
def test_the_gate_credits_the_new_build_only(place, tmp_path):
    """With `match: digest`, the old build was deployed first but has no result. Each member uses two binaries."""
    binaries = {"server": {"path": "server.py", "native": "any"}, "conf": {"path": "web.yaml", "native": "any"}}
    write_project(tmp_path, {"from": OTHER}, ALL, binaries=binaries, env={"CONF": "${binary.conf}"})
    (tmp_path / "chaos-gate.yaml").write_text("{version: 1, match: digest, requirements: [{id: all, scenarios: [trial]}]}")
    commit(tmp_path)
    assert_passed(place.run("trial"))
    assert place.command("history", "import", "out")[0] == 0
    for file, opens in (("server.py", True), ("other.py", False)):
        code, out, err = place.command("gate", "check", "--digest", f"web.yaml+{file}")
        assert (code == 0) == opens, out + err
    assert "(other-subject)" in place.command("gate", "check", "--digest=web.yaml", "--digest=server.py")[1]


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize("match", ["commit", "digest"])
def test_the_gate_requires_an_upgrade_from_the_release_that_is_now_the_last(place, tmp_path, tmp_path_factory, match):
    """Other new tags change nothing, and neither does a release that the run skipped."""
    policy = {"version": 1, "match": match, "requirements": [{"id": "all", "scenarios": ["trial"]}]}
    (tmp_path / "chaos-gate.yaml").write_text(json.dumps(policy))
    for index, (version, tags) in enumerate([("0", ["v1.0"]), ("1", []), ("2", ["v1.5"]), ("2", [])]):
        write_project(tmp_path, {"from": "last-release"}, ONE, own=version)
        (tmp_path / "README.md").write_text(str(index))
        commit(tmp_path, *tags)
    head = git(tmp_path, "rev-parse", "HEAD").strip()

    def run_scenario(out: str) -> None:
        assert_passed(place.run("trial", f"--subject=commit={head}", out=out))
        assert place.command("history", "import", out)[0] == 0

    def check_gate(*options: str) -> tuple[int, str, str]:
        return place.command(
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
@pytest.mark.parametrize(
    ("tags", "head", "release", "doubtful"),
    [
        ("2026.01.15 v2.0 x y", "y", "v2.0", ""),
        ("v2.0 2026.01.15 x y", "y", "2026.01.15", "v2.0"),
        ("v1.0 v1.1 v1.1.1 y", "y", "v1.1", "v1.1.1"),
        ("v1.0 v1.1 v1.0.1 y", "y", "v1.1", ""),
        ("v1.0 x v1.1 v2.0", "x", "v1.0", ""),
    ],
)
def test_a_doubtful_choice_of_the_release_gets_a_warning(tmp_path, tags, head, release, doubtful):
    """The third and the fourth commit are on different branches."""
    for index, tag in enumerate(tags.split()):
        if index == 3:
            git(tmp_path, "checkout", "--quiet", "HEAD~")
        (tmp_path / "README.md").write_text(tag)
        commit(tmp_path, tag)
    releases = list_releases(tmp_path, "last", head=head)
    warnings = " ".join(describe_other_candidates(tmp_path, "last", releases, head=head))
    assert (releases[0], bool(warnings), doubtful in warnings) == (release, bool(doubtful), True)


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize("file", ["start.sh", "node.toml", "Makefile"])
def test_a_replaced_file_of_the_release_gets_a_warning(place, tmp_path, file):
    """The release predates the environment file, and may have been started with that file."""
    write_server(tmp_path / "server.py", "1")
    (tmp_path / file).write_text("format = 1")
    git(tmp_path, "init", "--quiet")
    git(tmp_path, "add", file)
    commit(tmp_path, "v1.0")
    git(tmp_path, "rm", file)
    write_project(tmp_path, {"from": "last-release"}, ONE)
    commit(tmp_path)
    assert_passed(run := place.run("trial"))
    assert sum(repr(file) in one.sentence and "are not tested" in one.sentence for one in run.verdict().findings) == 1


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize(
    ("versions", "good", "culprit"),
    [
        ("one-way one-way drops-data drops-data 2 3 broken broken", "v1.0", 6),
        ("one-way 1 2 3 broken broken", "v2.0", 4),
        ("one-way 1 2 3 3 broken", "v1.0", 5),
        ("1 2 spoils-data spoils-data spoils-data 3", "v1.0", 2),
    ],
)
def test_bisect_finds_the_cause_of_the_current_upgrade_failure(place, tmp_path, versions, good, culprit):
    """The first and the fourth commit are releases. The upgrade between those two may have failed for another reason."""
    for index, version in enumerate(versions.split()):
        write_project(tmp_path, {"from": "last-release"}, ONE, own=version, members=["a"])
        commit(tmp_path, f"commit-{index}", *{0: ["v1.0"], 3: ["v2.0"]}.get(index, []))
    _, out, err = place.command("bisect", "trial", f"--good={good}", within=600)
    assert f"introduced by {git(tmp_path, 'rev-parse', f'commit-{culprit}')[:10]}" in out, out + err
    command = shlex.split(out.partition("To reproduce: meshkit-chaos")[2].splitlines()[0])
    (difference,) = json.loads(place.command(*command, "--runs=1", "--format=json", within=120)[1])["differences"]
    assert (difference["base_failures"], difference["head_failures"]) == (0, 1)


@nightly
def test_a_scenario_without_an_upgrade_runs_the_files_own_version(place, tmp_path):
    """It does not even look for the last release."""
    write_project(tmp_path, {"from": "last-release"}, {"fault": "restart", "target": {"names": ["a"]}})
    assert_passed(place.run("trial"))
    assert starts(tmp_path, "b") == ["2 - own"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("old", [OTHER, pytest.param({"vars": {"mode": "old"}}, marks=nightly)])
def test_the_same_digest_makes_the_run_invalid(place, tmp_path, old):
    """No member is restarted."""
    write_project(tmp_path, {"from": old}, ALL, other="2")
    run = place.run("trial")
    assert (run.ended(), run.verdict().verdict) == (2, "invalid"), run.said()
    assert "the same digest" in run.said()
    assert len(starts(tmp_path, "a") + starts(tmp_path, "b")) == 2


@nightly
def test_a_new_version_that_cannot_start_fails_as_the_new_build(place, tmp_path):
    """The old build must not get the failure, although only it was ever seen running."""
    write_project(tmp_path, {"from": OTHER}, ALL, own="broken")
    run = place.run("trial")
    assert run.ended() == 1, run.said()
    assert set(run.verdict().binaries.values()) == {digest(tmp_path / "server.py")}
    assert "this version cannot read the data" in (run.out / "report.html").read_text()
    (objective,) = past_objectives(run.verdict())  # the gate quotes this
    assert "could not start with the new version" in objective.sentence
    assert [one.clean for one in run.events(ev.EnvironmentVerified)] == [False]


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("new", "objective", "steps", "verdict"),
    [
        ("cannot-mix", "recover", [ONE, {"wait": "1s"}, ALL], "inconclusive"),
        ("cannot-mix", "recover", [ONE, {"wait": "1s"}, BACK], "inconclusive"),
        ("cannot-mix", "recover", [SLOWLY], "inconclusive"),
        ("cannot-mix", "recover", [SLOWLY, {"wait": "2s"}, BACK], "inconclusive"),
        ("cannot-mix", "converge", [ONE, {"wait": "1s"}, ALL], "inconclusive"),
        ("cannot-mix", "stay", [ONE, {"wait": "1s"}, ALL], "inconclusive"),
        ("cannot-mix", "always", [ONE, {"wait": "1s"}, ALL], "inconclusive"),
        ("cannot-mix", "recover", [ONE, {"wait": "8s"}, ALL], "fail"),
        ("slow-after-a", "recover", [ONE, {"wait": "1s"}, SLOWLY], "pass"),
        ("2", "recover", [ONE, {"wait": "1s"}, SLOWLY], "pass"),
    ],
)
def test_the_rest_of_an_upgrade_does_not_count_as_a_recovery(place, tmp_path, new, objective, steps, verdict):
    """A mixed cluster that never works is good again within the limit, once it is no longer mixed."""
    write_project(tmp_path, {"from": OTHER}, *steps, own=new, members=["a", "b", "c"])
    scenarios = json.loads((tmp_path / "chaos-scenarios.yaml").read_text())
    scenarios["indicators"]["up"]["probe"]["every"] = "200ms"
    limits = {"stay": {"during": "inject", "tolerate": "6s"}, "always": {"tolerate": "6s"}}
    limit = limits.get(objective, {"within": "6s", "disturbance": "optional"})
    scenarios["scenarios"][0]["objectives"] = [{objective: "up"} | limit]
    (tmp_path / "chaos-scenarios.yaml").write_text(json.dumps(scenarios))
    (run := place.run("trial")).ended(within=90)
    (finding,) = (one for one in run.verdict().findings if one.about == "objective")
    assert finding.verdict == verdict, finding
    assert ("may have ended the outage" in finding.sentence) == (verdict == "inconclusive")
    assert ("had not recovered from" in finding.sentence) == (new == "slow-after-a")


@nightly
def test_an_old_version_that_cannot_start_is_named(place, tmp_path):
    """The new version has not been tested, so it does not fail."""
    write_project(tmp_path, {"from": OTHER}, ALL, other="broken")
    run = place.run("trial")
    assert (run.ended(), run.verdict().verdict) == (2, "not-run"), run.said()
    assert "begins with the old version" in str(run.verdict().findings)


@pytest.mark.sample(1)
@pytest.mark.parametrize("reproducible", [True, pytest.param(False, marks=nightly)])
def test_the_last_release_is_the_newest_one_with_another_digest(place, tmp_path, reproducible):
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
    assert "--allow-commands" in place.command("run")[2]
    assert_passed(run := place.run("trial", "--allow-commands"))
    assert starts(tmp_path, "a") == ["1 - own", "2 1 own"]
    assert run.events(ev.VersionsIdentified)[-1].release == "v1.10.0"
    assert len(git(tmp_path, "worktree", "list").splitlines()) == 1


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("edit", "release", "named"),
    [
        ("true", "v1.0", ""),
        ("echo more >> README.md; chmod +x server.py", "v1.0", ""),
        ("echo more >> README.md; git -c user.name=t -c user.email=t@example.com commit -qm Document README.md", "v1.0", ""),
        ("echo 2.0.417 > version.py; git add version.py", "v1.0", ""),
        ("echo '__version__ = \"2.0\"' >> server.py", "v2.0", "server.py"),
        ("echo 1 > schema.json; git add schema.json", "v2.0", "schema.json"),
    ],
)
def test_a_stamped_checkout_of_a_release_does_not_upgrade_from_itself(tmp_path, monkeypatch, edit, release, named):
    """The build is not reproducible. An edit that `stamps` does not list makes a new version, and a warning names it."""
    (tmp_path / "chaos-project.yaml").write_text("{version: 1, stamps: [about.py, version.py]}")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    script = "sed -i 1s/0/$$/ about.py; cat about.py server.py > built"
    binaries = {"server": {"path": "built", "native": "any", "build": ["sh", "-c", script]}}
    (tmp_path / "about.py").write_text("JOB = 0\nNAME = 'web'\n")
    (tmp_path / "README.md").touch()
    for version in "12":
        write_project(tmp_path, {"from": "last-release"}, ONE, own=version, binaries=binaries)
        commit(tmp_path, f"v{version}.0")
    subprocess.run(["sh", "-c", f"{edit}; {script}"], cwd=tmp_path, check=True)
    old = with_last_release(load_environment_if_valid(tmp_path / "web.yaml")).upgrade.old
    assert old.release == release
    assert [named in warning for warning in old.warnings if "`stamps`" in warning] == [True] * bool(named)


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "keys", [{"path": "app"}, {"path": "built", "build": ["cp", "-r", "app", "built"]}], ids=["source", "built"]
)
@pytest.mark.parametrize(
    ("edit", "release"),
    [
        ("touch app/migration.py", None),
        ("touch app/migration.py; echo more >> README.md", None),
        ("echo 1 > app/migration.py; git add app", "v2.0"),
        ("touch app/migration.py; echo migration.py > .gitignore", "v1.0"),
        ("touch app/_version.py debug.log", "v1.0"),
    ],
)
def test_untracked_source_does_not_make_the_run_skip_a_release(tmp_path, monkeypatch, keys, edit, release):
    """The checkout may be that release or its successor, so the user must decide."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (project := tmp_path / "project").joinpath("app").mkdir(parents=True)
    write_project(project, {"from": "last-release"}, ONE, binaries={"server": keys | {"native": "any"}})
    (project / "README.md").touch()
    (project / "chaos-project.yaml").write_text("{version: 1, stamps: [app/_version.py]}")
    commit(project)
    for version in "12":
        write_server(project / "app/__main__.py", version)
        git(project, "add", "app")
        commit(project, f"v{version}.0")
    subprocess.run(["sh", "-c", f"{edit}; cp -r app built"], cwd=project, check=True)
    with contextlib.nullcontext() if release else pytest.raises(CannotRun, match=r"app/migration\.py"):
        assert with_last_release(load_environment_if_valid(project / "web.yaml")).upgrade.old.release == release


@nightly
def test_a_binary_that_the_release_lacks_gets_a_warning(place, tmp_path):
    """The release runs with the current file."""
    write_server(tmp_path / "server.py", "1")
    commit(tmp_path, "v1.0")
    write_server(tmp_path / "server.py", "2")
    (chaos := tmp_path / "chaos").mkdir()
    binaries = {"server": {"path": "../server.py", "native": "any"}, "conf": {"path": "other.py", "native": "any"}}
    write_project(chaos, {"from": "last-release"}, ONE, binaries=binaries, env={"CONF": "${binary.conf}"})
    git(tmp_path, "add", "chaos")
    commit(tmp_path)
    code, _, err = place.command("run", "--file=chaos/chaos-scenarios.yaml")
    assert (code, "v1.0 runs with the current 'chaos/other.py'" in err) == (0, True), err


@nightly
def test_the_nightly_job_upgrades_from_the_last_release_to_its_commit(place, tmp_path):
    """The job builds the commit, and the run builds the release."""
    binaries = {"server": {"path": "built", "native": "any", "build": ["cp", "server.py", "built"]}}
    write_project(tmp_path, {"from": "last-release"}, ALL, own="1", binaries=binaries)
    (tmp_path / "chaos-project.yaml").write_text("{version: 1, spread: 1s}")
    commit(tmp_path, "v1.0")
    write_server(tmp_path / "server.py", "2")
    commit(tmp_path)
    code, out, err = place.command("ci", "run", "--native", "--allow-commands", "--trigger=nightly")
    assert code == 0, out + err
    assert starts(tmp_path, "a") == ["1 - own", "2 1 own"]


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize(("file", "committed"), [("settings.yaml", True), ("settings.yaml", False), ("protocol.py", True)])
def test_a_release_that_would_read_newer_files_is_not_run(place, tmp_path, file, committed):
    """Both versions would get the new file, so an incompatible change in it would pass."""
    write_project(tmp_path, {"from": "last-release"}, ALL, own="1", env={"EXTRA": "${environment.dir}/" + file})
    (tmp_path / file).write_text("1")
    commit(tmp_path, "v1.0")
    write_server(tmp_path / "server.py", "2")
    (tmp_path / file).write_text("2")
    if committed:
        commit(tmp_path)
    code, out, err = place.command("run")
    assert (code, file in out + err, (tmp_path / "starts").exists()) == (2, True, False), out + err


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize(
    ("command", "verdict"),
    [
        (["env", "${var.mode}", "99"], "fail"),
        (["sh", "-c", "exec ${var.mode} 99"], "fail"),
        (["sh", "-c", "exec $(cat mode) 99"], "invalid"),
    ],
)
def test_a_failure_behind_a_wrapper_is_credited_to_the_program(place, tmp_path, command, verdict):
    """If the command does not name the program, the upgrade is rejected, because the gate could miss its failure."""
    write_project(
        tmp_path,
        {"to": {"vars": {"mode": "/bin/false"}}},
        ALL,
        command=command,
        vars={"mode": "/bin/sleep"},
        ready={"command": ["true"]},
    )
    scenarios = json.loads((tmp_path / "chaos-scenarios.yaml").read_text())
    scenarios["indicators"]["up"] = {"probe": {"command": ["true", "${member.name}"]}}
    scenarios["scenarios"][0]["steady_state"]["for"] = "3s"
    (tmp_path / "chaos-scenarios.yaml").write_text(json.dumps(scenarios))
    run = place.run("trial", "--allow-commands")
    run.ended(within=90)
    assert run.verdict().verdict == verdict, run.said()
    assert set(run.verdict().binaries.values()) == {digest(Path("/bin/false")) if verdict == "fail" else ""}


def share_values(folder: Path) -> None:
    for file in ("server.py", "other.py"):
        source = (folder / file).read_text().replace('else "values")', 'else starts + ".values")')
        (folder / file).write_text(source.replace('values.write_text(f"{values.read_text()} ', 'values.open("a").write(f" '))


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize(
    ("version", "code", "message"), [("refuses-reads", 0, "data was not checked on a"), ("hides-values", 1, "(7 missing)")]
)
def test_the_final_read_shows_what_a_canary_does_not_return(place, tmp_path, version, code, message):
    """The old member has every value. A replica may refuse reads, so that only gets a note."""
    write_project(tmp_path, {"to": OTHER}, ONE, {"wait": "2s"}, own="1", other=version)
    add_set_workload(tmp_path)
    share_values(tmp_path)
    run = place.run("trial", "--retries", "0")  # a retry would find the shared values
    assert (run.ended(within=120), message in str(run.verdict().findings)) == (code, True), run.said()


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize(("members", "then"), [("a", []), ("a", [BACK]), ("ab", []), ("ab", [BACK])])
def test_a_new_version_that_refuses_every_write_cannot_pass(place, tmp_path, members, then):
    """It loses none, but the workload has not tested it. Neither a rollback nor another member hides that."""
    write_project(tmp_path, {"to": OTHER}, ONE, {"wait": "8s"}, *then, own="1", other="read-only", members=[*members])
    add_set_workload(tmp_path)
    share_values(tmp_path)
    run = place.run("trial", "--retries", "0")  # a retry would find the shared values
    assert (run.ended(within=90), "either that version is broken" in str(run.verdict().findings)) == (2, True), run.said()


@pytest.mark.sample(1)
@pytest.mark.parametrize(("steps", "after"), [([ONE], "a"), ([ALL], "[ab]"), ([ONE, {"wait": "8s"}, BACK], "a")])
def test_a_member_that_is_stranded_by_an_upgrade_cannot_pass(place, tmp_path, steps, after):
    """Its peer accepts writes all the time. The stranded member may run either version."""
    write_project(tmp_path, {"to": OTHER}, *steps, {"wait": "8s"}, own="1", other="strands-peer")
    add_set_workload(tmp_path)
    share_values(tmp_path)
    run = place.run("trial", "--retries", "0")  # a retry would find the shared values
    assert run.ended(within=90) == 2, run.said()
    assert re.search(f"b acknowledged no write (after the upgrade of {after}|with the new)", str(run.verdict().findings))


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize("step", [ONE, ALL, {"fault": "restart", "target": {"names": ["a"]}}])
def test_a_crash_during_the_final_read_cannot_pass(place, tmp_path, step):
    """That read comes after the verification."""
    write_project(tmp_path, {"from": OTHER}, step, own="dies-on-read", members=["a"])
    add_set_workload(tmp_path)
    run = place.run("trial")
    assert run.ended(within=90) in ({1} if step["fault"] == "upgrade" else {1, 2}), run.said()
    assert [one.member for one in run.events(ev.MemberDied)] == ["a"]


def start_persistent(place: Sandbox, *steps: dict, new: str = "2") -> None:
    write_project(place.folder, {"to": OTHER}, *steps, own="1", other=new)
    code, _, err = place.command("env", "up", "web.yaml")
    assert code == 0, err


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize(("new", "code"), [("2", 0), ("broken", 1)])
def test_a_running_system_needs_the_flag_and_gets_its_first_version_back(place, tmp_path, new, code):
    """That also holds if the new version cannot start."""
    start_persistent(place, ALL, new=new)
    assert "--allow-upgrade" in "".join(place.command("plan", "--env=web")[1:])
    assert "--allow-upgrade" in place.command("run", "--env=web")[2]
    assert starts(tmp_path, "a") == ["1 - own"]
    run = place.run("trial", "--env=web", "--allow-upgrade")
    assert (run.ended(within=90), run.verdict().environment) == (code, "clean"), run.said()
    assert [starts(tmp_path, member)[-1][0] for member in "ab"] == ["1", "1"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("lost", ["watchdog", *(pytest.param(one, marks=nightly) for one in ("runner", "journal"))])
def test_the_first_version_is_restored_after_the_runner_is_killed(place, tmp_path, lost):
    """The watchdog does that, or else `recover`, even without the run's results. Only the owner can vouch for the data."""
    start_persistent(place, ONE, {"wait": "30s"})
    run = place.run("trial", "--env=web", "--allow-upgrade")
    run.reached(ev.RevertDone)
    for pid in (run.hang(), run.process.pid) if lost == "runner" else (run.watchdog, run.hang(), run.process.pid):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    run.ended()
    wait_for(lambda: all(one.is_member for one in place.alive()), within=60, what=place.left)
    if lost == "journal":
        shutil.rmtree(run.out)
    code, out, err = place.command("recover", "web")
    assert (code, DATA_NOT_CHECKED in out) == (3, True), out + err
    for words in (("recover", "web"), ("env", "status"), ("run", "--env=web", "--allow-upgrade")):
        assert place.command(*words)[0] == 3, words
    assert place.command("recover", "web", "--accept", "--wait=1m")[0] == 0
    assert place.command("env", "status")[0] == 0
    assert (starts(tmp_path, "a"), starts(tmp_path, "b")) == (["1 - own", "2 1 own", "1 2 own"], ["1 - own"])
    assert len(place.members()) == 2
    for member in place.members():  # a later `stop` or `upgrade` needs this signal
        ignored = int(Path(f"/proc/{member.pid}/status").read_text().partition("SigIgn:")[2].split()[0], 16)
        assert not ignored & 1 << signal.SIGTERM - 1


def crash_after_canary(place: Sandbox):
    """Upgrade one member of a persistent environment, kill the runner and its watchdog, and return the run."""
    start_persistent(place, ONE, {"wait": "30s"})
    run = place.run("trial", "--env=web", "--allow-upgrade")
    run.reached(ev.RevertDone)
    for pid in (run.watchdog, run.hang(), run.process.pid):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    run.ended()
    wait_for(lambda: all(one.is_member for one in place.alive()), within=60, what=place.left)
    return run


@pytest.mark.sample(1)
@pytest.mark.parametrize("then", ["removed", *(pytest.param(one, marks=nightly) for one in ("accepted", "redeployed"))])
def test_a_crashed_run_needs_no_recovery_after_env_down(place, then):
    """Its faults ended with the members, although its journal does not say so."""
    run = crash_after_canary(place)
    if then == "accepted":
        assert place.command("recover", "web", "--accept")[0] == 0
    if then == "redeployed":
        for member in place.members():
            os.kill(member.pid, signal.SIGKILL)
        wait_for(lambda: not place.members(), within=60, what=place.left)
        assert place.command("env", "up", "web.yaml")[0] == 0
    assert place.command("env", "down", "web")[0] == 0
    code, out, err = place.command("recover", str(run.out))
    assert (code, "nothing to roll back" in out, place.alive()) == (0, True, []), out + err


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize("names", [["a"], ["b"], ["a", "b"], ["b", "a"]])
def test_an_upgrade_is_invalid_if_a_member_kept_the_new_version(place, tmp_path, names):
    """Only `a` was upgraded and accepted. The order of the targets is irrelevant, and no member is restarted."""
    crash_after_canary(place)
    assert json.loads(place.command("env", "status", "--format=json")[1])[0]["upgraded"] == ["a"]
    code, out, err = place.command("recover", "web", "--accept")
    assert (code, "including the new version on a\n" in out) == (0, True), out + err
    assert "upgraded to the new version: a\n" in place.command("env", "status")[1]
    steps = (ONE | {"target": {"names": [name]}} for name in names)
    write_project(tmp_path, {"to": OTHER}, *steps, own="1", other="2")
    again = place.run("trial", "--env=web", "--allow-upgrade", out="again")
    assert (again.ended(within=90), again.verdict().verdict) == (2, "invalid"), again.said()
    assert "the new version was already running on a" in str(again.verdict().findings)
    assert [len(starts(tmp_path, member)) for member in "ab"] == [2, 1]


@nightly
def test_an_irreversible_upgrade_is_reported_and_leaves_every_member_running(place, tmp_path):
    """Only one member tries the old version. After `--accept`, the new version is the system's own."""
    start_persistent(place, ALL, new="one-way")
    run = place.run("trial", "--env=web", "--allow-upgrade")
    assert run.ended() == 3, run.said()
    before = run.verdict()
    advice = run.printed().partition("current state: meshkit-chaos ")[2].splitlines()[0]
    code, out, err = place.command("recover", "web", "--wait=1m")
    assert code == 3
    assert "this version cannot read the data" in " ".join((out + err).split())
    assert sorted(len(starts(tmp_path, member)) for member in "ab") == [2, 6]
    assert len(place.members()) == 2
    code, out, err = place.command(*shlex.split(advice))
    assert code == 0, out + err
    assert sorted(len(starts(tmp_path, member)) for member in "ab") == [2, 6]
    assert (run.verdict().outcome, run.verdict().findings[1:]) == ("completed", before.findings[1:])
    again = place.run("trial", "--env=web", "--allow-upgrade", out="again")
    assert (again.ended(), again.verdict().verdict) == (2, "invalid")


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize(
    ("new", "problem"),
    [
        ("2", ""),
        ("spoils-data", "up was not good"),
        *((new, "of the workload values") for new in ("moves-data", "half-migrated", "drops-data", "dies-later")),
    ],
)
def test_the_restored_version_must_work_and_have_its_data(place, tmp_path, new, problem):
    """A ready member is not enough. Only `--accept` clears such a problem, and a lost write fails the run."""
    write_project(tmp_path, {"to": OTHER}, ONE, {"wait": "1s"}, own="1", other=new, members=["a"])
    add_set_workload(tmp_path)
    assert place.command("env", "up", "web.yaml")[0] == 0
    run = place.run("trial", "--env=web", "--allow-upgrade")
    assert (run.ended(within=90), problem in run.said()) == (3 if problem else 0, True), run.said() + run.printed()
    if new in ("moves-data", "half-migrated", "drops-data"):
        assert (run.verdict().verdict, any(one.lost_writes for one in run.events(ev.ProblemNoted))) == ("fail", True)
    advice = "until you repair its data and run `meshkit-chaos recover web --accept"
    assert (advice in place.command("env", "status", "web")[1]) == bool(problem)
    assert place.command("recover", "web", "--wait=1m")[0] == (3 if problem else 0)
    assert place.command("recover", "web", "--accept", "--wait=1m")[0] == 0


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize(("new", "lose", "code"), [("copies-data", "0s", 3), ("copies-data", "1m", 0), ("2", "0s", 0)])
def test_a_rollback_step_that_loses_writes_leaves_the_system_dirty(place, tmp_path, new, lose, code):
    """The old version has its own values, but not those that the new version accepted."""
    write_project(tmp_path, {"to": OTHER}, ONE, {"wait": "2s"}, BACK, own="1", other=new, members=["a"])
    add_set_workload(tmp_path, lose=lose)
    assert place.command("env", "up", "web.yaml")[0] == 0
    run = place.run("trial", "--env=web", "--allow-upgrade")
    assert run.ended(within=90) == code, run.said() + run.printed()


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize(("seconds", "steps"), [(4, [ALL]), (8, [ALL]), (12, [ONE]), (14, [ONE, BACK]), (14, [ALL, BACK])])
def test_a_restored_version_that_exits_later_is_not_clean(place, seconds, steps):
    """The member gets the new version again."""
    start_persistent(place, *steps, new=f"old-lasts-{seconds}")
    run = place.run("trial", "--env=web", "--allow-upgrade")
    assert (run.ended(within=120), "exited soon after its start" in run.said()) == (3, True), run.said()
    assert len(place.members()) == 2


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize(("new", "code"), [("one-way", 3), ("old-lasts-4", 1)])
def test_a_failed_rollback_step_leaves_every_member_running(place, new, code):
    """The members that the scenario itself has broken get the new version again, unless a restart repairs them."""
    start_persistent(place, ALL, BACK, {"wait": "6s"}, new=new)
    run = place.run("trial", "--env=web", "--allow-upgrade")
    assert (run.ended(within=150), len(place.members())) == (code, 2), run.said()
    assert place.command("recover", "web", "--accept", "--wait=1m")[0] == 0


@nightly
def test_an_interrupted_check_of_the_restored_version_is_repeated(place, tmp_path):
    """The runner is killed after the old version has started, and before it exits."""
    start_persistent(place, ONE, new="old-lasts-14")
    run = place.run("trial", "--env=web", "--allow-upgrade")
    wait_for(lambda: len(starts(tmp_path, "a")) == 3, within=90, what=run.said)
    time.sleep(1)  # the restart ends, and the check begins
    os.kill(run.hang(), signal.SIGKILL)
    run.ended(within=120)
    assert place.command("recover", "web", "--wait=2m", within=240)[0] == 3
    assert len(place.members()) == 2


@nightly
def test_the_watchdog_keeps_the_versions_after_a_refused_acceptance(place, tmp_path, monkeypatch):
    """The user has asked for the new version, so no member may be downgraded in the background."""
    start_persistent(place, ALL, new="one-way")
    run = place.run("trial", "--env=web", "--allow-upgrade")
    assert run.ended(within=90) == 3, run.said()
    os.kill(run.watchdog, signal.SIGKILL)  # the test makes its next attempt, without the delay
    broken = place.members()[0].pid
    Path(f"/proc/{broken}/cwd/values").unlink()
    Path(f"/proc/{broken}/cwd/values").symlink_to("/absent/values")
    os.kill(broken, signal.SIGKILL)
    assert place.command("recover", "web", "--accept", "--wait=1m")[0] == 3
    before = {member: len(starts(tmp_path, member)) for member in "ab"}
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.setattr("tempfile.tempdir", str(place.temporary))
    options = RecoveryOptions(writer="watchdog", reason="", owner_changes=OwnerChanges(read_events(run.folder)))
    assert asyncio.run(undo_run(run.folder, SystemClock(), options)).left
    assert [line for member in "ab" for line in starts(tmp_path, member)[before[member] :] if line.startswith("1 ")] == []


def release_source(folder: Path, old: dict[str, str], new: dict[str, str], **keys) -> Path:
    """Tag a project without a build step, commit the ``new`` files, and return the environment file."""
    (chaos := folder / "chaos").mkdir(parents=True)
    write_project(chaos, {"from": "last-release"}, ONE, binaries={"server": {"path": "../app", "native": "any"}}, **keys)
    git(folder, "init", "--quiet")
    for version, files in enumerate((old, new)):
        for name, text in (files | {"app/main.py": str(version)}).items():
            (folder / name).parent.mkdir(exist_ok=True)
            (folder / name).write_text(text)
        git(folder, "add", ".")
        commit(folder, f"v1.{version}")
    return chaos / "web.yaml"


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("file", "project", "outcome"),
    [
        ("requirements.txt", "inputs: [../requirements.txt]", "rejected"),
        ("conf/a.ini", "", "rejected"),
        ("requirements.txt", "", "named"),
        ("tests/test_app.py", "test_inputs: [../tests]", "ignored"),
    ],
)
def test_a_release_must_not_silently_run_with_newer_files(tmp_path, monkeypatch, file, project, outcome):
    """Only a declared file prevents the run, and only if the release has its own version of that file."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    old = {file: "1", "chaos/chaos-project.yaml": f"version: 1\n{project}"}
    path = release_source(tmp_path / "own", old, {file: "2", "conf/new.ini": ""}, env={"A": "${environment.dir}/../conf"})
    with pytest.raises(CannotRun, match=file) if outcome == "rejected" else contextlib.nullcontext():
        chosen = with_last_release(load_environment_if_valid(path)).upgrade.old
        assert (chosen.release, "conf/new.ini" in chosen.warnings[0]) == ("v1.0", True)
        assert (file in str(chosen.warnings)) == (outcome == "named")


@nightly
def test_a_new_version_that_exits_after_a_few_seconds_fails(place, tmp_path):
    """The run waits for that, although its objective is decided earlier."""
    write_project(tmp_path, {"from": OTHER}, ALL, own="dies-later")
    scenarios = tmp_path / "chaos-scenarios.yaml"
    scenarios.write_text(scenarios.read_text().replace('"3s"', '"1s"'))
    run = place.run("trial")
    assert run.ended() == 1, run.said()
    assert run.events(ev.StartFailed)


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("new", "then", "unready"),
    [
        ("turns-unready", [BACK], "a"),
        ("turns-unready", [], "a"),
        ("turns-unready", [{"fault": "restart", "target": {"names": ["a"]}}, BACK], "a"),
        ("harms-peer", [BACK], "b"),
        ("harms-peer", [ALL], "b"),
        ("briefly-unready", [BACK], ""),
    ],
)
def test_a_later_step_does_not_hide_an_unready_member(place, tmp_path, new, then, unready):
    """The objective's own probe keeps passing."""
    write_project(
        tmp_path, {"from": OTHER}, ONE, {"wait": "3s"}, *then, own=new, ready={"http": {"url": URL + "ready"}, "within": "5s"}
    )
    run = place.run("trial")
    assert run.ended(within=90) == (1 if unready else 0), run.said()
    assert (f"{unready} was no longer ready" in str(run.verdict().findings)) == bool(unready)


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize(("seconds", "verdict"), [(0.5, "fail"), (4, "inconclusive")])
def test_only_a_long_stall_of_the_runner_excuses_an_unready_member(place, tmp_path, seconds, verdict):
    """The stall happens while the run waits for the member."""
    ready = {"http": {"url": URL + "ready"}, "within": "20s"}
    write_project(tmp_path, {"from": OTHER}, ONE, {"wait": "3s"}, BACK, own="turns-unready", ready=ready)
    run = place.run("trial")
    wait_for(lambda: "waiting up to" in run.said(), within=60, what=run.said)
    runner = run.hang()
    time.sleep(seconds)  # the length of the stall
    os.kill(runner, signal.SIGCONT)
    run.ended(within=90)
    assert (bool(run.events(ev.RunnerStalled)), run.verdict().verdict) == (True, verdict), run.said()


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize("second", [{"fault": "kill", "hold": "1s"}, {"fault": "restart"}, {"fault": "stop", "hold": "1s"}])
def test_a_second_fault_does_not_hide_an_unready_member(place, tmp_path, second):
    """The first fault may be the cause, so the result is inconclusive."""
    steps = ONE, {"fault": "restart", "target": {"names": ["b"]}}, {"wait": "3s"}, second | {"target": {"names": ["a"]}}, BACK
    write_project(
        tmp_path, {"from": OTHER}, *steps, own="turns-unready", ready={"http": {"url": URL + "ready"}, "within": "5s"}
    )
    run = place.run("trial")
    assert (run.ended(within=90), [one.during for one in run.events(ev.StartFailed)]) == (2, [("restart",)]), run.said()


@nightly
def test_a_member_that_is_unready_under_another_fault_gives_no_verdict(place, tmp_path):
    """The other fault may be the cause."""
    freeze = {"fault": "pause", "target": {"names": ["b"]}}
    write_project(tmp_path, {"from": OTHER}, freeze, ONE, {"wait": "3s"}, BACK, own="turns-unready", members=[*"abcde"])
    run = place.run("trial")
    run.ended(within=90)
    assert not run.events(ev.StartFailed)
    assert any(one.rules_out_pass for one in run.events(ev.ProblemNoted))
    assert run.verdict().verdict != "pass"
    assert "a was no longer ready" in run.said()


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize("new", ["turns-unready", "dies-later"])
def test_an_unready_canary_stops_the_upgrade_of_a_running_system(place, tmp_path, new):
    """The other member is never restarted."""
    start_persistent(place, ONE, {"wait": "5s"}, ALL, new=new)
    run = place.run("trial", "--env=web", "--allow-upgrade")
    run.ended(within=120)
    assert (run.verdict().verdict, run.verdict().environment) == ("fail", "clean"), run.said()
    assert ([one[0] for one in starts(tmp_path, "a")], starts(tmp_path, "b")) == (["1", new[0], "1"], ["1 - own"])


def run_pack(place: Sandbox, *arguments: str) -> list[tuple[str, str]]:
    """Run scenarios of the pack in the sandbox, and return the scenario and verdict of each run."""
    shutil.rmtree(place.folder / "out", ignore_errors=True)
    place.command("run", *arguments, "--out=out", within=1500)
    return [(one["scenario"], one["verdict"]) for one in json.loads((place.folder / "out/verdict.json").read_bytes())["runs"]]


@nightly
@pytest.mark.skipif(not Path("/usr/bin/etcd").exists(), reason="needs Debian's etcd-server")
def test_etcd_upgrades_under_load_and_rejects_a_late_rollback(place, tmp_path):
    """The report quotes etcd's own reason."""
    place.command("init", "--mesh=etcd")
    assert dict(run_pack(place, "--file=chaos-scenarios-upgrade.yaml")) == {
        "new-version": "pass",
        "mixed-leader-killed": "pass",
        "early-rollback": "pass",
        "late-rollback": "fail",
    }
    assert all("invalid downgrade" in (tmp_path / "out" / name).read_text() for name in ("report.html", "summary.md"))


def run_until_decided(place: Sandbox, file: str) -> dict[str, str]:
    """Return each scenario's verdict. An inconclusive one runs again, because a busy machine leaves gaps in the samples."""
    verdicts = dict(run_pack(place, f"--file={file}"))
    for _ in range(2):
        if undecided := [name for name, verdict in verdicts.items() if verdict == "inconclusive"]:
            verdicts.update(run_pack(place, *undecided, f"--file={file}"))
    return verdicts


def release_stand_in(place: Sandbox, change: str) -> None:
    """Tag the MeshKit pack as a release, then replace the line that sets the stand-in's wire format."""
    place.command("init", "--mesh=meshkit")
    commit(place.folder, "v1.0")
    program = place.folder / "meshkit_stand_in.py"
    program.write_text(program.read_text().replace("WIRE_FORMAT = 1", change))


@nightly
def test_a_compatible_stand_in_passes_the_upgrade_scenarios(place):
    """Its digest differs, but not its behaviour."""
    release_stand_in(place, "WIRE_FORMAT = 2 - 1")
    assert [*run_until_decided(place, "chaos-scenarios-upgrade.yaml").values()] == ["pass"] * 3


@nightly
def test_a_changed_wire_format_fails_every_upgrade(place):
    """Five seeds choose different members to go first."""
    release_stand_in(place, "WIRE_FORMAT = 2")
    for seed in range(5):
        assert run_pack(place, "new-version", "--file=chaos-scenarios-upgrade.yaml", f"--seed={seed}") == [
            ("new-version", "fail")
        ]


@pytest.mark.sample(1)
@nightly
@pytest.mark.parametrize("topic", ["", "-fencing", "-network"])
def test_a_changed_wire_format_passes_every_scenario_of_one_version(place, topic):
    """Only the upgrade can find such a change. Scenarios with known failures fail either way."""
    release_stand_in(place, "WIRE_FORMAT = 2")
    known = {entry["scenario"] for entry in yaml.safe_load((place.folder / "chaos-gate.yaml").read_text())["known_failures"]}
    verdicts = run_until_decided(place, f"chaos-scenarios{topic}.yaml")
    assert {verdict for scenario, verdict in verdicts.items() if scenario not in known} == {"pass"}, verdicts
