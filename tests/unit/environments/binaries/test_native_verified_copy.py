"""Tests that a binary runs exactly as it was verified, and that no replacement is ever run."""

import hashlib
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.binaries.verification import host_platform
from meshkit_chaos.environments.binaries.verified_copy import binary_copy_path, copy_and_verify
from tests.support.environments.binaries.synthetic_executables import elf
from tests.support.environments.binaries.verified_copies import built, make_verified_copy, run_copy

__all__ = ["built"]  # fixtures


pytestmark = pytest.mark.skipif(host_platform() != "linux-x64", reason="needs Linux on x86-64: the programs are made for it")


def test_a_binary_swapped_before_deployment_is_not_run(built: Path, tmp_path: Path) -> None:
    """Bytes other than those that were built are rejected, and no copy of them is left."""
    expected = hashlib.sha256(built.read_bytes()).hexdigest()
    built.write_bytes(elf(body=b"another"))
    with pytest.raises(EnvironmentProblem, match="expected " + expected):
        make_verified_copy(built, tmp_path / "data", digest=expected)
    assert not binary_copy_path(str(tmp_path / "data"), "mesh").exists()


def test_a_copy_that_was_replaced_is_not_run(built: Path, tmp_path: Path, golden) -> None:
    """A file that replaces the copy between verification and start is rejected with both digests."""
    copy, facts = make_verified_copy(built, tmp_path / "data")
    other = copy.with_name("other")
    other.write_bytes(b"#!/bin/sh\nexit 7\n")
    other.chmod(0o500)
    other.replace(copy)
    with pytest.raises(EnvironmentProblem) as raised:
        run_copy(copy, facts)
    assert str(raised.value) == golden


def test_a_copy_that_was_changed_in_place_is_not_run(built: Path, tmp_path: Path, golden) -> None:
    """A byte appended to the copy itself is also detected."""
    copy, facts = make_verified_copy(built, tmp_path / "data")
    copy.chmod(0o700)
    with copy.open("ab") as file:
        file.write(b"x")
    with pytest.raises(EnvironmentProblem) as raised:
        run_copy(copy, facts)
    assert str(raised.value) == golden


def test_a_link_in_the_copys_place_is_not_followed(built: Path, tmp_path: Path, golden) -> None:
    """A symlink in place of the copy is rejected, wherever it points."""
    copy, facts = make_verified_copy(built, tmp_path / "data")
    copy.unlink()
    copy.symlink_to(built)
    with pytest.raises(EnvironmentProblem) as raised:
        run_copy(copy, facts)
    assert str(raised.value) == golden


def test_existing_file_is_never_overwritten(built: Path, tmp_path: Path, golden) -> None:
    """An existing file at the copy's path is an error, and is not treated as the copy."""
    copy, _ = make_verified_copy(built, tmp_path / "data")
    with pytest.raises(EnvironmentProblem) as raised:
        make_verified_copy(built, tmp_path / "data")
    assert str(raised.value) == golden
    assert copy.exists()


def test_files_next_to_the_original_do_not_affect_the_copy(built: Path, tmp_path: Path) -> None:
    """The copy runs alone in its directory, so runtime files next to the original do not affect its class."""
    (built.parent / "mesh.runtimeconfig.json").write_bytes(b"{}")
    assert make_verified_copy(built, tmp_path / "data")[1].binary_class == "native"


def test_the_bill_of_materials_is_part_of_the_facts(built: Path, tmp_path: Path, golden) -> None:
    """The SBOM's digest is recorded, and a configured SBOM that is missing stops the deployment."""
    bill = tmp_path / "mesh.cdx.json"
    bill.write_bytes(b"{}")
    copy = binary_copy_path(str(tmp_path), "mesh")
    words = {"name": "mesh", "runtime": "linux-x64"}
    facts = copy_and_verify(built, copy, requirement="required", sbom=bill, **words)
    assert facts.sbom == hashlib.sha256(b"{}").hexdigest()
    bill.unlink()
    copy.unlink()
    with pytest.raises(EnvironmentProblem) as raised:
        copy_and_verify(built, copy, requirement="required", sbom=bill, **words)
    assert str(raised.value) == golden
    assert not copy.exists()
