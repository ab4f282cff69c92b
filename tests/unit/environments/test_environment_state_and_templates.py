"""Tests for environment templates, state directories, the registry, port allocation and log collection."""

import contextlib
import os
import string
from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.base.errors import EnvironmentBusy, EnvironmentProblem, UsageError
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments import state as env_state
from meshkit_chaos.environments.members.logs import collect_logs
from meshkit_chaos.environments.registry import environment_folder, list_environment_ids
from meshkit_chaos.environments.state import (
    EnvironmentState,
    MemberSpec,
    Quarantine,
    lift_quarantine,
    load_quarantine,
    load_state,
    save_quarantine,
    save_state,
    take_lease,
)
from meshkit_chaos.environments.templates import merged_vars, render, render_check
from meshkit_chaos.slo import CommandCheck, HttpCheck, TcpCheck
from meshkit_chaos.verdict.journal.events import LogCollected, ProblemNoted
from tests.support.environments.templated_environment import LAB
from tests.support.run.virtual_runs import parse_test_environment


def test_templates_are_rendered() -> None:
    """Every ``${name}`` is replaced, and the substituted values are not rendered again."""
    assert render("a ${x}-${ y } $z {w}", {"x": "${y}", "y": "2"}) == "a ${y}-2 $z {w}"


def test_unknown_template_is_an_error_with_a_suggestion() -> None:
    """A misspelt template raises an error that suggests the nearest name, and never renders as an empty string."""
    with pytest.raises(EnvironmentProblem, match=r"unknown template \$\{member.hots\}") as raised:
        render("http://${member.hots}/", {"member.host": "h", "var.x": "1"})
    assert "member.host" in raised.value.hint


@given(st.text(alphabet=string.ascii_letters + string.digits + " ./:${}", max_size=30))
def test_rendering_never_crashes(text: str) -> None:
    """Any text is either rendered or rejected with an ``EnvironmentProblem``."""
    with contextlib.suppress(EnvironmentProblem):
        render(text, {"a": "1"})


def test_every_field_of_a_check_is_rendered() -> None:
    """Templates are rendered in addresses, bodies, headers and argument lists alike."""
    values = {"h": "host", "p": "80"}
    http = render_check(HttpCheck(url="http://${h}:${p}/", body="${h}", headers={"X": "${p}"}, path="a", equals="${h}"), values)
    assert http == HttpCheck(url="http://host:80/", body="host", headers={"X": "80"}, path="a", equals="host")
    assert render_check(HttpCheck(url="u", path="a", equals=True), values) == HttpCheck(url="u", path="a", equals=True)
    assert render_check(TcpCheck(address="${h}:${p}"), values) == TcpCheck(address="host:80")
    talk = render_check(TcpCheck(address="${h}:${p}", send="${h}?", expect="${p}!", until="${h}."), values)
    assert talk == TcpCheck(address="host:80", send="host?", expect="80!", until="host.")
    assert render_check(CommandCheck(argv=("ping", "${h}")), values) == CommandCheck(argv=("ping", "host"))


def test_unknown_variable_is_rejected(golden) -> None:
    """An unknown ``--var`` name is rejected with a hint that names the environment's variables."""
    with pytest.raises(UsageError) as raised:
        merged_vars(parse_test_environment(LAB), {"extr": "1"})
    assert str(raised.value) == golden
    assert "extra" in raised.value.hint


def make_state(folder: Path) -> EnvironmentState:
    members = tuple(
        MemberSpec(
            name=f"node-{number}",
            argv=("/bin/sleep", "1"),
            env={},
            folder=str(folder / "data" / f"node-{number}"),
            log=str(folder / "data" / f"node-{number}" / f"node-{number}.log"),
            values={},
        )
        for number in (1, 2)
    )
    return EnvironmentState(
        id="lab",
        marker="0" * 26,
        owner=os.getuid(),
        boot="b",
        data=str(folder / "data"),
        description=parse_test_environment(LAB),
        members=members,
    )


