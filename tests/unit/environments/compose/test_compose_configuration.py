"""Tests for Compose environments that need no Engine: lint, the per-run project and the names of its images."""

from pathlib import Path

import pytest

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.cli.app import run
from meshkit_chaos.environments.kinds.compose.engine.addresses import EngineLocation
from meshkit_chaos.environments.kinds.compose.engine.client import choose_api_version
from meshkit_chaos.environments.kinds.compose.engine.containers import Container
from meshkit_chaos.environments.kinds.compose.faults.requirements import QDISCS_BY_FAULT
from meshkit_chaos.environments.kinds.compose.project.images import with_named_images
from meshkit_chaos.environments.kinds.compose.project.isolation import (
    ServiceOverrides,
    isolate_project,
    map_members_to_services,
)
from meshkit_chaos.faults import CATALOGUE
from tests.support.environments.compose.small_compose_project import MESH, SCENARIOS, STAGING, write_project


@pytest.mark.parametrize(
    ("mesh", "said"),
    [
        (MESH.replace("files: [compose.yaml]", "profiles: [a]"), "expected one of files and project, got neither"),
        (MESH.replace("replicas: 3", "replica: 3"), "did you mean"),
        (MESH.replace("{web: 8080, gossip: 7946}", "[web]"), "kind compose, ports need numbers"),
        (MESH + "env: {DATA: '${member.dir}'}", "member.dir"),
        (MESH + "network: isolated", "is not supported by kind: compose"),
        (MESH + "dependencies: [{name: node-1}]", "'node-1' is listed twice"),
        (MESH + "clients: [{name: load, ports: [web]}]", "the ports of a service need numbers"),
        (MESH + "clients: [{name: seed, command: [x]}]", "add `once: true`"),
        (MESH + "dependencies: [{name: store, service: node-2}]", "'node-2' is listed twice"),
        (MESH.replace("{service: node, replicas: 3}", "[{service: a, replicas: 2}, a-2]"), "two members are called 'a-2'"),
        (MESH.replace("{service: node, replicas: 3}", "[{service: a, replicas: 200}, b]"), "at most 200"),
        (MESH.replace("replicas: 3", "replicas: 3, ports: [web]"), "ports need numbers"),
        (STAGING + "env: {A: b}", "is not supported for a project that is already running, whose"),
    ],
    ids=lambda text: "" if "\n" in text else text,
)
def test_lint_reports_invalid_compose_environments(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], mesh: str, said: str
) -> None:
    """Each mistake in the environment file is an error with a clear message."""
    write_project(tmp_path, mesh)
    assert run(["lint", str(tmp_path / "mesh.yaml")]) != 0
    assert said in "".join(capsys.readouterr())


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ("fault: kill", "fault: disk-full", "do not support this: define a custom action"),
        ("need: all", "need: all, from: load", "but probes cannot run inside a container"),
        ("delay: 50ms", "delay: 50ms, jitter: 5ms, distribution: pareto", "pareto jitter is not supported"),
    ],
)
def test_lint_rejects_what_containers_do_not_support(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], old: str, new: str, said: str
) -> None:
    """Unsupported faults and probes are detected from the YAML files alone."""
    write_project(tmp_path, MESH + "clients: [{name: load}]")
    (tmp_path / "chaos-scenarios.yaml").write_text(SCENARIOS.replace(old, new))
    run(["lint", str(tmp_path / "chaos-scenarios.yaml")])
    assert said in "".join(capsys.readouterr())


@pytest.mark.parametrize(
    ("base", "own"), [(MESH, "project: shop"), (STAGING, "files: [compose.yaml]")], ids=["project", "files"]
)
def test_project_and_files_replace_each_other(tmp_path: Path, base: str, own: str) -> None:
    """One file can describe the system for both a run's own project and the running one."""
    write_project(tmp_path, base)
    (tmp_path / "other.yaml").write_text(f"version: 1\nname: other\nextends: mesh.yaml\ncompose: {{{own}}}\n")
    assert run(["lint", str(tmp_path / "other.yaml")]) == 0


def test_replicas_become_services_that_others_wait_for() -> None:
    """Each replica responds to its own name and the service's name, whatever scale the file sets."""
    healthy = {"condition": "service_healthy"}
    node = {"deploy": {"replicas": 5}, "networks": {"default": None}}
    model = {"services": {"node": node, "load": {"depends_on": {"node": healthy}}}}
    services = isolate_project(model, "own", dict.fromkeys(("node-1", "node-2"), ServiceOverrides(publish=(80,))))["services"]
    assert services["load"]["depends_on"] == {"node": healthy, "node-2": healthy}
    for service, member in (("node", "node-1"), ("node-2", "node-2")):
        assert (services[service]["networks"]["default"]["aliases"], services[service]["deploy"]) == (
            ["node", member, f"own-{member}"],
            {},
        )
        assert [port["host_ip"] for port in services[service]["ports"]] == ["127.0.0.1"]


@pytest.mark.parametrize(("member", "said"), [("nod", "no service for nod"), ("node", "has 3 replicas")])
def test_a_member_is_exactly_one_container(member: str, said: str) -> None:
    """A member that matches no container, or several, is an error."""
    with pytest.raises(EnvironmentProblem, match=said):
        map_members_to_services({"services": {"node": {"scale": 3}}}, [member])


