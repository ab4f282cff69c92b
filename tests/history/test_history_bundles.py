"""Tests that evidence bundles are reproducible, and that archives which this program did not write are rejected (trap 28)."""

from __future__ import annotations

import contextlib
import gzip
import io
import re
import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest
from history_builder import JOURNAL, LOG, everything, evidence_of, opened, written
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.errors import ChaosError, HistoryProblem
from meshkit_chaos.history import evidence_archives
from meshkit_chaos.history.evidence_archives import collect_evidence, pack_bundle, unpack_bundle, write_evidence
from meshkit_chaos.history.evidence_files import digest, is_continuation, is_evidence
from meshkit_chaos.history.history_store import evaluate_evidence
from thoroughness import examples

ULID = "01KDVDNA006AZDBMR4JV1NWV0A"
Change = Callable[[tarfile.TarInfo], None]


def named(tar: bytes) -> tuple[str, bytes]:
    """Compress any tar archive and return it with the bundle name that matches its digest."""
    return f"runs/2026/01/{ULID}-{digest(tar)[:16]}.tar.gz", gzip.compress(tar)


def tar_of(*members: tuple[str, bytes, Change], form: int = tarfile.USTAR_FORMAT) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=form) as tar:
        for name, data, change in members:
            member = tarfile.TarInfo(name)
            member.size, member.mode = len(data), 0o600
            change(member)
            tar.addfile(member, io.BytesIO(data))
    return buffer.getvalue()


def kind(of: bytes, target: str = "") -> Change:
    def change(member: tarfile.TarInfo) -> None:
        member.type, member.linkname = of, target

    return change


def owned_by_somebody(member: tarfile.TarInfo) -> None:
    member.uname = "root"


def as_it_is(member: tarfile.TarInfo) -> None:
    del member


HOSTILE: dict[str, bytes] = {
    "a path upwards": tar_of(("../../etc/passwd", b"x", as_it_is)),
    "a path upwards inside": tar_of(("runs/a/001/../../../x", b"x", as_it_is)),
    "an absolute path": tar_of(("/etc/passwd", b"x", as_it_is)),
    "a symbolic link": tar_of((LOG, b"", kind(tarfile.SYMTYPE, "/etc/passwd"))),
    "a hard link": tar_of((LOG, b"", kind(tarfile.LNKTYPE, "/etc/passwd"))),
    "a device": tar_of((LOG, b"", kind(tarfile.CHRTYPE))),
    "a pipe": tar_of((LOG, b"", kind(tarfile.FIFOTYPE))),
    "a folder": tar_of(("runs", b"", kind(tarfile.DIRTYPE))),
    "a sparse file": tar_of((LOG, b"", kind(tarfile.GNUTYPE_SPARSE))),
    "another file": tar_of(("report.html", b"<script>", as_it_is)),
    "the same name twice": tar_of((LOG, b"x", as_it_is), (LOG, b"y", as_it_is)),
    "names out of order": tar_of(("runs/a/001/journal.jsonl", b"x", as_it_is), (LOG, b"y", as_it_is)),
    "an owner": tar_of((LOG, b"x", owned_by_somebody)),
    "extended headers": tar_of(("runs/a/001/" + "x" * 300, b"x", as_it_is), form=tarfile.PAX_FORMAT),
    "bytes behind the end": tar_of((LOG, b"x", as_it_is)) + b"more",
    "no archive": b"no archive at all",
    "nothing": b"",
}


@pytest.mark.parametrize("case", HOSTILE)
def test_what_we_did_not_write_is_refused(case: str) -> None:
    """An archive that ``pack_bundle`` cannot have produced is rejected, even if its digest matches its name."""
    name, data = named(HOSTILE[case])
    with pytest.raises(HistoryProblem, match="the bundle runs/2026"):
        unpack_bundle(name, data)


def test_evidence_comes_back_as_it_was(tmp_path: Path) -> None:
    """Evidence is unchanged after packing and unpacking, and after writing it to a directory and collecting it again."""
    evidence = evidence_of()
    name, data = pack_bundle(evidence, invocation=ULID, wall_ns=0)
    assert unpack_bundle(name, data) == evidence
    write_evidence(evidence, tmp_path)
    assert collect_evidence(tmp_path) == evidence


def test_the_name_does_not_depend_on_who_compressed() -> None:
    """The name is derived from the uncompressed archive, so a differently compressed copy is still valid."""
    evidence = evidence_of()
    name, data = pack_bundle(evidence, invocation=ULID, wall_ns=0)
    tar = gzip.decompress(data)
    assert named(tar)[0].rpartition("/")[2] == name.rpartition("/")[2]
    assert unpack_bundle(name, gzip.compress(tar, compresslevel=1)) == evidence


SPOILT: dict[str, Callable[[bytes], bytes]] = {
    "cut": lambda data: data[:-9],
    "longer": lambda data: data + b"x",
    "altered": lambda data: data[:40] + bytes([data[40] ^ 1]) + data[41:],
    "empty": lambda _: b"",
    "twice": lambda data: data * 2,
}


