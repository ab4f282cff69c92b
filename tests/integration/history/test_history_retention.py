"""``history prune`` drops old bundles from every kind of history, and keeps their results for ever."""

import json
import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.history.opening import open_remote_store
from tests.support.history.history_builder import (
    SECOND,
    TWO_SCENARIOS,
    add_invocation,
    all_results,
    evidence_of,
    open_test_history,
)
from tests.support.run.in_process_cli import command

DAY = 86_400 * SECOND


@pytest.fixture
def history(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with open_test_history(Path("chaos-history")) as opened:
        yield opened


def add(history, days, text=None, **labels):
    return add_invocation(history, evidence_of(text), at=SystemClock().wall_ns() - days * DAY, **labels)


def prune(*words):
    done = command("history", "prune", *words, "--format=json")
    assert done.code == 0, done.err
    return {one["invocation"] for one in json.loads(done.out)["invocations"] if one["goes"]}


def test_failures_are_kept_longer_than_passes(history):
    """By default, the bundle of a pass is dropped after 90 days, and any other after a year."""
    add(history, 89), add(history, 364, TWO_SCENARIOS)
    assert {add(history, 91), add(history, 366, TWO_SCENARIOS)} == prune("--keep-last=0")
    assert len(history.store.names("runs")) == 4, "nothing is dropped without --yes"


def test_last_and_labelled_bundles_are_kept(history):
    """Each cluster keeps its newest bundles, but a cluster name that was used only once keeps nothing."""
    add(history, 1, cluster="us"), add(history, 400, cluster="eu"), add(history, 402, cluster="eu", version="1")
    going = {add(history, 401, cluster="eu"), add(history, 403, cluster="kind-7")}
    assert prune("--keep-last=1", "--keep-subject=version") == going


@pytest.mark.parametrize("remote", ["share", "git:share.git"])
def test_dropped_bundles_keep_their_results_and_do_not_return(history, remote):
    """Results survive a prune, a rebuild and a pull, and neither a push nor a pull brings the bundles back."""
    subprocess.run(["git", "init", "--quiet", "--bare", "share.git"], check=True)
    new, old = add(history, 1), {add(history, 400, TWO_SCENARIOS), add(history, 401)}
    before = all_results(history)
    assert command("history", "push", remote).code == 0
    assert prune(remote, "--keep-last=0", "--yes") == old
    assert command("history", "push", remote).code == 0
    with open_remote_store(remote) as store:
        assert [name for name in store.names() if name.startswith("runs/")] == [history.bundle_of(new)]
    assert prune("--keep-last=0", "--yes") == old
    for words in (("pull", remote), ("verify",), ("rebuild",), ("verify",)):
        assert [command("history", *words, f"--history={name}").code for name in ("chaos-history", "other")] == [0, 0]
    with open_test_history(Path("other")) as other:
        assert all_results(other) == all_results(history) == before
        assert other.store.names("runs") == history.store.names("runs") == {history.bundle_of(new)}


def test_bundle_without_a_record_gets_one_before_it_is_dropped(history):
    """A history of an earlier release has no records, and loses no result when its index is rebuilt after a prune."""
    old = add(history, 400, TWO_SCENARIOS)
    before = all_results(history)
    history.store.change(dict.fromkeys(history.store.names("records")))
    assert prune("--yes") == {old}
    assert command("history", "rebuild", "--history=new", "--artifacts=chaos-history/artifacts").code == 0
    with open_test_history(Path("new")) as rebuilt:
        assert all_results(rebuilt) == before


def test_pruned_history_moves_to_a_new_remote(history):
    """The new remote gets the records and the markers, so its readers do not take the dropped bundles for lost."""
    add(history, 400, TWO_SCENARIOS)
    prune("--yes")
    assert (command("history", "push", "share").code, command("history", "pull", "share", "--history=other").code) == (0, 0)
    assert command("history", "verify", "--history=other").code == 0
