"""Damage to a shared history never opens the gate or silences a failure, and ``history repair`` ends it."""

import shutil
from pathlib import Path
from random import Random

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.history.stores.s3 import BucketStore
from meshkit_chaos.verdict.results import read_results
from tests.support.gate.git_repository import git
from tests.support.history.bucket_server import BUCKET, s3_variables, shared_s3_address
from tests.support.notify.fake_slack import FakeSlack
from tests.support.notify.threaded_server import serve_in_thread
from tests.support.thoroughness import thorough

DAMAGES = ("truncate", "delete", "duplicate")
KINDS = ("runs", "records", "runs records", "marks", "deliveries", "decisions", "announcements", "projects", "README.md")
ONLY_NIGHTLY = ("runs", "records", "announcements")
"""The kinds whose damage other tests in this file cover."""


class Branch:
    """The history branch, changed by hand in a clone."""

    def __init__(self, team):
        self._team, self._clone = team, team.folder / "branch"

    def read(self):
        shutil.rmtree(self._clone, ignore_errors=True)
        git("-C", self._team.folder, "clone", "--quiet", "--branch=chaos-history", str(self._team.origin), "branch")
        return {name: (self._clone / name).read_bytes() for name in git("-C", self._clone, "ls-files").split()}

    def change(self, files):
        self.read()
        for name, data in files.items():
            (self._clone / name).parent.mkdir(parents=True, exist_ok=True)
            (self._clone / name).unlink() if data is None else (self._clone / name).write_bytes(data)
        git("-C", self._clone, "add", "--all")
        git("-C", self._clone, "commit", "--quiet", "--message=Damage")
        git("-C", self._clone, "push", "--quiet")

    def save(self):
        tip = git("-C", self._team.origin, "rev-parse", "chaos-history").strip()
        return lambda: git("-C", self._team.origin, "update-ref", "refs/heads/chaos-history", tip)


class Bucket(BucketStore):
    def read_all(self):
        return dict(self.read_many(sorted(self.names())))

    def save(self):
        saved = self.read_all()
        return lambda: self.change(dict.fromkeys(self.names()) | saved)


@pytest.fixture
def remote(request, team, monkeypatch):
    if request.param == "git":
        git("-C", team.origin, "config", "receive.denyNonFastForwards", "true")
        return Branch(team)
    for name, value in s3_variables(shared_s3_address()).items():
        monkeypatch.setenv(name, value)
    url = f"s3://{BUCKET}/{team.folder.name}"
    team.edit("chaos-project.yaml", "git:origin#chaos-history", url)
    return Bucket(url)


@pytest.fixture
def slack(team, monkeypatch):
    fake = FakeSlack()
    monkeypatch.setenv("SLACK_TOKEN", fake.token)
    with serve_in_thread(fake) as address:
        channel = f'{{id: chat, slack: {{channel: C0123456789, token: {{env: SLACK_TOKEN}}, api: "{address}/api"}}}}'
        route = "{id: all, to: [chat]}"
        Path("routes.yaml").write_text(f"version: 1\nchannels: [{channel}]\nroutes: [{route}]\n")
        team.add_settings("name: MeshKit\nroutes: routes.yaml\nspread: 0s")
        yield fake


def run_night(team, name):
    """Run the scenarios of the current commit, and return their results directory."""
    team.ci("run")
    return Path("chaos-results").rename(team.folder / name)


def run_flaky_build(team):
    """Return a commit, and the results of a failure and of a later pass of it."""
    commit = team.push()
    team.slow_down()
    failed = run_night(team, "failed")
    team.git("checkout", ".")
    return commit, failed, run_night(team, "passed")


def change_system(team, old, new):
    team.edit("simulated-mesh.yaml", f"election: {old}ms", f"election: {new}ms")
    return team.push()


def gate(team, commit):
    return team.ci("gate", f"--subject=commit={commit}")


def repair(team):
    """Run the documented command as an operator does, in a checkout without local results."""
    shutil.rmtree("chaos-history", ignore_errors=True)
    assert run(["history", "repair"]) == 0


