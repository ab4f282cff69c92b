"""Tests of how ``corrupt-file`` chooses and damages a file."""

import os

import pytest

from meshkit_chaos.environments.kinds.process.impairments.stored_data import damage_file
from meshkit_chaos.faults import CATALOGUE, Aim
from meshkit_chaos.faults.conditions import FileDamage

KINDS = ("truncate", "flip-bits", "delete")


@pytest.mark.parametrize("damage", KINDS)
@pytest.mark.parametrize("path", ["**", "*/*", "soft", "hard", "pipe", "folder/precious", "../outside/precious", "m.log"])
def test_nothing_outside_the_members_own_files_is_damaged(tmp_path, damage, path):
    """Symbolic links, hard links, ``..``, special files and the captured output are all skipped."""
    member, outside = tmp_path / "member", tmp_path / "outside"
    member.mkdir()
    outside.mkdir()
    for file in (outside / "precious", outside / "linked", member / "m.log"):
        file.write_text("kept")
    (member / "soft").symlink_to(outside / "precious")
    (member / "folder").symlink_to(outside)
    (member / "hard").hardlink_to(outside / "linked")
    os.mkfifo(member / "pipe")
    for folder in (member, member / "folder"):
        assert not damage_file(folder, FileDamage(path=path, damage=damage), spared=["m.log"])[0]
    assert [file.read_text() for file in outside.iterdir()] == ["kept", "kept"]


def test_the_reason_for_each_spared_file_is_reported(tmp_path):
    """An empty file needs a workload first, whereas a linked one can never be damaged."""
    (tmp_path / "empty.wal").touch()
    (tmp_path / "linked.wal").write_text("data")
    (tmp_path / "backup").hardlink_to(tmp_path / "linked.wal")
    _, reason = damage_file(tmp_path, FileDamage(path="*.wal", damage="truncate"))
    assert reason.endswith("no data to damage in 'empty.wal'; a hard link may lead outside the directory from 'linked.wal'")


@pytest.mark.parametrize("damage", KINDS)
def test_the_seed_chooses_the_damage_within_the_used_part(tmp_path, damage):
    """Exactly one file changes before its preallocated zeros, it is named, and the same seed repeats the damage."""
    files, content = [tmp_path / "a.wal", tmp_path / "x/y/b.wal"], b"0123456789"
    files[1].parent.mkdir(parents=True)

    def run(seed):
        for file in files:
            file.write_bytes(content + bytes(2**20))
        damaged, outcome = damage_file(tmp_path, FileDamage(path="./**/*.wal", damage=damage, bits=2, seed=seed))
        (changed,) = (file for file in files if not file.exists() or not file.read_bytes().startswith(content))
        assert damaged
        assert changed.name in outcome
        return changed, outcome

    results = [run(seed) for seed in range(8)]
    assert results == [run(seed) for seed in range(8)]
    assert {changed for changed, _ in results} == set(files)


def test_an_empty_file_can_only_be_deleted(tmp_path):
    """Damage that changes nothing does not count."""
    (tmp_path / "lock").touch()
    assert [damage_file(tmp_path, FileDamage(path="*", damage=damage))[0] for damage in KINDS] == [False, False, True]


@pytest.mark.parametrize("path", ["", "/data", "../x", "a/../../x", "${member.dir}/x", "data/", "a\0"])
def test_lint_rejects_a_path_that_is_not_a_relative_file(path):
    """Such a path is an error before anything runs."""
    assert CATALOGUE["corrupt-file"].parameters[0].reason_against(path)


def test_the_seed_chooses_the_kind_of_damage_by_default():
    """All kinds occur."""
    aims = (Aim(node="it", targets=("m",), members=("m",), parameters={"path": "*"}, seed=seed) for seed in range(20))
    assert {CATALOGUE["corrupt-file"].inject(aim)[1].condition.damage for aim in aims} == set(KINDS)
