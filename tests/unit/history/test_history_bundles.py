"""Tests that evidence bundles are reproducible, and that archives which this program did not write are rejected (trap 28)."""

import contextlib
import gzip
import re
from collections.abc import Callable
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.base.errors import ChaosError, HistoryProblem
from meshkit_chaos.history.files import bundles
from meshkit_chaos.history.files.bundles import (
    collect_evidence,
    digest,
    is_continuation,
    is_evidence,
    pack_bundle,
    unpack_bundle,
    write_evidence,
)
from meshkit_chaos.history.importing.evaluation import evaluate_evidence, read_bundle
from tests.support.history.history_builder import JOURNAL, LOG, all_results, evidence_of, open_test_history, write_results_dir
from tests.support.history.hostile_archives import (
    HOSTILE_TARS,
    leave_unchanged,
    tar_of,
)
from tests.support.thoroughness import examples

ULID = "01KDVDNA006AZDBMR4JV1NWV0A"


def as_bundle(tar: bytes) -> tuple[str, bytes]:
    """Compress any tar archive and return it with the bundle name that matches its digest."""
    return f"runs/2026/01/{ULID}-{digest(tar)[:16]}.tar.gz", gzip.compress(tar)


@pytest.mark.parametrize("case", HOSTILE_TARS)
def test_foreign_archive_is_rejected(case: str) -> None:
    """An archive that ``pack_bundle`` cannot have produced is rejected, even if its digest matches its name."""
    name, data = as_bundle(HOSTILE_TARS[case])
    with pytest.raises(HistoryProblem, match="the bundle runs/2026"):
        unpack_bundle(name, data)


def test_evidence_survives_packing_and_writing(tmp_path: Path) -> None:
    """Evidence is unchanged after packing and unpacking, and after writing it to a directory and collecting it again."""
    evidence = evidence_of()
    name, data = pack_bundle(evidence, invocation=ULID, wall_ns=0)
    assert unpack_bundle(name, data) == evidence
    write_evidence(evidence, tmp_path)
    assert collect_evidence(tmp_path) == evidence


def test_bundle_name_does_not_depend_on_the_compression() -> None:
    """The name is derived from the uncompressed archive, so a differently compressed copy is still valid."""
    evidence = evidence_of()
    name, data = pack_bundle(evidence, invocation=ULID, wall_ns=0)
    tar = gzip.decompress(data)
    assert as_bundle(tar)[0].rpartition("/")[2] == name.rpartition("/")[2]
    assert unpack_bundle(name, gzip.compress(tar, compresslevel=1)) == evidence


CORRUPTIONS: dict[str, Callable[[bytes], bytes]] = {
    "cut": lambda data: data[:-9],
    "longer": lambda data: data + b"x",
    "altered": lambda data: data[:40] + bytes([data[40] ^ 1]) + data[41:],
    "empty": lambda _: b"",
    "twice": lambda data: data * 2,
}


@pytest.mark.parametrize("case", CORRUPTIONS)
def test_corrupted_bundle_is_rejected(case: str) -> None:
    """A bundle that was truncated, extended or altered is rejected entirely."""
    name, data = pack_bundle(evidence_of(), invocation=ULID, wall_ns=0)
    with pytest.raises(HistoryProblem):
        unpack_bundle(name, CORRUPTIONS[case](data))


