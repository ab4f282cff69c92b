"""Tests that ``init --from`` and ``run --tag smoke`` give a true verdict on the projects in ``stacks``, without any edit.

Each verdict is compared with the logs of the system itself.
"""

import json
import re
import shutil

import pytest

from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.environments.compose.small_compose_project import shell_service
from tests.support.environments.compose.stack_images import make_image
from tests.support.lab.lab_runs import Sandbox
from tests.support.paths import SUPPORT

pytestmark = pytest.mark.usefixtures("engine")

STACKS = SUPPORT / "environments/compose/stacks"
PASSWORDS = {"REDIS_PASSWORD": "correct-horse", "NATS_PASSWORD": "correct-horse", "SENTINEL_PASSWORD": "battery-staple"}


def init_and_run(corner: Sandbox, stack: str, *, code: int = 0, selection: str = "--tag=smoke", without: str = "") -> str:
    """Check the exit code of a run on a copy of a stack, and return the output of all its containers."""
    shutil.copytree(STACKS / stack, corner.folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns(without))
    made, _, notes = corner.command("init", "chaos", "--from=compose.yaml", *([] if stack == "brokers" else ["--mesh", stack]))
    assert made == 0, notes
    corner.extra |= {name: value for name, value in PASSWORDS.items() if name in notes}
    run = corner.start("run", selection, "--out=out", "--seed=7", cwd=corner.folder / "chaos")
    assert run.ended(within=400) == code, run.said() + run.printed()
    files = {path: path.read_text("utf-8", "replace") for path in (corner.folder / "chaos").rglob("*") if path.is_file()}
    assert not [path for path, text in files.items() if any(password in text for password in PASSWORDS.values())]
    return "".join(text for path, text in files.items() if "logs" in path.parts)


def test_etcd_elects_another_leader(corner: Sandbox) -> None:
    """The run passes, and two members have been the leader."""
    assert len(set(re.findall(r"(\w+) became leader at term", init_and_run(corner, "etcd")))) >= 2


def test_patroni_promotes_a_replica(corner: Sandbox, engine: PrivateEngine) -> None:
    """The run passes although PostgreSQL requires a password, and a replica has started a new timeline."""
    make_image(engine, "patroni")
    assert "selected new timeline ID: 2" in init_and_run(corner, "patroni")


def test_nats_moves_the_stream_leader(corner: Sandbox, engine: PrivateEngine) -> None:
    """The run passes, and it stopped the right server, because the stream has had a second leader."""
    make_image(engine, "nats-server")
    volumes = [engine.docker("volume", "create", f"streams-{name}").strip() for name in ("east", "north", "west")]
    assert init_and_run(corner, "nats").count("new stream leader for '$G > CHAOS'") >= 2
    engine.docker("volume", "rm", *volumes)


@pytest.mark.sample(1)
@pytest.mark.parametrize(("without", "broken"), [("", False), ("compose.override.yaml", True)], ids=["job", "no-job-broken"])
def test_redis_cluster_passes_only_with_a_failover(corner: Sandbox, engine: PrivateEngine, without: str, broken: bool) -> None:
    """The cluster is formed by its own job or else by the pack, and it fails if no replica may take over."""
    make_image(engine, "redis")
    corner.extra["NO_FAILOVER"] = "yes" if broken else "no"
    logs = init_and_run(corner, "redis-cluster", code=int(broken), without=without)
    assert "Cluster state changed: fail" in logs
    assert ("Failover election won" in logs) != broken


@pytest.mark.sample(1)
@pytest.mark.parametrize("broken", [pytest.param(False, marks=pytest.mark.nightly), True])
def test_sentinel_passes_only_with_a_failover(corner: Sandbox, engine: PrivateEngine, broken: bool) -> None:
    """The limit allows for the stack's down-after time, and the run fails if no replica may be promoted."""
    make_image(engine, "redis")
    corner.extra["PRIORITY"] = "0" if broken else "100"
    logs = init_and_run(corner, "redis-sentinel", code=int(broken))
    assert "+odown master sessions" in logs
    assert ("+switch-master sessions" in logs) != broken
    assert (corner.folder / "master/redis.conf").read_text() == (STACKS / "redis-sentinel/master/redis.conf").read_text()