@pytest.mark.parametrize(
    ("services", "members"),
    [
        ({"Web_Node": {}, "web-node": {}}, ["web-node"]),
        ({"db.a": {}, "db_a": {}}, ["db-a-1", "db-a-2"]),
        ({"a": {}, "job": {"scale": 2}, "job-2": {}}, ["a"]),
    ],
)
def test_services_with_the_same_member_name_are_rejected(services: dict, members: list[str]) -> None:
    """Neither of two services is chosen silently."""
    with pytest.raises(EnvironmentProblem, match="would both be called"):
        isolate_project({"services": services}, "own", dict.fromkeys(members, ServiceOverrides()))


@pytest.mark.parametrize(
    ("oldest", "newest", "chosen"),
    [("1.12", "1.41", "1.41"), ("1.24", "1.100", "1.41"), ("1.44", "1.52", "1.44"), ("1.9", "1.40", "1.40")],
)
def test_api_version_is_pinned_unless_the_engine_rejects_it(oldest: str, newest: str, chosen: str) -> None:
    """Versions are compared as numbers, not as text."""
    assert choose_api_version({"MinAPIVersion": oldest, "ApiVersion": newest}) == chosen


def test_a_build_keeps_the_teams_image_name_only_if_another_build_needs_it() -> None:
    """Services that use a renamed image follow it."""
    services = {
        "base": {"image": "shop/base", "build": {"dockerfile_inline": "FROM scratch"}},
        "web": {"image": "shop/web:latest", "build": {"dockerfile_inline": "FROM shop/base", "tags": ["shop/web:1"]}},
        "worker": {"image": "shop/web"},
    }
    named = with_named_images({"services": services}, "shop")["services"]
    assert named["base"]["image"] == "shop/base"
    assert named["web"]["image"] == named["worker"]["image"]
    assert "shop/web" not in str(named)


def test_loopback_port_of_a_remote_engine_is_unreachable() -> None:
    """A port published on a remote host's loopback is not used, since that port is something else on this machine."""
    network = {"Networks": {}, "Ports": {"80/tcp": [{"HostIp": "127.0.0.1", "HostPort": "4000"}]}}
    container = Container({"NetworkSettings": network, "HostConfig": {"NetworkMode": "default"}})
    routes = [EngineLocation(host=host, direct=False).route(container, 80) for host in ("127.0.0.1", "engine.example")]
    assert routes == [("127.0.0.1", 4000), None]


def test_every_network_fault_declares_its_kernel_needs() -> None:
    """Each network fault either only drops packets or lists the qdiscs that it needs, so a new fault must declare them."""
    dropping = {"partition", "packet-loss", "dns-failure", "udp-blocked", "port-blocked"}
    assert {kind for kind, fault in CATALOGUE.items() if "shape" in fault.pulls} == dropping | QDISCS_BY_FAULT.keys()


@pytest.mark.parametrize(
    ("image", "is_built"),
    [
        ("app:stable", True),
        ("docker.io/app", True),
        ("docker.io/library/app:latest", True),
        ("app:old", False),
        ("quay.io/app", False),
    ],
)
def test_every_name_of_a_built_image_gets_the_new_build(image: str, is_built: bool) -> None:
    """Otherwise the worker would run the team's last build, and hide a regression."""
    services = {"api": {"image": "app", "build": {"context": "/none", "tags": ["app:stable"]}}, "worker": {"image": image}}
    isolated = isolate_project({"services": services}, "own", {})["services"]
    assert isolated["worker"]["image"] == (isolated["api"]["image"] if is_built else image)


@pytest.mark.parametrize(
    ("build", "kept"),
    [
        ({"dockerfile_inline": "FROM shop-base"}, "shop-base"),
        ({"dockerfile_inline": "from docker.io/library/core:1 AS x"}, "core:1"),
        ({"dockerfile_inline": "FROM \\\n  ${BASE:-core}:${TAG}"}, "core:1"),
        ({"dockerfile_inline": "FROM scratch\nRUN --mount=from=hub:5000/lib,target=/x true"}, "hub:5000/lib"),
        ({"args": {"BASE": "core:1"}}, "core:1"),
        ({"additional_contexts": {"x": "docker-image://core:1"}}, "core:1"),
        ({"dockerfile_inline": "FROM core:2"}, "meshkit-chaos-base:"),
        ({"dockerfile_inline": "FROM hub:5000/core:1\nFROM hard-core:1\nRUN core"}, "meshkit-chaos-base:"),
    ],
)
def test_a_base_image_keeps_only_the_name_that_another_build_uses(build: dict, kept: str) -> None:
    """Under a private name, the other build would start from the team's old image."""
    services = {
        "base": {"build": {"context": "/none", "tags": ["core:1", "hub:5000/lib"]}},
        "web": {"build": {"context": "/none"} | build},
    }
    base = with_named_images({"services": services}, "shop")["services"]["base"]
    assert base["image"].startswith(kept)
    assert "tags" not in base["build"]