def damage_file(name, data, how, random):
    if how == "duplicate":  # under a name that is just as valid
        return {name.replace("/20", "/19", 1) if "/20" in name else f"copy-{name}": data}
    return {name: data[: random.randrange(len(data))] if how == "truncate" else None}


@pytest.mark.parametrize(
    ("remote", "seed"),
    [
        pytest.param(kind, seed, marks=[] if (kind, seed) == ("git", 0) else [pytest.mark.nightly])
        for kind in ("git", "s3")
        for seed in range(6)
    ],
    indirect=["remote"],
)
def test_each_kind_of_file_is_damaged_in_turn(team, remote, slack, seed):
    """Three consecutive seeds apply every damage to every kind of file. The failure's own files are the ones damaged."""
    random, (flaky, failed, passed) = Random(seed), run_flaky_build(team)
    assert team.ci("report", str(failed), str(passed)) == 1
    failure = read_results(next(failed.glob("*/invocation.jsonl")).parent).verdict
    good = change_system(team, 1500, 1400)
    assert team.ci("start") == 0
    assert team.ci("report", str(run_night(team, "good"))) == 0
    for words in (["pull"], ["invalidate", failure.runs[0].run, "--reason=noise"], ["push"]):
        assert run(["history", *words]) == 0
    change_system(team, 1400, 5700)
    new, restore = run_night(team, "new"), remote.save()
    files = remote.read_all() if isinstance(remote, Bucket) else remote.read()
    for number, kind in enumerate(KINDS[: -1 if isinstance(remote, Bucket) else None]):
        if kind in ONLY_NIGHTLY and not thorough():
            continue
        how = DAMAGES[(seed + number) % 3]
        if (kind, how) == ("runs records", "delete") and isinstance(remote, Bucket):
            how = "truncate"  # nothing can show that a result existed if all its files are gone
        for folder in kind.split():
            names = sorted(name for name in files if name.startswith(folder))
            name = random.choice([one for one in names if failure.invocation in one] or names)
            remote.change(damage_file(name, files[name], how, random))
        case, sent = f"{how} {kind}", len(slack.messages)
        assert gate(team, flaky) != 0, case
        assert team.ci("report", str(new)) != 0, case
        assert "leader-killed" in str(slack.messages[sent:]), case
        repair(team)
        assert (gate(team, flaky) != 0, gate(team, good)) == (True, 0), case
        assert (run(["history", "pull"]), run(["history", "verify"])) == (0, 0), case
        restore()


@pytest.mark.parametrize("remote", ["git"], indirect=True)
def test_damage_closes_the_gate_only_for_its_build_until_a_copy_is_stored(team, remote, slack):
    """If the record is unreadable too, all builds are closed. Messages name the damage, and a rerun of the job repairs it."""
    first, results = team.push(), run_night(team, "first")
    assert team.ci("report", str(results)) == 0
    files = remote.read()
    second = change_system(team, 1500, 1400)
    assert team.ci("report", str(run_night(team, "second"))) == 0
    for folder, code in (("runs", 0), ("records", 2)):
        remote.change({name: data[:100] for name, data in files.items() if name.startswith(folder)})
        assert (gate(team, first), gate(team, second)) == (2, code)
    assert team.ci("report", str(team.folder / "second")) == 2
    assert "the history is damaged" in str(slack.messages)
    assert team.ci("report", "--store-only", str(results)) == 0
    assert (gate(team, first), gate(team, second)) == (0, 0)


def cut_after_first_line(file):
    file.write_bytes(file.read_bytes().splitlines(keepends=True)[0])


def cut_short(file):
    file.write_bytes(file.read_bytes()[:10])


def replace_by_the_passes(file):
    shutil.copy(min(file.parents[2].glob(f"passed/*/{file.name}")), file)


def lose_with_the_verdict(file):
    file.unlink()
    (file.parents[3] / "verdict.json").unlink()