@pytest.mark.sample(1)
@pytest.mark.parametrize("broken", [False, True])
def test_starter_scenarios_find_brokers_that_need_every_controller(corner: Sandbox, broken: bool) -> None:
    """Without a pack, the smoke scenario passes, and killing a controller fails if the brokers lose their quorum."""
    corner.extra |= {"IMAGE": "local/busybox", "NEEDED": "3" if broken else "2"}
    logs = init_and_run(corner, "brokers", code=int(broken), selection="controller-killed" if broken else "--tag=smoke")
    assert len(re.findall(r"(?m)\bstarted$", logs)) == 7
    assert ("lost the quorum" in logs) == broken


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("check", "unhealthy_s", "code"),
    [
        ("wget -qO- http://localhost:8080/state | grep -vq DOWN", 12, 1),
        ("grep -E 'UP|OK' /etc/state", 12, 1),
        ("test UP = `cat /etc/state`", 9999, 1),
        ("grep UP /etc/state", 1, 0),
    ],
)
def test_a_starter_scenario_measures_the_health_check(corner: Sandbox, check: str, unhealthy_s: int, code: int) -> None:
    """After a crash, the member responds at once, but its health check fails for a while."""
    script = f"echo DOWN >/etc/state; mkdir /started || sleep {unhealthy_s}; echo UP >/etc/state"
    web = shell_service(
        script, "expose: [8080]", "scale: 2", f'healthcheck: {{test: [CMD, busybox, sh, -c, "{check}"], interval: 1s}}'
    )
    (corner.folder / "compose.yaml").write_text(f"services: {{web: {web}}}")
    assert corner.command("init", "chaos", "--from=compose.yaml")[0] == 0
    file = corner.folder / "chaos/chaos-scenarios.yaml"
    file.write_text(file.read_text().replace("32s", "7s").replace("92s", "20s"))
    run = corner.start("run", "--tag=smoke", "--out=out", cwd=file.parent)
    assert run.ended(within=200) == code, run.said() + run.printed()
    (verdict,) = (json.loads(one.read_text()) for one in file.parent.glob("out/runs/*/*/verdict.json"))
    expected = ["verify-all-ready"] * (unhealthy_s == 9999) + ["recover-all-ready"] * code
    assert [one["id"] for one in verdict["findings"] if one["verdict"] == "fail"] == expected


@pytest.mark.sample(1)
@pytest.mark.parametrize(("delay_s", "outage_s", "code"), [(0, 9, 1), (8, 9, 1), (0, 1, 0)])
def test_a_starter_scenario_covers_the_return_of_its_target(corner: Sandbox, delay_s: int, outage_s: int, code: int) -> None:
    """A member that rejoins makes all members unhealthy for a while."""
    script = f"mkdir /started || (sleep {delay_s}; mkdir /shared/resync; sleep {outage_s}; rm -r /shared/resync)"
    check = "healthcheck: {test: [CMD, busybox, test, '!', -e, /shared/resync], interval: 1s, retries: 1}"
    web = shell_service(script, "expose: [8080]", "scale: 2", "volumes: ['shared:/shared']", check)
    (corner.folder / "compose.yaml").write_text(f"services: {{web: {web}}}\nvolumes: {{shared: }}")
    assert corner.command("init", "chaos", "--from=compose.yaml")[0] == 0
    run = corner.start("run", "--tag=smoke", "--out=out", cwd=corner.folder / "chaos")
    assert run.ended(within=200) == code, run.said() + run.printed()
    (verdict,) = (json.loads(one.read_text()) for one in corner.folder.glob("chaos/out/runs/*/*/verdict.json"))
    assert [one["id"] for one in verdict["findings"] if one["verdict"] == "fail"] == ["always-others-ready"] * code


def test_an_application_with_stores_and_a_worker_passes(corner: Sandbox) -> None:
    """The stores are dependencies, although one has replicas, and the worker shows no port."""
    services = {
        "web": shell_service("true", "expose: [8080]", "scale: 2"),
        "db": shell_service("true", "expose: [8080]"),
        "cache": shell_service("true", "expose: [8080]", "scale: 2"),
        "worker": shell_service("true"),
    }
    (corner.folder / "compose.yaml").write_text(
        "services:\n" + "".join(f"  {name}: {text}\n" for name, text in services.items())
    )
    code, _, notes = corner.command("init", "chaos", "--from=compose.yaml")
    assert (code, "dependencies: cache, db" in notes, "other services: worker" in notes) == (0, True, True), notes
    run = corner.start("run", "--tag=smoke", cwd=corner.folder / "chaos")
    assert run.ended(within=200) == 0, run.said() + run.printed()
