"""The guesses and errors of ``init --from KIND/NAME``. These tests need no cluster."""

import json
import os
import re
from pathlib import Path

import pytest
import yaml

from meshkit_chaos.authoring.from_compose.draft import ENVIRONMENT_FILE, Draft
from meshkit_chaos.authoring.from_kubernetes.cluster_reader import Snapshot, default_namespace, parse_reference
from meshkit_chaos.authoring.from_kubernetes.generator import first_command, generate_files
from meshkit_chaos.authoring.packs import find_pack
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import load_context
from meshkit_chaos.scenario.input_files import SCENARIOS
from tests.support.paths import ROOT
from tests.support.run.in_process_cli import command

EXAMPLES = ROOT / "examples"
WEB = {"name": "app", "image": "shop:1", "ports": [{"name": "http", "containerPort": 8080}]}
HTTP = {"httpGet": {"path": "/ready", "port": "http"}}


def workload(*containers: dict, replicas: int = 3, annotations: dict | None = None, **pod: object) -> dict:
    template = {"metadata": {"labels": {"app": "web"}, "annotations": annotations}, "spec": {"containers": containers, **pod}}
    return {"kind": "Deployment", "metadata": {"name": "web"}, "spec": {"replicas": replicas, "template": template}}


def service(name: str, *, address: str = "10.0.0.1", app: str = "web") -> dict:
    spec = {"selector": {"app": app}, "clusterIPs": [address], "ports": [{"port": 80, "targetPort": "http"}]}
    return {"kind": "Service", "metadata": {"name": name}, "spec": spec}


def example(path: str) -> list[dict]:
    return list(yaml.safe_load_all((EXAMPLES / path).read_text()))


def generate(folder: Path, *objects: dict, pack: str = "", members: tuple[str, ...] = ()) -> tuple[dict, Draft]:
    """Return the environment and the draft for some objects, whose files must pass lint once the named lines are completed."""
    snapshot = Snapshot(
        namespace="shop",
        workloads=[one for one in objects if one["kind"] in {"Deployment", "StatefulSet"}],
        services=[one for one in objects if one["kind"] == "Service"],
        config_maps={one["metadata"]["name"]: one["data"] for one in objects if one["kind"] == "ConfigMap"},
    )
    draft = generate_files(snapshot, pack=find_pack(pack) if pack else None, members=members, helper_image="helper:1")
    for name, text in draft.files.items():
        (folder / name).write_text(text)
    lines = ["# the schema", *draft.files["chaos-scenarios.yaml"].split("\n")]
    for number in map(int, re.findall(r"chaos-scenarios.yaml:(\d+)", str(draft.notes))):
        lines[number - 1] = lines[number - 1].replace("tcp: {", "tcp: {expect: ok, ")
    (folder / "chaos-scenarios.yaml").write_text("\n".join(lines))
    linted = command("lint", *(folder / name for name in draft.files))
    assert " 0 errors, 0 warnings" in f" {linted.out} {linted.err}", linted.out + linted.err
    assert draft.files[SCENARIOS].count("tags: [smoke]") == 1
    return yaml.safe_load(draft.files[ENVIRONMENT_FILE]), draft


def test_the_environment_follows_the_manifest(tmp_path: Path) -> None:
    """Replicas, the readiness probe, metrics annotations and the grace period are used, and a sidecar is not a member."""
    app = WEB | {"readinessProbe": HTTP | {"initialDelaySeconds": 20}}
    annotations = {"prometheus.io/scrape": "true", "prometheus.io/port": "9102", "prometheus.io/path": "/stats"}
    web = workload({"name": "sql-proxy"}, app, annotations=annotations, terminationGracePeriodSeconds=120)
    environment, draft = generate(tmp_path, web)
    assert environment["members"] == {"deployment": "web", "container": "app", "count": 3}
    assert environment["ports"] == {"main": 8080, "metrics": 9102}
    assert environment["ready"]["http"]["url"].endswith("/ready")
    assert environment["metrics"]["url"].endswith("/stats")
    assert (environment["stop_within"], environment["ready"]["within"]) == ("135s", "120s")
    assert "{recover: all-up, within: 60s}" in draft.files[SCENARIOS]