def test_state_round_trips(tmp_path: Path) -> None:
    """A saved state loads back unchanged from a private directory, and a missing state loads as None."""
    assert load_state(tmp_path / "none") is None
    save_state(tmp_path / "lab", make_state(tmp_path))
    assert load_state(tmp_path / "lab") == make_state(tmp_path)
    assert (tmp_path / "lab").stat().st_mode & 0o777 == 0o700


@pytest.mark.parametrize("mode", [0o620, 0o602, 0o666])
@pytest.mark.parametrize("which", ["folder", "file"])
def test_state_writable_by_others_is_rejected(tmp_path: Path, mode: int, which: str, golden) -> None:
    """A state file or directory that others can write is rejected, since it could make the tool run any command."""
    save_state(tmp_path / "lab", make_state(tmp_path))
    place = tmp_path / "lab" / env_state.STATE if which == "file" else tmp_path / "lab"
    place.chmod(mode | (0o700 if which == "folder" else 0))
    with pytest.raises(EnvironmentProblem) as raised:
        load_state(tmp_path / "lab")
    assert str(raised.value) == golden


@pytest.mark.skipif(os.getuid() != 0, reason="only root can give a file away")
def test_state_owned_by_another_user_is_rejected(tmp_path: Path) -> None:
    """A state file that belongs to another user is rejected regardless of its content."""
    save_state(tmp_path / "lab", make_state(tmp_path))
    os.chown(tmp_path / "lab" / env_state.STATE, 12345, 12345)
    with pytest.raises(EnvironmentProblem, match="owner 12345"):
        load_state(tmp_path / "lab")


@pytest.mark.parametrize("which", ["folder", "file"])
def test_symlinked_state_is_rejected(tmp_path: Path, which: str) -> None:
    """A symlinked state is rejected because the link could point to a file that another user wrote."""
    save_state(tmp_path / "real", make_state(tmp_path))
    if which == "folder":
        (tmp_path / "lab").symlink_to(tmp_path / "real")
    else:
        (tmp_path / "lab").mkdir(mode=0o700)
        (tmp_path / "lab" / env_state.STATE).symlink_to(tmp_path / "real" / env_state.STATE)
    with pytest.raises(EnvironmentProblem):
        load_state(tmp_path / "lab")


@pytest.mark.parametrize("data", [b"", b"{", b"[]", b'{"schema": 1}', b"\xff"])
def test_corrupt_state_is_reported(tmp_path: Path, data: bytes, golden) -> None:
    """An unreadable state raises an error, and its content is not guessed."""
    save_state(tmp_path / "lab", make_state(tmp_path))
    (tmp_path / "lab" / env_state.STATE).write_bytes(data)
    with pytest.raises(EnvironmentProblem) as raised:
        load_state(tmp_path / "lab")
    assert str(raised.value) == golden


def test_lease_is_exclusive(tmp_path: Path, golden) -> None:
    """Taking a held lease fails with the holder's name and a hint. The lease can be taken once it is released."""
    held = take_lease(tmp_path / "lab", holder="run 7")
    with pytest.raises(EnvironmentBusy) as raised:
        take_lease(tmp_path / "lab", holder="run 8")
    assert str(raised.value) == golden
    assert "--wait" in raised.value.hint
    os.close(held)
    os.close(take_lease(tmp_path / "lab", holder="run 8"))


def test_quarantine_is_saved_and_lifted(tmp_path: Path, golden) -> None:
    """A dirty environment keeps its reason until the quarantine is lifted. An unreadable quarantine file still counts."""
    why = Quarantine(run="/out/run", differences=("node-1 is down",))
    save_quarantine(tmp_path / "lab", why)
    assert load_quarantine(tmp_path / "lab") == why
    (tmp_path / "lab" / env_state.QUARANTINE).write_bytes(b"{")
    found = load_quarantine(tmp_path / "lab")
    assert found is not None
    assert found.differences[0] == golden
    lift_quarantine(tmp_path / "lab")
    lift_quarantine(tmp_path / "lab")
    assert load_quarantine(tmp_path / "lab") is None


