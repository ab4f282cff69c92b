"""Tests for environment templates, state directories, the registry, port allocation and log collection."""

import subprocess
import sys
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.process.specs import free_ports, resolve_members
from tests.support.environments.templated_environment import LAB
from tests.support.run.virtual_runs import parse_test_environment


def test_members_are_resolved(tmp_path: Path) -> None:
    """Each member gets its own ports, directory and index, and all members share the same ``joined`` text."""
    members = resolve_members(
        parse_test_environment(LAB),
        marker="M",
        overrides={"extra": "more"},
        data=str(tmp_path),
        environ={"PATH": "/bin", "TOKEN": "s3cret"},
    )
    ports = [port for member in members for name, port in member.values.items() if name.startswith("member.port.")]
    assert len(set(ports)) == len(ports) == 6
    assert len({member.argv[2] for member in members}) == 1
    assert members[0].argv[2].count(";") == 2
    assert [member.argv[3:] for member in members] == [("more", "1"), ("more", "2"), ("more", "3")]
    assert Path(members[0].argv[0]).is_absolute()
    assert len({member.folder for member in members}) == 3
    assert all("TOKEN" not in member.env for member in members)


@pytest.mark.parametrize("network", ["", "network: isolated\n"])
def test_client_addresses_are_available_in_templates(tmp_path: Path, network: str) -> None:
    """Before anything starts, a client's address is available to members, ``joined`` texts and other clients."""
    place = "${client.store.host}:${client.store.port.sql}"
    text = f"""version: 1
name: lab
kind: process
{network}members: {{count: 2, name: "node-${{index}}"}}
ports: [http]
joined: {{all: {{item: "${{member.name}}={place}"}}}}
command: [sleep, "{place}", "${{joined.all}}"]
files: {{lab.conf: "store {place}"}}
clients:
  - {{name: load, command: [sleep, "{place}"]}}
  - {{name: store, command: [sleep, "${{member.host}}:${{member.port.sql}}"], ports: [sql]}}
"""
    members = {
        one.name: one for one in resolve_members(parse_test_environment(text), marker="M", overrides={}, data=str(tmp_path))
    }
    address = members["store"].argv[1]
    assert address == f"{members['store'].values['member.host']}:{members['store'].values['member.port.sql']}"
    assert members["node-1"].argv[1:] == (address, f"node-1={address},node-2={address}")
    assert members["node-1"].files == {"lab.conf": f"store {address}"}
    assert members["load"].argv[1] == address


def test_allocated_ports_are_distinct(golden) -> None:
    """Ports that are allocated together are all different, and requesting too many is an error."""
    ports = free_ports(60)
    assert len(set(ports)) == 60
    with pytest.raises(EnvironmentProblem) as raised:
        free_ports(99_999)
    assert str(raised.value) == golden


def test_another_process_cannot_choose_a_reserved_port() -> None:
    """A killed member's port is free, but it still belongs to its run."""
    (port,) = free_ports(1)
    program = f"import {free_ports.__module__} as specs; specs._PORTS = range({port}, {port + 1}); specs.free_ports(1)"
    assert (
        "cannot find 1 free ports"
        in subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False).stderr
    )
