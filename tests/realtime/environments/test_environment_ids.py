"""Different systems with the same name get their own lock and saved state."""

import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

from meshkit_chaos.base.errors import CannotRun, EnvironmentBusy
from meshkit_chaos.environments.kinds.attached.driver import DRIVER
from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.environments.state import Quarantine, hold_lease, load_quarantine, save_quarantine
from meshkit_chaos.run.targets.identity import registered_system
from meshkit_chaos.run.targets.persistent import attach_environment
from meshkit_chaos.scenario.input_files import load_environment_file
from meshkit_chaos.slo import Duration
from tests.support.run.in_process_cli import command

STAGING = """
version: 1
name: staging
kind: attached
vars: {space: a}
members: [{name: one, host: 127.0.0.1}]
observe: {up: {command: ["true"]}}
levers: {kill: {do: ["true"], undo_with: start}, start: {do: ["true"]}}
"""


@pytest.fixture
def attach(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.setattr(type(DRIVER), "identify_system", lambda _, description: description.vars["space"])
    (tmp_path / "env.yaml").write_text(STAGING)
    description = load_environment_file(tmp_path / "env.yaml")
    return lambda space, **more: (
        attach_environment(description, {"space": space}, allow_commands=True, wait=Duration(0), **more).id
    )


def test_only_the_same_system_is_excluded(attach):
    """The second system gets its own id, keeps it when the name is free again, and cannot take the first one's."""
    assert attach("a") == "staging"
    with hold_lease(environment_folder("staging"), holder="a run"):
        second = attach("b")
        with pytest.raises(EnvironmentBusy):
            attach("a")
    with pytest.raises(CannotRun):
        attach("b", environment_id="staging")
    assert (registered_system("staging"), registered_system(second)) == ("a", "b")
    shutil.rmtree(environment_folder("staging"))
    assert attach("b") == second


def test_simultaneous_registrations_get_different_ids(attach):
    """Only one system takes the free name."""
    with ThreadPoolExecutor(4) as pool:
        assert [registered_system(one) for one in pool.map(attach, "abcd")] == list("abcd")


@pytest.mark.parametrize("words", ["staging", "--env env.yaml --var space=b", "staging --env env.yaml --var space=b"])
def test_recover_finds_the_second_system(attach, words):
    """A name means every system with that name, and a file means only its own."""
    folders = [environment_folder(attach(space)) for space in "ab"]
    for folder in folders:
        save_quarantine(folder, Quarantine(run="", differences=("one is down",)))
    assert command("recover", *words.split(), "--accept").code == 0
    assert [load_quarantine(folder) is None for folder in folders] == [words == "staging", True]
