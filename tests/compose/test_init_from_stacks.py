"""Tests that ``init --from`` and ``run --tag smoke`` give a true verdict on the projects in ``stacks``, without any edit.

Each verdict is compared with the logs of the system itself.
"""

import contextlib
import json
import re
import shutil

import pytest

from tests.support.environments.compose.compose_runs import ForkingSandbox
from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.environments.compose.small_compose_project import shell_service
from tests.support.environments.compose.stack_images import make_image
from tests.support.paths import SUPPORT

pytestmark = pytest.mark.usefixtures("engine")

STACKS = SUPPORT / "environments/compose/stacks"
PASSWORDS = {"REDIS_PASSWORD": "correct-horse", "NATS_PASSWORD": "correct-horse", "SENTINEL_PASSWORD": "battery-staple"}


def init_and_run(
    corner: ForkingSandbox, stack: str, *, code: int = 0, selection: str = "--tag=smoke", without: str = ""
) -> str:
    """Check the exit code of a run on a copy of a stack, and return the output of all its containers."""
    shutil.copytree(STACKS / stack, corner.folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns(without))
    made, _, notes = corner.command("init", "chaos", "--from=compose.yaml", *([] if stack == "brokers" else ["--mesh", stack]))
    assert made == 0, notes
    corner.extra |= {name: value for name, value in PASSWORDS.items() if name in notes}
    run = corner.start("run", selection, "--out=out", "--seed=7", cwd=corner.folder / "chaos")
    assert run.ended(within=400) == code, run.said() + run.printed()
    files = {path: path.read_text("utf-8", "replace") for path in (corner.folder / "chaos").rglob("*") if path.is_file()}
    assert not [path for path, text in files.items() if any(password in text for password in PASSWORDS.values())]
    logs = max(corner.folder.glob("chaos/out/runs/*/*/logs"))  # an inconclusive run is retried
    return "".join(text for path, text in files.items() if path.is_relative_to(logs))


@pytest.mark.sample("etcd")
@pytest.mark.parametrize(
    ("stack", "image", "evidence", "least"),
    [
        ("etcd", "etcd", r"(\w+) became leader at term", 2),
        ("patroni", "patroni", "selected new timeline ID: 2", 1),
        ("nats", "nats-server", r".*new stream leader for '\$G > CHAOS'", 2),
        ("redis-cluster", "redis", "Failover election won", 1),
        ("redis-sentinel", "redis", r"\+switch-master sessions", 1),
    ],
    ids=["etcd", "patroni", "nats", "redis-cluster", "redis-sentinel"],
)
def test_a_stack_passes_with_a_failover(
    corner: ForkingSandbox, engine: PrivateEngine, stack: str, image: str, evidence: str, least: int
) -> None:
    """The logs show another leader, so the run stopped the right server. Some stacks need passwords or external volumes."""
    make_image(engine, image)
    corner.extra |= {"NO_FAILOVER": "no", "PRIORITY": "100"}
    with contextlib.ExitStack() as cleanup:
        for name in ("streams-east", "streams-north", "streams-west") if stack == "nats" else ():
            cleanup.callback(engine.docker, "volume", "rm", engine.docker("volume", "create", name).strip())
        assert len(set(re.findall(evidence, init_and_run(corner, stack)))) >= least


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("stack", "outage", "failover"),
    [
        ("redis-sentinel", "+odown master sessions", "+switch-master sessions"),
        ("redis-cluster", "Cluster state changed: fail", "Failover election won"),
    ],
    ids=["redis-sentinel", "redis-cluster"],
)
def test_a_stack_fails_without_a_failover(
    corner: ForkingSandbox, engine: PrivateEngine, stack: str, outage: str, failover: str
) -> None:
    """No replica may take over. Without its own job, the cluster is formed by the pack. Mounted settings are not rewritten."""
    make_image(engine, "redis")
    corner.extra |= {"NO_FAILOVER": "yes", "PRIORITY": "0"}
    logs = init_and_run(corner, stack, code=1, without="compose.override.yaml")
    assert (outage in logs, failover in logs) == (True, False)
    for original in (STACKS / stack).rglob("*.conf"):
        assert (corner.folder / original.relative_to(STACKS / stack)).read_text() == original.read_text()


@pytest.mark.sample(1)
@pytest.mark.parametrize("broken", [True, False])
def test_starter_scenarios_find_brokers_that_need_every_controller(corner: ForkingSandbox, broken: bool) -> None:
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
def test_a_starter_scenario_measures_the_health_check(corner: ForkingSandbox, check: str, unhealthy_s: int, code: int) -> None:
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
def test_a_starter_scenario_covers_the_return_of_its_target(
    corner: ForkingSandbox, delay_s: int, outage_s: int, code: int
) -> None:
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
