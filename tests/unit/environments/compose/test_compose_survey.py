"""Tests for finding what a Compose project shares with its host, which need no Engine."""

import os
import stat
from pathlib import Path

import pytest

from meshkit_chaos.environments.commands.allowlist import CommandUse
from meshkit_chaos.environments.kinds.compose.engine.containers import Container
from meshkit_chaos.environments.kinds.compose.firewall import find_unfiltered_routes
from meshkit_chaos.environments.kinds.compose.project.shared_data import find_shared_places
from meshkit_chaos.environments.kinds.compose.survey.conflicts import (
    describe_outside_references,
    find_command_conflicts,
    find_host_name_conflicts,
    find_saved_addresses,
)
from meshkit_chaos.environments.kinds.compose.survey.project import require_host_ports

PUBLISHER = {"ports": [{"published": "7001", "target": 1}, {"published": "7002-7003", "target": 2}]}


@pytest.mark.parametrize(
    ("service", "rejected"),
    [
        ({"command": ["--join=host.docker.internal:7001"]}, True),
        ({"environment": {"PEER": "http://192.0.2.1:7003/", "UNSET": None}}, True),
        ({"environment": {"PEER": "192.0.2.11:7003", "OWN": "localhost:7001"}}, False),
        ({"post_start": [{"command": ["register", "192.0.2.1:7002"]}]}, True),
        ({"pre_stop": [{"command": ["leave"], "environment": {"PEER": "host.docker.internal:7001"}}]}, True),
        ({"extra_hosts": ["outside=host-gateway"]}, True),
        ({"extra_hosts": {"outside": "192.0.2.1"}}, True),
        ({"extra_hosts": ["elsewhere:198.51.100.7"]}, False),
        ({"network_mode": "host"}, True),
    ],
)
def test_a_service_that_names_the_host_needs_host_ports(service: dict, *, rejected: bool) -> None:
    """The hint lists the published ports, from which the user chooses."""
    problems = list(require_host_ports({"services": {"a": service, "b": PUBLISHER}}, ["192.0.2.1"]))
    assert ["7001, 7002, 7003" in problem.hint for problem in problems] == [True] * rejected


@pytest.mark.parametrize("section", ["secrets", "configs"])
@pytest.mark.parametrize("source", ["db_url", "db_url.txt", ""])
def test_a_reference_in_a_secret_or_config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, section: str, source: str) -> None:
    """The value comes from a file or from a variable."""
    monkeypatch.setenv("DB_URL", url := "redis://:word@192.0.2.1:7002")
    (tmp_path / (source or "unused")).write_text(url)
    value = {"file": str(tmp_path / source)} if source else {"environment": "DB_URL"}
    model = {"services": {"a": {section: [{"source": "url"}]}, "b": PUBLISHER}, section: {"url": value}}
    (problem,) = require_host_ports(model, ["192.0.2.1"])
    assert problem.message.startswith("a names the host as 192.0.2.1,")


@pytest.mark.parametrize(
    ("name", "alias", "problems"), [("infra-1", "redis", 1), ("cache", "x", 1), ("x", "api", 1), ("x", "y", 0)]
)
def test_a_private_host_name_must_not_exist_in_an_external_network(name: str, alias: str, problems: int) -> None:
    """The service in both networks could resolve the name to the other stack's container."""
    services = {
        "api": {"networks": {"default": None, "backend": {"aliases": ["api"]}}},
        "redis": {"networks": {"default": {"aliases": ["redis", "cache"]}}},
    }
    model = {"services": services, "networks": {"backend": {"name": "backend", "external": True}}}
    other = Container({"Name": name, "NetworkSettings": {"Networks": {"backend": {"Aliases": [alias]}}}})
    assert len(list(find_host_name_conflicts(model, [other]))) == problems


def test_a_reference_in_a_mounted_file(tmp_path: Path) -> None:
    """Settings count, and documentation does not."""
    model = {"services": {"a": {"volumes": [{"type": "bind", "source": str(tmp_path)}]}, "b": PUBLISHER}}
    (tmp_path / "README.md").write_text("Connect to host.docker.internal:7001.\n")
    assert not list(require_host_ports(model, []))
    (tmp_path / "sentinel.conf").write_text("sentinel monitor main host.docker.internal 7002 2\n")
    assert list(require_host_ports(model, []))


@pytest.mark.parametrize(
    ("file", "text", "rejected"),
    [
        ("sentinel.conf", "sentinel monitor shop 192.0.2.7 6379 2", True),
        ("nodes.conf", "07c3 192.0.2.12:6379@16379 master", True),
        ("raft/peers.json", '["http://192.0.2.3/"]', True),
        ("pg_hba.conf", "host all all 192.0.2.128/25 trust", False),
        ("log/server", "connection from 192.0.2.7", False),
        ("settings", "gateway 192.0.2.1, time server 198.51.100.7", False),
    ],
)
def test_copied_data_must_not_hold_the_teams_addresses(tmp_path: Path, file: str, text: str, rejected: bool) -> None:
    """Ranges, logs, the gateway and other networks do not count."""
    path = tmp_path / "data" / file
    path.parent.mkdir(parents=True)
    path.write_text(text)
    pool = {"Subnet": "192.0.2.0/24", "Gateway": "192.0.2.1"}
    network = {"Name": "shop_default", "Labels": {"com.docker.compose.project": "shop"}, "IPAM": {"Config": [pool]}}
    assert bool(list(find_saved_addresses({}, [str(tmp_path / "data")], [network]))) == rejected


