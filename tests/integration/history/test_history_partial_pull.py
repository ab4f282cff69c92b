"""``history pull --passes-since`` skips old passes without changing what the gate and the notifications see."""

import json
import shutil
import subprocess
from pathlib import Path
from random import Random

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.gate.backtest import pass_window
from meshkit_chaos.gate.evidence import sources
from meshkit_chaos.gate.policy.model import FailureLimit, Policy, Requirement
from meshkit_chaos.history.files.bundles import collect_evidence, invocation_of
from meshkit_chaos.history.files.logs import log_archive_name
from meshkit_chaos.history.remote import selection
from meshkit_chaos.history.remote.transfer import push
from meshkit_chaos.history.stores.folder import FolderStore
from meshkit_chaos.notify.decisions.recurrence import BRANCH_RESULT_LIMIT, TOTAL_RESULT_LIMIT
from meshkit_chaos.slo import Duration
from tests.support.gate.life_oracle import Scenario
from tests.support.gate.sample_project import MESH, SCENARIO, SCENARIOS
from tests.support.history.history_builder import (
    LOG,
    SECOND,
    START,
    add_invocation,
    make_variant,
    open_test_history,
    simulate_crash,
    write_results_dir,
)
from tests.support.run.in_process_cli import command

DAY = 86_400 * SECOND
POLICY = 'version: 1\nmatch: commit\nsimulated: accepted\nrequirements: [{id: all, scenarios: ["*"]%s}]\n'


def days_ago(days):
    return SystemClock().wall_ns() - int(days * DAY)


def pull_into(history, *options, remote="remote"):
    """Pull with the command, and return the ids of the history's invocations."""
    done = command("history", "pull", remote, "--history", history, *options)
    assert done.code == 0, done.err
    with open_test_history(Path(history)) as opened:
        return set(opened.bundles())


def git(*arguments):
    words = ["git", "-c", "user.name=Jo", "-c", "user.email=jo@example.org", *arguments]
    return subprocess.run(words, check=True, capture_output=True, text=True).stdout.strip()


def write_project(*, limit=2, takes=1, scenario="leader-killed"):
    Path("mesh.yaml").write_text(MESH % takes)
    Path("chaos-scenarios.yaml").write_text(SCENARIOS + SCENARIO.format(one=Scenario(0, scenario, limit)))


@pytest.fixture(scope="module")
def recorded(tmp_path_factory):
    """The evidence of each type of invocation. ``raised`` passes only because its limit is higher."""
    changes = {"pass": {}, "fail": {"takes": 3}, "raised": {"takes": 3, "limit": 5}, "other": {"scenario": "other"}}
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("recorded"))
        patch.setenv("MESHKIT_CHAOS_STATE", str(Path("state").absolute()))
        for name, change in changes.items():
            write_project(**change)
            file = shutil.copy("chaos-scenarios.yaml", "generated.yaml") if name == "other" else "chaos-scenarios.yaml"
            assert command("run", "--file", file, "--out", name, "--seed", 1, "--subject", "version=1").code == (name == "fail")
        return {name: collect_evidence(Path(name)) for name in changes}


@pytest.fixture(scope="module")
def green_nights(recorded, tmp_path_factory):
    """A remote with passes from 1 to 65 days ago, and their ids, newest first."""
    folder = tmp_path_factory.mktemp("green")
    with open_test_history(folder / "source") as history:
        ids = [
            add_invocation(history, recorded["pass"], at=days_ago(day), branch="main", commit=f"{day:07d}abc")
            for day in range(1, 66)
        ]
        push(history, FolderStore(folder / "remote"))
    return folder / "remote", ids


