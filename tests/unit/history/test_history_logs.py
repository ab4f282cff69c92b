"""Tests that member logs in the history are size-limited, separate from the evidence, and only those that a run collected."""

import contextlib
import gzip
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.files import logs as kept_logs
from meshkit_chaos.history.files.bundles import collect_evidence
from meshkit_chaos.history.files.logs import (
    LogArchive,
    LogFileInfo,
    bundle_of_logs,
    collect_logs,
    fetch_log_archive,
    log_archive_name,
    pack_logs,
    unpack_logs,
)
from meshkit_chaos.history.maintenance.verification import rebuild_index, verify_history
from meshkit_chaos.history.remote.transfer import pull, push
from meshkit_chaos.history.store import History
from meshkit_chaos.history.stores.folder import FolderStore
from tests.support.history.history_builder import (
    JOURNAL,
    SECOND,
    START,
    evidence_of,
    make_variant,
    open_test_history,
    prune_history,
    write_results_dir,
)
from tests.support.history.hostile_archives import HOSTILE_TARS, tar_of
from tests.support.history.log_builder import RUN_DIR, with_logs, write_results_with_logs
from tests.support.thoroughness import examples

DAY = 86_400 * 10**9
BUNDLE = "runs/2026/01/01KDVDNA006AZDBMR4JV1NWV0A-0123456789abcdef.tar.gz"
TWO_LOGS = {"node-1/node-1.log": b"2026-01-01T00:00:01Z up\n", "node-2/data/server.log": b"x\n" * 9}


def stored_logs(history: History) -> LogArchive | None:
    """Return the logs of the history's only invocation, or None."""
    (invocation,) = history.bundles()
    found = fetch_log_archive(history.database, history.store, invocation)
    return unpack_logs(*found) if found is not None else None


def collect_logs_from(out: Path) -> LogArchive:
    return collect_logs(out, collect_evidence(out))


def test_logs_are_stored_beside_their_bundle(tmp_path: Path) -> None:
    """Member logs are read back unchanged, and the bundle is the same as without the log files."""
    with open_test_history(tmp_path / "history") as history:
        added = history.add(write_results_with_logs(tmp_path / "out", TWO_LOGS))
        found = stored_logs(history)
        assert found is not None
        assert found.data == {f"{RUN_DIR}/logs/{name}": data for name, data in TWO_LOGS.items()}
        assert [one.member for one in found.files] == ["node-1", "node-2"]
        assert log_archive_name(added.bundle) in history.store.names()
        assert not verify_history(history).problems
        assert not rebuild_index(history).problems
    with open_test_history(tmp_path / "other") as history:
        assert history.add(write_results_dir(with_logs(TWO_LOGS), tmp_path / "without")).bundle == added.bundle


def test_a_run_without_logs_has_none(tmp_path: Path) -> None:
    """A run that collected no logs gets no log archive, and verification accepts that."""
    with open_test_history(tmp_path / "history") as history:
        history.add(write_results_dir(evidence_of(), tmp_path / "out"))
        assert stored_logs(history) is None
        assert not [name for name in history.store.names() if name.startswith("logs/")]
        assert not verify_history(history).problems


def test_log_archive_is_reproducible(tmp_path: Path) -> None:
    """Two machines that import the same results write identical log archives."""
    one, two = (pack_logs(BUNDLE, collect_logs_from(write_results_with_logs(tmp_path / name, TWO_LOGS))) for name in ("a", "b"))
    assert one == two