@pytest.mark.sample(4)
@pytest.mark.parametrize(
    ("pattern", "damage"),
    [
        ("samples/*", cut_short),
        ("journal.jsonl", cut_after_first_line),
        ("journal.jsonl", lose_with_the_verdict),
        *(("invocation.jsonl", how) for how in (cut_after_first_line, cut_short, Path.unlink, replace_by_the_passes)),
    ],
)
def test_failure_that_arrives_damaged_still_blocks(team, slack, pattern, damage):
    """It is notified, and neither a retry nor a repair clears it."""
    flaky, failed, passed = run_flaky_build(team)
    damage(min(failed.rglob(pattern)))
    assert team.ci("report", str(failed), str(passed)) == 1
    assert ("stored, but the gate is closed" in team.log, "leader-killed" in str(slack.messages)) == (True, True)
    repair(team)
    assert gate(team, flaky) == 1


@pytest.mark.parametrize("lost", [("runs", "verdict.json"), ("invocation.jsonl", "verdict.json")])
def test_results_without_any_verdict_keep_the_gate_closed(team, lost):
    """The pass of the second attempt is stored with them, so it does not count as a later one."""
    flaky, failed, passed = run_flaky_build(team)
    for name in lost:
        next(failed.glob(f"*/{name}")).rename(team.folder / name)
    assert (team.ci("report", str(failed), str(passed)), gate(team, flaky)) == (2, 2)


@pytest.mark.parametrize("has_copy", [False, True])
def test_deleted_record_of_a_pruned_failure_still_blocks(team, has_copy):
    """The repair restores it from the local history, or else keeps the commit blocked by the marker's name."""
    shared = team.folder / "shared"
    _, failed, passed = run_flaky_build(team)
    assert run(["history", "import", *map(str, (*failed.iterdir(), *passed.iterdir()))]) == 0
    assert run(["history", "push", str(shared)]) == 0
    assert run(["history", "prune", str(shared), "--keep=0s", "--keep-failing=0s", "--keep-last=0", "--yes"]) == 0
    next(file for file in shared.rglob("records/*/*/*") if "-pass." not in file.name).unlink()
    assert run(["history", "repair", str(shared), *([] if has_copy else ["--history=empty"])]) == 0
    assert (run(["history", "pull", str(shared), "--history=new"]), run(["history", "verify", "--history=new"])) == (0, 0)
    assert run(["gate", "check", "--history=new", "--subject=commit=HEAD"]) == (1 if has_copy else 2)


def test_conflicting_copies_close_the_gate_until_the_repair(team):
    """Two jobs store different versions of one invocation."""
    commit, results = team.push(), run_night(team, "results")
    assert team.ci("report", str(results)) == 0
    (log,) = results.glob("*/invocation.jsonl")
    log.write_bytes(log.read_bytes().replace(b'"tool":"', b'"tool":"0', 1))
    team.ci("report", "--store-only", str(results))
    assert (gate(team, commit), "contradicts" in Path("chaos-gate/decision.md").read_text()) == (2, True)
    repair(team)
    assert gate(team, commit) == 0


def test_repair_does_not_forget_an_announcement(team):
    """The announced run may have failed, so a later pass does not open the gate."""
    team.edit("chaos-project.yaml", "git:origin#chaos-history", str(team.folder / "shared"))
    commit = team.push()
    assert (team.ci("report", str(run_night(team, "first"))), team.ci("start")) == (0, 0)
    (announcement,) = (team.folder / "shared/artifacts/announcements").rglob("*.json")
    announcement.write_bytes(b"{")
    repair(team)
    assert (run(["history", "verify"]), gate(team, commit)) == (0, 2)
    assert team.ci("report", str(run_night(team, "second"))) == 2
    assert "history invalidate" in team.log


def test_unreachable_history_does_not_silence_a_failure(team, slack):
    """The job fails, and the gate is closed although the job's own results passed."""
    team.edit("chaos-project.yaml", "git:origin#", f"git:{team.folder}/gone.git#")
    team.push()
    assert team.night() == (0, 2)
    team.slow_down()
    team.push()
    assert team.night() == (1, 1)
    assert "leader-killed" in str(slack.messages)


def test_report_drops_old_bundles_if_the_project_says_so(team):
    """The gate still decides from the record."""
    team.add_settings("keep_bundles: 1ms")
    team.push()
    assert team.night() == (0, 0)
    assert {name.partition("/")[0] for name in Branch(team).read()} & {"runs", "dropped"} == {"dropped"}
    assert team.ci("gate") == 0