@pytest.mark.parametrize("kind", [stat.S_IFSOCK, stat.S_IFIFO, stat.S_IFREG], ids=["socket", "pipe", "file"])
@pytest.mark.parametrize("source", ["run/db/.s.PGSQL.5432", "run/db", "run", "volume"])
def test_a_socket_in_a_read_only_mount_is_shared(tmp_path: Path, kind: int, source: str) -> None:
    """It is private once another service writes to its directory, because both services then see the copy."""
    (tmp_path / "run/db").mkdir(parents=True)
    os.mknod(tmp_path / "run/db/.s.PGSQL.5432", kind | 0o600)
    mount = {"type": "volume", "source": source} if source == "volume" else {"type": "bind", "source": str(tmp_path / source)}
    services = {"client": {"volumes": [mount | {"read_only": True}]}}
    model = {"services": services, "volumes": {"volume": {"name": "sockets", "external": True}}}

    def is_shared() -> bool:
        places = find_shared_places(model, shared=(), volume_paths={"sockets": str(tmp_path / "run")})
        return any(place.why_not_copied for place in places)

    assert is_shared() == (kind != stat.S_IFREG)
    services["server"] = {"volumes": [mount if source == "volume" else mount | {"source": str(tmp_path / "run/db")}]}
    assert not is_shared()


@pytest.mark.parametrize(("key", "value", "warnings"), [("pid", "host", 1), ("ipc", "host", 1), ("ipc", "service:b", 0)])
def test_a_namespace_of_the_host_gets_a_warning(key: str, value: str, warnings: int) -> None:
    """The service could signal the host's processes, or write to their shared memory."""
    assert len(list(describe_outside_references({"services": {"a": {key: value}}}))) == warnings


def test_only_ordinary_data_of_moderate_size_is_copied(tmp_path: Path) -> None:
    """Everything else that is outside the project is listed with a reason."""
    (tmp_path / "large").mkdir()
    with (tmp_path / "large/file").open("wb") as file:
        file.truncate(2**30 + 1)
    os.mkfifo(tmp_path / "pipe")
    binds = [
        {"type": "bind", "source": str(tmp_path / name)} for name in ("large", "large/small", "pipe", "data", "data/in", "/sys")
    ]
    volumes = {
        "nfs": {"driver_opts": {"type": "nfs", "device": ":/export"}},
        "memory": {"driver_opts": {"type": "tmpfs", "device": "tmpfs"}},
        "theirs": {"external": True, "name": "team-data"},
        "own": {},
    }
    mounts = binds + [{"type": "volume", "source": name} for name in volumes]
    places = find_shared_places({"services": {"a": {"volumes": mounts}}, "volumes": volumes}, shared=(), volume_paths={})
    assert {Path(one.source).name for one in places if one.why_not_copied} == {"large", "pipe", "sys", "nfs"}
    assert {Path(one.source).name for one in places if not one.why_not_copied} == {"small", "data", "team-data"}


@pytest.mark.parametrize(
    ("command", "rejected"),
    [
        ("docker exec shop-db-1 halt", True),
        ("docker compose exec db halt", True),
        ("curl http://localhost:7001/stop", True),
        ("redis-cli -p 7001 shutdown", True),
        ("docker exec ${member.container} curl localhost:7001", False),
        ("redis-cli -h ${member.host} -p 7001 shutdown", False),
        ("curl http://localhost:9999/", False),
    ],
)
def test_commands_that_would_address_the_teams_stack(command: str, rejected: bool) -> None:
    """Container names and published ports are rejected, and templates are accepted."""
    uses = [CommandUse("action", tuple(command.split()))]
    assert bool(list(find_command_conflicts({"name": "shop", "services": {"db": {}}}, uses, renumbered={7001}))) == rejected


@pytest.mark.parametrize(
    ("service", "warnings"),
    [
        ({"network_mode": "bridge", "external_links": ["legacy:db"]}, 2),
        ({"network_mode": "shop_default"}, 1),
        ({"network_mode": "host"}, 1),
        ({"network_mode": "container:vpn"}, 1),
        ({"network_mode": "service:db"}, 0),
        ({"network_mode": "none"}, 0),
        ({}, 0),
    ],
)
def test_every_way_into_a_shared_network_gives_a_warning(service, warnings) -> None:
    """A copy in such a network can write to the team's containers."""
    assert len(list(describe_outside_references({"services": {"a": service}}))) == warnings


@pytest.mark.parametrize(
    ("service", "network", "is_risk"),
    [
        ({"networks": {"net": None}}, {}, False),
        ({"networks": {"net": None}}, {"external": True}, True),
        ({"networks": {"net": None}}, {"external": True, "name": "closed"}, False),
        ({"networks": {"net": None}}, {"driver": "macvlan"}, True),
        ({"network_mode": "host"}, {}, True),
        ({"network_mode": "bridge"}, {}, True),
        ({"network_mode": "container:vpn"}, {}, True),
        ({"network_mode": "service:other"}, {}, False),
        ({"network_mode": "none"}, {"external": True}, False),
    ],
)
def test_a_way_around_the_firewall_is_a_risk(service: dict, network: dict, is_risk: bool) -> None:
    """Only the run's own bridges and internal networks are closed."""
    model = {"services": {"a": service}, "networks": {"net": {"name": "team"} | network}}
    risks = find_unfiltered_routes(model, [{"Name": "closed", "Internal": True}, {"Name": "team", "Internal": False}])
    assert [risk.name for risk in risks] == ["outbound-connections"] * is_risk
