"""Tests that the first release and the current version can write to one index concurrently without losses or errors."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from fake_github import FakeGitHub
from fake_slack import FakeSlack
from history_builder import RENAMED, SPREAD, all_results, evidence_of, make_variant, simulate_crash, write_results_dir
from pipeline_storm import CAUSES, ROUTES, TOKENS, write_failed_results
from postgres_server import run_postgres
from threaded_server import serve_in_thread
from writer_processes import start_writer

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.history.injection_window_grouping import distinct_windows
from meshkit_chaos.history.storage_url_opener import open_history_at
from meshkit_chaos.history.verification_and_index_rebuild import verify_history
from unpacking import untar

pytestmark = pytest.mark.slow

FIRST_RELEASE = "debb4f9"
ROOT = Path(__file__).parents[2]


@pytest.fixture(scope="module")
def first(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Extract the first release's source from git and return its directory."""
    packed = subprocess.run(
        ["git", "archive", "--format=tar", FIRST_RELEASE, "src"], cwd=ROOT, capture_output=True, check=False, timeout=60
    )
    if packed.returncode != 0:
        pytest.skip(f"git has no {FIRST_RELEASE} here: the checkout is shallow, or there is none")
    folder = tmp_path_factory.mktemp("first")
    (folder / "src.tar").write_bytes(packed.stdout)
    untar(folder / "src.tar", folder)
    return folder / "src"


@pytest.fixture(params=["sqlite", "postgresql"])
def location(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[str]:
    if request.param == "sqlite":
        yield str(tmp_path / "h")
    else:
        with run_postgres() as url:
            yield url


def run_with_version(source: Path, folder: Path, location: str, *arguments: str) -> str:
    """Run a command with the version whose code is in ``source``, and return its stdout."""
    given = ["--history", location, "--artifacts", str(folder / "artifacts")]
    done = subprocess.run(
        [sys.executable, "-m", "meshkit_chaos", *arguments, *given],
        env={**os.environ, **TOKENS, "PYTHONPATH": str(source)}, cwd=folder,
        capture_output=True, text=True, check=False, timeout=300,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def import_with_both_versions(location: str, folder: Path, first: Path, outs: Sequence[Path]) -> None:
    """Import half of the directories with each version, concurrently."""
    writers = [start_writer(location, folder / "artifacts", outs[0::2], threads=4, source=first)]
    writers += [start_writer(location, folder / "artifacts", outs[1::2], threads=4)]
    for process in writers:
        out, error = process.communicate(timeout=300)
        assert (process.returncode, error, set(out.split())) == (0, b"", {b"new"})


def test_the_first_release_and_this_one_write_one_index(location: str, tmp_path: Path, first: Path) -> None:
    """Each version sees what the other wrote, but only the current one records former ids and injection offsets."""
    states = [make_variant(evidence_of(RENAMED if number < 8 else SPREAD), number) for number in range(12)]
    outs = [write_results_dir(state, tmp_path / "outs" / f"{number:02d}") for number, state in enumerate(states)]
    run_with_version(first, tmp_path, location, "history", "import", str(outs[0]))
    import_with_both_versions(location, tmp_path, first, outs[1:])
    with open_history_at(location, SystemClock(), artifacts=str(tmp_path / "artifacts")) as history:
        known = {one.invocation: one.was for one in all_results(history)}
        assert sorted(known.values()) == [""] * 9 + ["leader-crashed"] * 3
        assert sorted(distinct_windows([one]) for one in all_results(history)) == [(0,)] * 10 + [(10**10,)] * 2
        listing = run_with_version(first, tmp_path, location, "history", "list", "--format", "json")
        assert all(name in listing for name in known)
        assert verify_history(history).problems == ()


def test_updates_and_prunes_of_one_version_hold_for_the_other(location: str, tmp_path: Path, first: Path) -> None:
    """A run that the first release updates keeps its former id, and a failure that it prunes leaves no summary, as before."""
    whole = evidence_of(RENAMED)
    before, after = write_results_dir(simulate_crash(whole), tmp_path / "before"), write_results_dir(whole, tmp_path / "after")
    rules = ("--keep", "0s", "--keep-failing", "0s", "--keep-last", "0", "--yes")
    with open_history_at(location, SystemClock(), artifacts=str(tmp_path / "artifacts"), create=True) as history:
        history.add(before)
        run_with_version(first, tmp_path, location, "history", "import", str(after))
        assert [(one.verdict, one.was) for one in all_results(history)] == [("fail", "leader-crashed")]
        run_with_version(first, tmp_path, location, "history", "prune", *rules)
        assert (all_results(history), history.pruned_failures()) == ((), ())
        history.add(after)
        assert [one.was for one in all_results(history)] == ["leader-crashed"]


def test_both_versions_notify_each_cause_once(location: str, tmp_path: Path, first: Path) -> None:
    """When both versions decide and send concurrently from one outbox, each cause gets one ticket and one message."""
    outs = [str(out) for out in write_failed_results(tmp_path / "outs", 6 * len(CAUSES))]
    tracker, chat = FakeGitHub(token=TOKENS["TRACKER_TOKEN"]), FakeSlack(token=TOKENS["CHAT_TOKEN"])
    run_with_version(first, tmp_path, location, "history", "import", outs[0])
    with serve_in_thread(tracker) as tracker_url, serve_in_thread(chat) as chat_url, ThreadPoolExecutor() as pool:
        (tmp_path / "chaos-notify.yaml").write_text(ROUTES.format(tracker=tracker_url, chat=chat_url))
        older = pool.submit(run_with_version, first, tmp_path, location, "notify", "send", *outs[0::2])
        run_with_version(ROOT / "src", tmp_path, location, "notify", "send", *outs[1::2])
        older.result()
    assert (len(tracker.issues), len(chat.messages)) == (len(CAUSES), len(CAUSES))
    with open_history_at(location, SystemClock(), artifacts=str(tmp_path / "artifacts")) as history:
        assert (len(history.invocations()), verify_history(history).problems) == (len(outs), ())


@pytest.mark.parametrize("scheme", ["", "git:"])
def test_first_release_shares_a_remote_with_records(first: Path, tmp_path: Path, scheme: str) -> None:
    """Each version pushes a pass, and pulls the other's without errors."""
    if scheme:
        subprocess.run(["git", "init", "--quiet", "--bare", tmp_path / "remote"], check=True)
    remote = f"{scheme}{tmp_path / 'remote'}"
    for number, source in enumerate((ROOT / "src", first, ROOT / "src")):
        out = write_results_dir(make_variant(evidence_of(), number), tmp_path / str(number) / "out")
        assert run_with_version(source, out.parent, "h", "history", "pull", remote).startswith(f"{number} invocation")
        run_with_version(source, out.parent, "h", "history", "import", "out")
        assert run_with_version(source, out.parent, "h", "history", "push", remote).startswith("1 invocation")