def test_long_logs_keep_only_their_end(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A long log is cut to its last whole lines, and its original size is recorded."""
    monkeypatch.setattr(kept_logs, "MAX_BYTES_PER_FILE", 100)
    monkeypatch.setattr(kept_logs, "MAX_BYTES_PER_RUN", 120)
    lines = b"".join(b"line %04d\n" % number for number in range(1000))
    found = collect_logs_from(write_results_with_logs(tmp_path, {"a/a.log": lines, "b/b.log": lines, "c/c.log": b"short\n"}))
    assert [(one.bytes, one.kept) for one in found.files] == [(10_000, 30), (10_000, 30), (6, 6)]
    assert found.data[f"{RUN_DIR}/logs/a/a.log"] == b"line 0997\nline 0998\nline 0999\n"


def test_undecodable_journal_line_skips_only_its_log(tmp_path: Path) -> None:
    """A damaged journal line is left for the record reader to report, and the logs of the other lines are kept."""
    out = write_results_with_logs(tmp_path, TWO_LOGS)
    evidence = {**collect_evidence(out)}
    evidence[JOURNAL] = evidence[JOURNAL].replace(b'"member":"node-2"', b'"member":"node-\xe6"')
    assert [one.member for one in collect_logs(out, evidence).files] == ["node-1"]


def test_a_run_that_leaked_a_secret_keeps_no_logs(tmp_path: Path) -> None:
    """If a secret leaked into a run's results, none of its logs are copied, and the reason is recorded."""
    found = collect_logs_from(write_results_with_logs(tmp_path, TWO_LOGS, leaked="logs/node-1/node-1.log"))
    assert not found.data
    assert {one.why for one in found.files} == {"a secret leaked into the results of this run"}


def test_only_logs_listed_in_the_journal_are_collected(tmp_path: Path) -> None:
    """Unlisted, changed and missing files, symlinks, directories and paths outside the run are left out."""
    names = ["a/linked.log", "a/changed.log", "a/folder", "a/gone.log", "linked/a.log", "../../../x", "a/good.log"]
    out = write_results_dir(with_logs(dict.fromkeys(names, b"told\n")), tmp_path / "out")
    folder = out / RUN_DIR / "logs"
    (folder / "a/folder").mkdir(parents=True)
    (folder / "b").mkdir()
    for name in ("a/good.log", "a/not-told.log", "b/a.log"):
        (folder / name).write_bytes(b"told\n")
    (tmp_path / "x").write_bytes(b"told\n")
    (folder / "a/linked.log").symlink_to(folder / "a/good.log")
    (folder / "linked").symlink_to(folder / "b")
    (folder / "a/changed.log").write_bytes(b"longer than told\n")
    found = collect_logs_from(out)
    assert list(found.data) == [f"{RUN_DIR}/logs/a/good.log"]
    assert {one.name.removeprefix(f"{RUN_DIR}/logs/"): bool(one.why) for one in found.files} == {
        **dict.fromkeys(names, True),
        "a/good.log": False,
    }


LOG_CONTENTS = {
    "NUL": b"\0" * 900,
    "no text": bytes(range(256)) * 9,
    "no line end": b"x" * 5000,
    "ANSI": b"\x1b[2J\x1b[31mred\n",
    "none": b"",
}


@pytest.mark.parametrize("case", LOG_CONTENTS)
def test_any_bytes_are_kept(tmp_path: Path, case: str) -> None:
    """Logs are stored as opaque bytes, so any content survives a round trip."""
    logs = collect_logs_from(write_results_with_logs(tmp_path, {"a/a.log": LOG_CONTENTS[case]}))
    assert unpack_logs(*pack_logs(BUNDLE, logs)) == logs
    assert logs.data[f"{RUN_DIR}/logs/a/a.log"] == LOG_CONTENTS[case]


def test_huge_log_is_cut_to_the_size_limit(tmp_path: Path) -> None:
    """Of a 100 MB log, only the end is kept, up to the per-file limit."""
    out = write_results_with_logs(tmp_path, {"a/a.log": b"x\n" * (50 * 2**20)})
    found = collect_logs_from(out)
    assert found.files[0].bytes == 100 * 2**20
    assert kept_logs.MAX_BYTES_PER_FILE - 2 <= found.files[0].kept <= kept_logs.MAX_BYTES_PER_FILE


@pytest.mark.parametrize("case", HOSTILE_TARS)
def test_foreign_log_archive_is_rejected(case: str) -> None:
    """Archives with links, unsafe paths or anything else that ``pack_logs`` does not write are rejected."""
    with pytest.raises(HistoryProblem):
        unpack_logs(log_archive_name(BUNDLE), gzip.compress(HOSTILE_TARS[case]))


@pytest.mark.parametrize(
    "about",
    [
        b"",
        b"\xff",
        b"{}",
        b'{"version":1,"files":[]}',
        b'{"version":2,"files":[]}',
        b'{"version":1,"files":[{"name":"\xe6"}]}',
        pytest.param(b'{"version":1,"files":[{"x":' + b"[" * 9999 + b"]" * 9999 + b"}]}", id="deep"),
    ],
)
def test_log_archive_with_an_invalid_manifest_is_rejected(about: bytes) -> None:
    """The manifest must be valid and must list every file with its size."""
    tar = tar_of(("about.json", about, lambda _: None), (f"{RUN_DIR}/logs/a/a.log", b"x", lambda _: None))
    with pytest.raises(HistoryProblem):
        unpack_logs(log_archive_name(BUNDLE), gzip.compress(tar))


@settings(deadline=None, max_examples=examples(200))
@given(st.binary(max_size=2000), st.integers(0, 5000), st.integers(1, 255))
def test_arbitrary_bytes_unpack_safely_or_are_rejected(junk: bytes, place: int, flip: int) -> None:
    """Random bytes, or a valid archive with one byte changed, either unpack consistently or raise ``HistoryProblem``."""
    one = LogFileInfo(name=f"{RUN_DIR}/logs/a/a.log", member="a", bytes=3, kept=3, truncated=False)
    name, data = pack_logs(BUNDLE, LogArchive(files=(one,), data={one.name: b"abc"}))
    tar = bytearray(gzip.decompress(data))
    tar[place % len(tar)] ^= flip
    for given_data in (junk, gzip.compress(junk), gzip.compress(bytes(tar))):
        with contextlib.suppress(HistoryProblem):
            found = unpack_logs(name, given_data)
            assert [len(kept) for kept in found.data.values()] == [info.kept for info in found.files if not info.why]


def test_log_archive_names_map_to_bundle_names(golden) -> None:
    """A log archive's name and its bundle's name determine each other, and no other name is accepted for logs."""
    bundle = bundle_of_logs(log_archive_name(BUNDLE))
    assert bundle is not None
    assert bundle.name == BUNDLE
    assert bundle_of_logs(BUNDLE) is None
    assert bundle_of_logs("logs/x") is None
    with pytest.raises(HistoryProblem) as raised:
        unpack_logs(BUNDLE, b"")
    assert str(raised.value) == golden


def test_logs_are_transferred_and_altered_ones_are_rejected(tmp_path: Path) -> None:
    """Logs are pushed and pulled once. An altered archive is rejected by name, while its evidence is still imported."""
    remote = FolderStore(tmp_path / "remote")
    with open_test_history(tmp_path / "a") as source:
        source.add(write_results_with_logs(tmp_path / "out", TWO_LOGS))
        assert push(source, remote).logs == 1
        assert push(source, remote).logs == 0
        with open_test_history(tmp_path / "b") as target:
            moved = pull(target, remote)
            assert (moved.invocations, moved.logs, moved.refused) == (1, 1, ())
            assert stored_logs(target) == stored_logs(source)
    (name,) = (name for name in remote.names() if name.startswith("logs/"))
    (tmp_path / "remote" / name).write_bytes(b"altered")
    with open_test_history(tmp_path / "c") as target:
        moved = pull(target, remote)
        assert (moved.invocations, moved.logs, [refused for refused, _ in moved.refused]) == (1, 0, [name])


def test_expired_logs_are_removed_and_not_pulled_again(tmp_path: Path) -> None:
    """Old logs are removed while their results stay, and a pull does not bring them back."""
    remote = FolderStore(tmp_path / "remote")
    late = ManualClock(wall_ns=START + 31 * DAY)
    with open_test_history(tmp_path / "history", clock=late) as history:
        history.add(write_results_with_logs(tmp_path / "old", TWO_LOGS))
        evidence = make_variant(evidence_of(), 30 * 86_400)
        history.add(write_results_with_logs(tmp_path / "new", TWO_LOGS, evidence))
        push(history, remote)
        assert prune_history(history, "90d", keep_logs="30d") == 1
        assert pull(history, remote).logs == 0
        assert len(history.invocations()) == 2
        assert len([name for name in history.store.names() if name.startswith("logs/")]) == 1
        assert not verify_history(history).problems


def test_logs_are_dropped_with_their_bundle(tmp_path: Path) -> None:
    """Logs do not outlive their bundle, however long logs are kept."""
    with open_test_history(tmp_path / "history", clock=ManualClock(wall_ns=START + 90 * DAY)) as history:
        history.add(write_results_with_logs(tmp_path / "old", TWO_LOGS))
        assert prune_history(history) == 2
        assert not history.store.names("logs")


def test_importing_again_restores_removed_logs(tmp_path: Path) -> None:
    """Importing a results directory again restores logs that were removed, or that an earlier version left out."""
    out = write_results_with_logs(tmp_path / "out", TWO_LOGS)
    with open_test_history(tmp_path / "history", clock=ManualClock(wall_ns=START + 90 * DAY + SECOND)) as history:
        history.add(out)
        prune_history(history, "365d", keep_logs="1d")
        assert stored_logs(history) is None
        assert history.add(out).status == "known"
        assert stored_logs(history) is not None