@pytest.mark.parametrize("name", ["", "..", "a/b", "Lab", "-x", "x" * 65, "a b", "/etc", "a\0b"])
def test_invalid_environment_id_is_rejected(name: str, golden) -> None:
    """A name that is malformed or could lead out of the state directory is not a valid environment id."""
    with pytest.raises(UsageError) as raised:
        environment_folder(name)
    assert str(raised.value) == golden


def test_registry_lists_only_valid_environments(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Environments are listed in order, without plain files, invalid names or directories that only hold a lock."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path))
    assert list_environment_ids() == ()
    for name in ("lab-2", "lab-1", "Strange"):
        (tmp_path / "environments" / name).mkdir(parents=True)
        (tmp_path / "environments" / name / "environment.json").touch()
    os.close(take_lease(tmp_path / "environments" / "lab-0", holder="a test"))
    (tmp_path / "environments" / "file").touch()
    assert list_environment_ids() == ("lab-1", "lab-2")
    assert environment_folder("lab-1") == tmp_path / "environments" / "lab-1"


def collect_sample_logs(tmp_path: Path, *logs: str) -> list[LogCollected | ProblemNoted]:
    """Create member logs and symlinks that lead outside, then collect ``logs`` and return the events."""
    state = make_state(tmp_path)
    state = msgspec.structs.replace(state, description=msgspec.structs.replace(state.description, logs=logs))
    for member in state.members:
        Path(member.folder).mkdir(parents=True)
        Path(member.log).write_text(f"{member.name} was here\n")
    (tmp_path / "outside.log").write_text("not yours")
    (tmp_path / "data" / "node-1" / "link.log").symlink_to(tmp_path / "outside.log")
    (tmp_path / "data" / "node-1" / "up").symlink_to(tmp_path)
    return collect_logs(state, tmp_path / "logs", redactor=Redactor())


def test_logs_are_collected(tmp_path: Path) -> None:
    """Each member's logs are copied to a directory with its name, and an extra log that no member has is reported once."""
    facts = collect_sample_logs(tmp_path, "data/extra.log")
    assert [fact.path for fact in facts if isinstance(fact, LogCollected)] == [
        "logs/node-1/node-1.log",
        "logs/node-2/node-2.log",
    ]
    assert (tmp_path / "logs" / "node-1" / "node-1.log").read_text() == "node-1 was here\n"
    assert [fact.where for fact in facts if isinstance(fact, ProblemNoted)] == ["log data/extra.log"]


def test_a_log_that_is_a_directory_is_reported_as_such(tmp_path: Path) -> None:
    """It is inside the member's directory, so the message must not claim otherwise."""
    problems = [fact.message for fact in collect_sample_logs(tmp_path, ".") if isinstance(fact, ProblemNoted)]
    assert ["not a regular file" in message for message in problems] == [True, True]


@pytest.mark.parametrize("escape", ["../../outside.log", "link.log", "up/outside.log", "{outside}"])
def test_trap_28_logs_that_escape_are_rejected(tmp_path: Path, escape: str) -> None:
    """A log path that leaves the member's directory via ``..``, a symlink or an absolute path is skipped and reported."""
    escape = escape.replace("{outside}", str(tmp_path / "outside.log"))
    facts = collect_sample_logs(tmp_path, escape)
    problems = [fact for fact in facts if isinstance(fact, ProblemNoted)]
    assert problems
    assert "not collected" in problems[0].message
    copied = [path.read_text() for path in (tmp_path / "logs").rglob("*") if path.is_file()]
    assert "not yours" not in copied


def test_long_log_is_truncated_to_its_tail(tmp_path: Path) -> None:
    """Only the end of an oversized log is kept, and the event marks it as truncated."""
    state = make_state(tmp_path)
    Path(state.members[0].folder).mkdir(parents=True)
    Path(state.members[0].log).write_bytes(b"x" * (6 * 2**20) + b"the end")
    fact = collect_logs(state, tmp_path / "logs", redactor=Redactor())[0]
    assert isinstance(fact, LogCollected)
    assert fact.truncated
    kept = (tmp_path / "logs" / "node-1" / "node-1.log").read_bytes()
    assert len(kept) == fact.bytes == 5 * 2**20
    assert kept.endswith(b"the end")