@pytest.mark.parametrize(
    ("probe", "check", "port"),
    [
        ({}, "tcp", 8080),
        ({"tcpSocket": {"port": 81}}, "tcp", 81),
        ({"grpc": {"port": 82}}, "tcp", 82),
        ({"exec": {"command": ["check", "correct-horse"]}}, "tcp", 8080),
        ({"httpGet": {"port": 83, "scheme": "HTTPS", "httpHeaders": [{"name": "Host", "value": "shop"}]}}, "http", 83),
        ({"httpGet": {"port": 84, "httpHeaders": [{"name": "Authorization", "value": "correct-horse"}]}}, "tcp", 84),
        ({"httpGet": {"port": 85, "path": "/?token=correct-horse"}}, "tcp", 85),
    ],
)
def test_readiness_probes(tmp_path: Path, probe: dict, check: str, port: int) -> None:
    """Each kind of readiness probe gives a check and a port, and no password is copied."""
    environment, draft = generate(tmp_path, workload(WEB | {"readinessProbe": probe}))
    assert (check in environment["ready"], environment["ports"]) == (True, {"main": port})
    assert ("tls" in environment) == ("HTTPS" in str(probe))
    assert "correct-horse" not in f"{draft.files}{draft.notes}"


@pytest.mark.parametrize("replicas", [1, 3])
def test_a_probe_goes_through_the_service(tmp_path: Path, replicas: int) -> None:
    """Only a Service that has a cluster IP and selects the pods is probed, on its own port."""
    objects = (workload(WEB | {"readinessProbe": HTTP}, replicas=replicas), service("a", address="None"), service("b", app="b"))
    assert ".svc" not in generate(tmp_path, *objects)[1].files[SCENARIOS]
    assert "http://front.shop.svc:80/ready" in generate(tmp_path, *objects, service("front"))[1].files[SCENARIOS]


@pytest.mark.parametrize("pack", ["etcd", "nats", "patroni", "zookeeper"])
def test_packs_are_extended(tmp_path: Path, pack: str) -> None:
    """A server is recognised by its container's name, and the environment extends the pack's base file."""
    objects = workload({"name": "exporter"}, {"name": pack, "image": "ours"})
    environment, _ = generate(tmp_path, objects, pack=pack)
    assert (environment["extends"], environment["members"]["container"]) == (f"{pack}-base.yaml", pack)
    assert any(note.endswith(f"--mesh {pack}") for note in generate(tmp_path, objects)[1].notes)


def test_sentinel_as_a_second_workload(tmp_path: Path) -> None:
    """Sentinel's timeout comes from its ConfigMap, and the workload replaces the client that writes the first key."""
    environment, draft = generate(tmp_path, *example("redis-sentinel-kubernetes/redis.yaml"), pack="redis-sentinel")
    assert environment["members"][1] == {"statefulset": "sentinel", "count": 3, "ports": {"main": 26379}}
    assert "{converge: writes, within: 6s}" in draft.files[SCENARIOS]
    assert "consistent: numbers" in draft.files[SCENARIOS]
    assert first_command(draft).endswith("--allow-writes")


def test_sentinel_as_a_second_container(tmp_path: Path) -> None:
    """Both containers are members, and a password in a Secret is declared as a secret."""
    password = {"name": "REDIS_PASSWORD", "valueFrom": {"secretKeyRef": {"name": "redis", "key": "password"}}}
    containers = ({"name": name, "image": "redis:7", "env": [password]} for name in ("redis", "sentinel"))
    environment, _ = generate(tmp_path, workload(*containers), pack="redis-sentinel")
    assert [(one["container"], one["name"]) for one in environment["members"]] == [("redis",) * 2, ("sentinel",) * 2]
    assert list(environment["secrets"]) == ["REDIS_PASSWORD"]