@pytest.fixture
def nights(green_nights, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shutil.copytree(green_nights[0], "remote")
    return green_nights[1]


def publish(evidence, *, age, branch="main", **labels):
    with open_test_history(Path("source")) as history:
        invocation = add_invocation(history, evidence, at=days_ago(age), branch=branch, **labels)
        push(history, FolderStore(Path("remote")))
    return invocation


def create_commits(count, requirement=""):
    write_project()
    Path("chaos-gate.yaml").write_text(POLICY % requirement)
    git("init", "--quiet", "--initial-branch=main")
    for number in range(count):
        Path("code").write_text(str(number))
        git("add", "code", "mesh.yaml", "chaos-gate.yaml", "chaos-scenarios.yaml")
        git("commit", "--message", "Change")
    return git("rev-list", "HEAD").split()


def decide(history, commit, options=("--policy-ref", "main")):
    done = command("gate", "check", *options, "--history", history, "--subject", f"commit={commit}", "--format", "json")
    return done.code, [(item["scenario"], item["code"]) for item in json.loads(done.out)["items"]]


def test_only_needed_records_and_the_builds_bundles_are_pulled(nights, recorded):
    """Failures, crashes, a named commit and the last results of other scenarios, branches and clusters arrive at any age."""
    needed = {
        publish(recorded["fail"], age=400),
        publish(simulate_crash(recorded["pass"], torn=b""), age=401),
        publish(recorded["other"], age=402),
        publish(recorded["pass"], age=403, branch="release/1"),
        publish(recorded["pass"], age=404, cluster="east"),
    }
    assert pull_into("job", "--passes-since", "300h", "--commit", "0000064AB") == {*nights[:12], nights[63], *needed}
    assert [invocation_of(name) for name in FolderStore(Path("job/artifacts")).names("runs")] == [nights[63]]
    assert command("history", "verify", "--history", "job").code == 0
    assert pull_into("job") == {*nights, *needed}
    assert len(FolderStore(Path("job/artifacts")).names("runs")) == len(nights) + len(needed)


def test_a_failing_line_gets_its_whole_streak(nights, recorded):
    """Notifications read 60 results, and a gap in them would name a wrong first bad commit."""
    failed = publish(recorded["fail"], age=0, commit="new")
    assert pull_into("job", "--passes-since", "11d", "--commit", "new") == {failed, *nights[:59]}


def test_old_failures_are_bounded(nights, recorded):
    """Only ten old failures of one kind are pulled, unless they are close to the build's own first result."""
    failed = [publish(recorded["fail"], age=100 + day, commit=f"old-{day}") for day in range(12)]
    assert pull_into("job", "--passes-since", "11d", "--commit", "new") & set(failed) == set(failed[:10])
    assert pull_into("job", "--passes-since", "11d", "--commit", "old-0") >= set(failed)


@pytest.mark.sample(2)
@pytest.mark.parametrize("crash_is_pushed", [True, False])
def test_recovered_state_of_a_crash_is_not_skipped(nights, recorded, crash_is_pushed):
    """An old invocation passes whether its crashed state is in the remote or only in the local history."""
    whole = make_variant(recorded["pass"], (days_ago(100) - START) // SECOND)
    whole[LOG] = whole[LOG].replace(b'{"version":"1"}', b'{"branch":"main"}')
    for name, state in (("first" if crash_is_pushed else "job", simulate_crash(whole)), ("second", whole)):
        with open_test_history(Path(name)) as history:
            history.add(write_results_dir(state, Path(f"out-{name}")))
            if name != "job":
                push(history, FolderStore(Path("remote")))
    assert nights[-1] not in pull_into("job", "--passes-since", "1h")
    with open_test_history(Path("job")) as job:
        assert {one.verdict for one in job.invocations()} == {"pass"}


def test_bundles_without_records_are_pulled_until_a_push_adds_them(nights):
    """A remote of an earlier release opens whole, and the first push migrates it."""
    shutil.rmtree("remote/records")
    assert pull_into("first", "--passes-since", "1h") == set(nights)
    assert command("history", "push", "remote", "--history", "first").code == 0
    assert pull_into("second", "--passes-since", "1h") == set(nights[:10])


def test_no_logs_does_not_read_log_archives(recorded, tmp_path, monkeypatch):
    """A damaged log archive is an error only for a pull that takes logs."""
    monkeypatch.chdir(tmp_path)
    invocation, remote = publish(recorded["fail"], age=1), FolderStore(Path("remote"))
    remote.add({log_archive_name(name): b"damaged" for name in remote.names("runs")})
    assert pull_into("job", "--no-logs") == {invocation}
    assert command("history", "pull", "remote").code == 2


@pytest.mark.sample(2)
@pytest.mark.parametrize("options", [("soon",), ("-1d",), ("30d", "--since", "30d")])
def test_invalid_window_is_rejected(tmp_path, options):
    """The window must be a duration, and excludes ``--since``."""
    assert command("history", "pull", tmp_path, "--history", tmp_path / "h", "--passes-since", *options).code == 4


@pytest.mark.sample(1)
@pytest.mark.parametrize(("kind", "options"), [("raised", ()), ("raised", ("--commit", "main")), ("fail", ()), ("other", ())])
def test_old_results_that_close_the_gate_are_pulled(nights, recorded, kind, options):
    """An old failure, pass under a raised limit, or scenario of a generated file blocks a build that ``--since`` releases."""
    (commit,) = create_commits(1)
    publish(recorded[kind], age=200, commit="earlier" if kind == "other" else commit[:9])
    publish(recorded["pass"], age=0.1, commit=commit)
    pull_into("job", "--since", "2d")
    assert decide("job", commit)[0] == 0
    assert nights[-1] not in pull_into("job", "--passes-since", "30d", *options)
    assert decide("job", commit)[0] == (2 if kind == "other" else 1)


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.nightly) for seed in range(2, 30))])
def test_partial_and_full_pulls_give_the_same_decisions(nights, recorded, seed):
    """Random results of several commits, branches and clusters are decided alike, with and without ``--policy-ref``."""
    rng = Random(seed)
    commits = create_commits(4, rng.choice(["", "", ", runs: 2, fresh: 25d", ", failures: {at_most: 0, nights: 25}"]))
    for _ in range(12):
        kind = rng.choices(["pass", "raised", "fail", "other"], [12, 5, 2, 0.5])[0]
        labels = rng.choice([{}, {}, {}, {"branch": "feature"}, {"cluster": "east"}])
        publish(recorded[kind], age=rng.randrange(2, 250) + 0.5, commit=rng.choice(commits)[: rng.choice([7, 40])], **labels)
    for commit in commits[:3]:
        publish(recorded["pass"], age=rng.random(), commit=commit)
    everything = pull_into("full")
    for commit in commits:
        assert pull_into("job", "--passes-since", "30d", "--commit", commit) < everything
        for options in ((), ("--policy-ref", "main")):
            assert decide("job", commit, options) == decide("full", commit, options)


def test_enough_results_are_pulled_for_every_reader():
    """The history cannot import the limits of the gate and the notifications, so it repeats them."""
    assert max(TOTAL_RESULT_LIMIT, BRANCH_RESULT_LIMIT) <= selection.STREAK_LENGTH
    assert sources.MAX_OLD_FAILURES <= selection.LAST_RESULTS
    assert sources.LOOKBACK.ns <= selection.FAILURE_PERIOD_NS


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("requirement", "exercised", "window"),
    [
        ({}, "7d", "11d"),
        ({}, "365d", None),
        ({}, "90d", "91d"),
        ({"fresh": Duration.parse("45d")}, "7d", "46d"),
        ({"failures": FailureLimit(at_most=1, nights=50)}, "7d", "51d"),
        ({"regression": True}, "7d", None),
    ],
)
def test_pass_window_covers_every_period_of_the_policy(requirement, exercised, window):
    """The window is a day longer than the longest period, and a regression check needs the whole history."""
    requirements = (Requirement(id="plain"), Requirement(id="other", **requirement))
    policy = Policy(path="", digest="", requirements=requirements, exercised_within={"raft": Duration.parse(exercised)})
    assert pass_window(policy) == (window and Duration.parse(window))