def test_decompression_bomb_is_rejected_at_the_limit(monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """Trap 26: a small file that would unpack to more than the limit is rejected when it reaches the limit."""
    monkeypatch.setattr(bundles, "MAX_EVIDENCE_BYTES", 2**20)
    monkeypatch.setattr(bundles, "MAX_FILES", 10)
    tar = tar_of((LOG, bytes(2**22), leave_unchanged))
    with pytest.raises(HistoryProblem) as raised:
        unpack_bundle(*as_bundle(tar))
    assert str(raised.value) == golden


def test_bundle_with_a_wrong_name_is_rejected(tmp_path: Path) -> None:
    """A bundle's name must be well formed, and must match the invocation and month of the log inside."""
    evidence = evidence_of()
    name, data = pack_bundle(evidence, invocation=ULID, wall_ns=0)
    with open_test_history(tmp_path / "history") as history:
        with pytest.raises(HistoryProblem, match="its name should be"):
            read_bundle(name, data)
        for wrong in ("../x", "runs/2026/01/x.tar.gz", name.upper(), f"/{name}"):
            with pytest.raises(HistoryProblem, match="is not the name of a bundle"):
                unpack_bundle(wrong, data)
        assert not history.store.names()


def test_only_evidence_is_collected(tmp_path: Path) -> None:
    """Member logs, derived reports and other files in a results directory are not part of the evidence."""
    out = write_results_dir(evidence_of(), tmp_path / "out")
    for name in ("verdict.json", "runs/leader-killed/001/logs/node-1.log", "runs/leader-killed/001/samples/notes"):
        (out / name).parent.mkdir(exist_ok=True)
        (out / name).write_text("x")
    assert collect_evidence(out) == evidence_of()


NAMES = st.sampled_from([LOG, JOURNAL, "runs/a/001/journal.jsonl", f"runs/a/001/samples/{'0' * 32}"])
EVIDENCE = st.dictionaries(NAMES, st.binary(max_size=600), max_size=4)


@settings(deadline=None)
@given(EVIDENCE)
def test_packing_is_lossless_for_any_content(evidence: dict[str, bytes]) -> None:
    """Any file content survives a round trip, and the same files give the same bytes in any order."""
    name, data = pack_bundle(evidence, invocation=ULID, wall_ns=0)
    assert unpack_bundle(name, data) == evidence
    assert pack_bundle(dict(reversed(evidence.items())), invocation=ULID, wall_ns=0) == (name, data)


@settings(deadline=None, max_examples=examples(300))
@given(st.binary(max_size=2000), st.integers(0, 5000), st.integers(1, 255), st.booleans())
def test_arbitrary_bytes_unpack_safely_or_are_rejected(junk: bytes, place: int, flip: int, refit: bool) -> None:
    """Random bytes, or a valid bundle with one byte changed, either unpack to evidence or raise ``HistoryProblem``."""
    _, data = pack_bundle({LOG: b"{}\n", JOURNAL: b"x" * 700}, invocation=ULID, wall_ns=0)
    tar = bytearray(gzip.decompress(data))
    tar[place % len(tar)] ^= flip
    for name, given_data in (
        as_bundle(bytes(tar)),
        as_bundle(junk),
        (f"runs/2026/01/{ULID}-{'0' * 16}.tar.gz", junk if refit else data),
    ):
        try:
            evidence = unpack_bundle(name, given_data)
        except HistoryProblem:
            continue
        assert all(is_evidence(inside) for inside in evidence)


@given(EVIDENCE, st.binary(max_size=50))
def test_continuation_is_a_partial_order(evidence: dict[str, bytes], more: bytes) -> None:
    """Evidence continues itself, and a longer log continues a shorter one, but not the other way round."""
    assert is_continuation(evidence, evidence)
    assert is_continuation({}, evidence)
    if LOG in evidence and evidence[LOG].endswith(b"\n"):
        longer = {**evidence, LOG: evidence[LOG] + more + b"\n"}
        assert is_continuation(evidence, longer)
        assert not is_continuation(longer, evidence)


IMPOSSIBLE_EDITS: dict[str, tuple[str, bytes, bytes]] = {
    "a time beyond all years": (LOG, rb'"wall_ns":\d+', b'"wall_ns":%d' % 10**30),
    "a time before all years": (LOG, rb'"wall_ns":\d+', b'"wall_ns":-%d' % 10**19),
    "a seed of a hundred digits": (JOURNAL, rb'"seed":\d+', b'"seed":1%s' % (b"0" * 100)),
    "a NUL in the subject": (LOG, rb'"version":"1"', rb'"version":"\\u0000"'),
    "a lone surrogate": (LOG, rb'"version":"1"', rb'"version":"\\ud800"'),
    "an invocation that is not a valid ULID": (LOG, rb'"invocation":"\w+"', b'"invocation":"../../x"'),
    "a scenario announced twice": (LOG, rb'"scenarios":\[(.*?\})\]', rb'"scenarios":[\1,\1]'),
    "a run outside of its folder": (LOG, rb'"folder":"[^"]+"', b'"folder":"../../../etc"'),
    "an absolute folder": (LOG, rb'"folder":"[^"]+"', b'"folder":"/etc"'),
    "an end before the beginning": (JOURNAL, rb'"seq":1,"t":\d+', b'"seq":1,"t":-%d' % 10**25),
    "a log of something else": (LOG, rb"^", b'{"kind":"run.ended"}\n'),
}


@pytest.mark.parametrize("case", IMPOSSIBLE_EDITS)
def test_impossible_record_is_rejected_or_not_a_pass(tmp_path: Path, case: str) -> None:
    """A record that no real run could have written is rejected or stored as a non-pass, and never causes a crash."""
    name, old, new = IMPOSSIBLE_EDITS[case]
    evidence = evidence_of()
    changed = {**evidence, name: re.sub(old, new, evidence[name], count=1)}
    assert changed != evidence
    with open_test_history(tmp_path / "history") as history:
        try:
            history.add(write_results_dir(changed, tmp_path / "out"))
        except ChaosError as error:
            assert error.message  # noqa: PT017  # a rejection is also a correct outcome
        assert [one.verdict for one in all_results(history) if one.verdict == "pass"] == []


@settings(deadline=None, max_examples=examples(150))
@given(st.sampled_from([LOG, JOURNAL]), st.integers(0, 10**6), st.binary(min_size=1, max_size=3), st.integers(0, 40))
def test_corrupted_record_never_crashes_the_evaluation(name: str, place: int, junk: bytes, gone: int) -> None:
    """With bytes replaced anywhere in a log or journal, evaluation either succeeds or raises ``ChaosError``."""
    evidence = evidence_of()
    at = place % len(evidence[name])
    changed = evidence[name][:at] + junk + evidence[name][at + gone :]
    with contextlib.suppress(ChaosError):
        evaluate_evidence({**evidence, name: changed})


def test_bundle_of_mostly_samples_is_not_recompressed() -> None:
    """A bundle that consists mostly of sample blocks is stored without compressing them again, and unpacks intact."""
    evidence = {LOG: b"{}\n", f"runs/a/001/samples/{'0' * 32}": bytes(2**20)}
    name, data = bundles.pack_bundle(evidence, invocation="0" * 26, wall_ns=0)
    assert (unpack_bundle(name, data), len(data) > 2**20) == (evidence, True)