def test_meshkit_with_and_without_its_lease_store(tmp_path: Path) -> None:
    """A second workload with one replica is the lease store. Without it, the scenarios that need it are left out."""
    *objects, store = example("meshkit-kubernetes/stand-in.yaml")
    environment, draft = generate(tmp_path, store, *objects, pack="meshkit")
    assert environment["dependencies"] == [{"name": "leases", "statefulset": "leases", "ports": {"main": 7000}}]
    assert "lease-store-away" in draft.files[SCENARIOS]
    assert "lease-store-away" not in generate(tmp_path, *objects, pack="meshkit")[1].files[SCENARIOS]


@pytest.mark.parametrize(
    ("manifest", "options", "message"),
    [
        (workload(WEB, replicas=0), {}, "0 replicas"),
        (workload({"name": "worker"}), {}, "no TCP port"),
        (workload(WEB), {"members": ("nope",)}, "no such container"),
        (workload(WEB), {"pack": "etcd"}, "seems to run etcd"),
        (workload(WEB), {"pack": "galera"}, "cannot adapt"),
        (workload(WEB), {"pack": "meshkit"}, "no control port"),
        (workload({"name": "redis"}), {"pack": "redis-sentinel"}, "no Sentinel"),
    ],
)
def test_unsuitable_workloads(tmp_path: Path, manifest: dict, options: dict, message: str) -> None:
    """A workload that does not fit the request is rejected with a hint."""
    with pytest.raises(UsageError, match=message) as raised:
        generate(tmp_path, manifest, **options)
    assert raised.value.hint


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--from pod/etcd-0", "expected statefulset/NAME"),
        ("--from sts/etcd --from compose.yaml", "expected statefulset/NAME"),
        ("--from etcd -n mesh", "needs a Kubernetes workload"),
        ("--from deploy/compose.yaml --helper-image x", "needs a Kubernetes workload"),
        ("--from sts/etcd -n Mesh", "not a valid namespace"),
        ("--from sts/etcd --context=", "is empty"),
        ("--from sts/etcd", "no kubeconfig"),
    ],
)
def test_wrong_arguments(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, arguments: str, message: str) -> None:
    """A mistake on the command line is reported, and nothing is written."""
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "missing"))
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    outcome = command("init", tmp_path / "chaos", *arguments.split())
    assert outcome.code != 0
    assert message in outcome.err
    assert not (tmp_path / "chaos").exists()


def test_kubectl_spellings() -> None:
    """A kind may be abbreviated, plural, or written as ``kubectl get -o name`` prints it."""
    kinds = [parse_reference(f"{kind}/a")[0] for kind in ("sts", "StatefulSets", "deploy", "deployment.apps")]
    assert kinds == ["statefulset", "statefulset", "deployment", "deployment"]