@pytest.mark.parametrize("case", SPOILT)
def test_an_altered_bundle_is_refused(case: str) -> None:
    """A bundle that was truncated, extended or altered is rejected entirely."""
    name, data = pack_bundle(evidence_of(), invocation=ULID, wall_ns=0)
    with pytest.raises(HistoryProblem):
        unpack_bundle(name, SPOILT[case](data))


def test_a_bomb_is_refused_before_it_unfolds(monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """Trap 26: a small file that would unpack to more than the limit is rejected when it reaches the limit."""
    monkeypatch.setattr(evidence_archives, "MAX_EVIDENCE_BYTES", 2**20)
    monkeypatch.setattr(evidence_archives, "MAX_FILES", 10)
    tar = tar_of((LOG, bytes(2**22), as_it_is))
    with pytest.raises(HistoryProblem) as raised:
        unpack_bundle(*named(tar))
    assert str(raised.value) == golden


def test_a_bundle_under_a_wrong_name_is_refused(tmp_path: Path) -> None:
    """A bundle's name must be well formed, and must match the invocation and month of the log inside."""
    evidence = evidence_of()
    name, data = pack_bundle(evidence, invocation=ULID, wall_ns=0)
    with opened(tmp_path / "history") as history:
        with pytest.raises(HistoryProblem, match="its name should be"):
            history.add_bundle(name, data)
        for wrong in ("../x", "runs/2026/01/x.tar.gz", name.upper(), f"/{name}"):
            with pytest.raises(HistoryProblem, match="is not the name of a bundle"):
                unpack_bundle(wrong, data)
        assert not history.store.names()


def test_only_evidence_is_collected(tmp_path: Path) -> None:
    """Member logs, derived reports and other files in a results directory are not part of the evidence."""
    out = written(evidence_of(), tmp_path / "out")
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
def test_any_bytes_are_a_bundle_or_refused(junk: bytes, place: int, flip: int, refit: bool) -> None:
    """Random bytes, or a valid bundle with one byte changed, either unpack to evidence or raise ``HistoryProblem``."""
    _, data = pack_bundle({LOG: b"{}\n", JOURNAL: b"x" * 700}, invocation=ULID, wall_ns=0)
    tar = bytearray(gzip.decompress(data))
    tar[place % len(tar)] ^= flip
    for name, given_data in (
        named(bytes(tar)),
        named(junk),
        (f"runs/2026/01/{ULID}-{'0' * 16}.tar.gz", junk if refit else data),
    ):
        try:
            evidence = unpack_bundle(name, given_data)
        except HistoryProblem:
            continue
        assert all(is_evidence(inside) for inside in evidence)


@given(EVIDENCE, st.binary(max_size=50))
def test_going_on_is_an_order(evidence: dict[str, bytes], more: bytes) -> None:
    """Evidence continues itself, and a longer log continues a shorter one, but not the other way round."""
    assert is_continuation(evidence, evidence)
    assert is_continuation({}, evidence)
    if LOG in evidence and evidence[LOG].endswith(b"\n"):
        longer = {**evidence, LOG: evidence[LOG] + more + b"\n"}
        assert is_continuation(evidence, longer)
        assert not is_continuation(longer, evidence)


CHANGED: dict[str, tuple[str, bytes, bytes]] = {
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


@pytest.mark.parametrize("case", CHANGED)
def test_an_impossible_record_is_refused_or_no_pass(tmp_path: Path, case: str) -> None:
    """A record that no real run could have written is rejected or stored as a non-pass, and never causes a crash."""
    name, old, new = CHANGED[case]
    evidence = evidence_of()
    changed = {**evidence, name: re.sub(old, new, evidence[name], count=1)}
    assert changed != evidence
    with opened(tmp_path / "history") as history:
        try:
            history.add(written(changed, tmp_path / "out"))
        except ChaosError as error:
            assert error.message  # noqa: PT017  # a rejection is also a correct outcome
        assert [one.verdict for one in everything(history) if one.verdict == "pass"] == []


@settings(deadline=None, max_examples=examples(150))
@given(st.sampled_from([LOG, JOURNAL]), st.integers(0, 10**6), st.binary(min_size=1, max_size=3), st.integers(0, 40))
def test_any_change_to_a_record_is_borne(name: str, place: int, junk: bytes, gone: int) -> None:
    """With bytes replaced anywhere in a log or journal, evaluation either succeeds or raises ``ChaosError``."""
    evidence = evidence_of()
    at = place % len(evidence[name])
    changed = evidence[name][:at] + junk + evidence[name][at + gone :]
    with contextlib.suppress(ChaosError):
        evaluate_evidence({**evidence, name: changed})


def test_a_bundle_of_little_else_than_samples_comes_back_whole() -> None:
    """A bundle that consists mostly of sample blocks is stored without compressing them again, and unpacks intact."""
    evidence = {LOG: b"{}\n", f"runs/a/001/samples/{'0' * 32}": bytes(2**20)}
    name, data = evidence_archives.pack_bundle(evidence, invocation="0" * 26, wall_ns=0)
    assert (unpack_bundle(name, data), len(data) > 2**20) == (evidence, True)
