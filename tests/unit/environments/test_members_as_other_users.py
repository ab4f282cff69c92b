"""Tests for members that run as another user: their groups, home, own directory and actions."""

import pwd
import tempfile
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.kinds.process.programs import require_programs
from meshkit_chaos.environments.kinds.process.users import (
    Account,
    require_access,
)
from tests.support.environments.unprivileged_members import SERVERS, USER, as_root, run_deployed
from tests.support.run.virtual_runs import parse_test_environment


async def _nothing(environment: ProcessEnvironment) -> None:
    del environment


@as_root
def test_unknown_user_is_rejected(tmp_path: Path, golden) -> None:
    """An unknown user is rejected by name before anything is started."""
    with pytest.raises(CannotRun) as raised:
        run_deployed(tmp_path, _nothing, SERVERS.replace(f"user: {USER}", "user: nobody-of-that-name"))
    assert str(raised.value) == golden


@as_root
def test_missing_server_error_suggests_what_to_install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """A missing program is reported first. If the program is a shell, the hint names the package that adds the user."""

    def none(name: str) -> pwd.struct_passwd:
        raise KeyError(name)

    monkeypatch.setattr("pwd.getpwnam", none)
    text = SERVERS.replace(f"user: {USER}", "user: mysql")
    with pytest.raises(CannotRun) as refused:
        run_deployed(tmp_path / "user", _nothing, text)
    assert str(refused.value) == golden
    assert refused.value.hint == golden
    with pytest.raises(EnvironmentProblem) as missing:
        run_deployed(tmp_path / "program", _nothing, text.replace("command: [sh,", "command: [/no/patroni,", 1))
    assert str(missing.value) == golden
    assert missing.value.hint == golden


def test_only_root_can_start_members_as_root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """The error gives the reason, and the hint gives a command that would work."""
    monkeypatch.setattr("os.geteuid", lambda: 4321)
    with pytest.raises(CannotRun) as refused:
        run_deployed(tmp_path, _nothing)
    assert str(refused.value) == golden
    assert refused.value.hint == golden


@as_root
def test_inaccessible_program_is_reported(tmp_path: Path) -> None:
    """If the user cannot run the program, the hint names the directory that the user cannot enter."""
    program = tmp_path / "program"
    program.write_text("#!/bin/sh\nexec sleep 300\n", encoding="utf-8")
    program.chmod(0o755)
    tmp_path.chmod(0o700)
    with pytest.raises(EnvironmentProblem, match=f"user '{USER}' has no access to"):
        run_deployed(
            tmp_path,
            _nothing,
            SERVERS.replace('{name: load, command: [sleep, "300"]}', f"{{name: load, command: [{program}]}}"),
        )


@as_root
def test_inaccessible_script_is_reported_before_anything_starts(tmp_path: Path) -> None:
    """The interpreter is accessible, but its argument is not."""
    (script := tmp_path / "load.sh").write_text("sleep 300\n", encoding="utf-8")
    tmp_path.chmod(0o700)
    text = SERVERS.replace('{name: load, command: [sleep, "300"]}', f"{{name: load, command: [sh, {script}]}}")
    with pytest.raises(EnvironmentProblem, match=f"cannot be read, because user '{USER}' has no access to"):
        require_programs(parse_test_environment(text))


@pytest.mark.parametrize("linked", ["the program", "its directory"])
def test_link_through_an_inaccessible_directory_is_reported(linked: str) -> None:
    """The user can reach both the first link and the final target, but not the link between them."""
    stranger = Account(name="stranger", uid=54321, gid=54321, groups=(), home="/")
    with tempfile.TemporaryDirectory() as name:  # pytest's own directories are private
        folder, is_program = Path(name), linked == "the program"
        folder.chmod(0o755)
        (folder / "private").mkdir(mode=0o700)
        (folder / "private/hop").symlink_to("/bin/sh" if is_program else "/bin")
        (folder / "link").symlink_to("private/hop")
        program = folder / ("link" if is_program else "link/sh")
        with pytest.raises(EnvironmentProblem, match=f"has no access to {folder / 'private'}"):
            require_access(stranger, program)
        (folder / "private").chmod(0o755)
        require_access(stranger, program)


@as_root
def test_inaccessible_data_folder_is_rejected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Deployment fails if the user cannot enter the temporary directory."""
    closed = tmp_path / "closed"
    closed.mkdir(mode=0o700)
    monkeypatch.setattr("tempfile.tempdir", str(closed))
    with pytest.raises(CannotRun, match="it has no access to"):
        run_deployed(tmp_path, _nothing)