def test_the_namespace_defaults_to_that_of_the_context(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A context without a namespace means ``default``."""
    contexts = [{"name": "a", "context": {"cluster": "c"}}, {"name": "b", "context": {"cluster": "c", "namespace": "shop"}}]
    (tmp_path / "config").write_text(
        json.dumps({"contexts": contexts, "clusters": [{"name": "c", "cluster": {"server": "c"}}]})
    )
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
    assert [default_namespace(load_context(name, os.environ)) for name in "ab"] == ["default", "shop"]


@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize(
    ("hook", "fault"), [({"sleep": {"seconds": 5}}, "restart"), ({"exec": {"command": ["drain"]}}, "kill")]
)
def test_the_service_scenario_runs_no_pre_stop_sleep(tmp_path: Path, replicas: int, hook: dict, fault: str) -> None:
    """The kubelet runs a sleep hook when a killed container is held down."""
    _, draft = generate(tmp_path, workload(WEB | {"lifecycle": {"preStop": hook}}, replicas=replicas), service("front"))
    assert yaml.safe_load(draft.files[SCENARIOS])["scenarios"][1]["steps"][0]["fault"] == fault


@pytest.mark.parametrize("ports", [[{"containerPort": 8080}], []], ids=["declared", "undeclared"])
def test_the_member_is_the_container_behind_the_service(tmp_path: Path, ports: list[dict]) -> None:
    """A sidecar is listed first, and has a Service for its metrics."""
    front, metrics = service("front"), service("web-metrics")
    front["spec"]["ports"], metrics["spec"]["ports"] = [{"port": 80, "targetPort": 8080}], [{"port": 2020}]
    web = workload({"name": "logs", "ports": [{"containerPort": 2020}]}, {"name": "admin", "ports": ports})
    environment, draft = generate(tmp_path, web, front, metrics)
    assert (environment["members"]["container"], environment["ports"]) == ("admin", {"main": 8080})
    assert "front.shop.svc:80" in draft.files[SCENARIOS]


@pytest.mark.parametrize(
    ("replicas", "strategy", "served", "radius", "tolerated"),
    [
        (8, "RollingUpdate", True, 2, ["0s", "0s"]),
        (3, "Recreate", True, 3, ["0s", "0s"]),
        (1, "RollingUpdate", True, 1, ["0s", "70s"]),
        (2, "RollingUpdate", False, 1, ["140s", "70s"]),
    ],
)
def test_a_deployment_is_rolled_out_and_drained(
    tmp_path: Path, replicas: int, strategy: str, served: bool, radius: int, tolerated: list[str]
) -> None:
    """The blast radius allows for the strategy and for pods that share a node. A StatefulSet gets neither scenario."""
    web = workload(WEB | {"readinessProbe": HTTP}, replicas=replicas)
    web["spec"]["strategy"] = {"type": strategy}
    _, draft = generate(tmp_path, web, *[service("front")] * served)
    added = yaml.safe_load(draft.files[SCENARIOS])["scenarios"][-2:]
    assert [one["steps"][0]["fault"] for one in added] == ["rollout", "drain-node"]
    assert [one["blast_radius"]["members"] for one in added] == [radius, replicas]
    indicator = "service-up" if served else "all-up"
    lossless = {"serve": "web-traffic", "failed": 0}
    expected = [lossless if limit == "0s" else {"always": indicator, "tolerate": limit} for limit in tolerated]
    assert [one["objectives"] for one in added] == [[objective] for objective in expected]
    assert "--allow" not in first_command(draft)
    assert "--allow" not in generate(tmp_path, web | {"kind": "StatefulSet"})[1].files[SCENARIOS]


@pytest.mark.parametrize(("kind", "requests"), [("grpc", [{"address": "front.shop.svc:80"}]), ("tcpSocket", [])])
def test_a_load_needs_a_readiness_probe_with_a_response(tmp_path: Path, kind: str, requests: list[dict]) -> None:
    """A Deployment whose probe only connects keeps the probe through its Service."""
    front = service("front")
    front["spec"]["ports"] = [{"port": 80, "targetPort": 8080}]
    container = {"name": "web", "ports": [{"containerPort": 8080}], "readinessProbe": {kind: {"port": 8080}}}
    file = yaml.safe_load(generate(tmp_path, workload(container), front)[1].files[SCENARIOS])
    assert [load["grpc"] for load in file.get("workloads", {}).values()] == requests
    assert ("serve" in file["scenarios"][-2]["objectives"][0]) == bool(requests)


def test_several_workloads_are_sorted(tmp_path: Path) -> None:
    """A database is a dependency, a worker without a port is left out, and each remaining Deployment is rolled out."""
    others = {"db": {"name": "main", "image": "postgres:16"}, "worker": {"name": "jobs"}, "api": WEB}
    named = [workload(spec, replicas=1) | {"metadata": {"name": name}} for name, spec in others.items()]
    environment, draft = generate(tmp_path, *named, workload(WEB), service("front"))
    assert [one["deployment"] for one in environment["members"]] == ["api", "web"]
    assert environment["dependencies"] == [{"name": "db", "deployment": "db"}]
    assert any("deployment/worker" in note for note in draft.notes)
    assert {"api-rollout", "web-rollout"} < {one["id"] for one in yaml.safe_load(draft.files[SCENARIOS])["scenarios"]}
