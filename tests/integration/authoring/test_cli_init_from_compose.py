"""Tests for the guesses and errors of ``init --from``. They run the real Compose, and need no Engine."""

import asyncio
import json
import re
import shutil
from pathlib import Path

import pytest
import yaml

from meshkit_chaos.authoring.from_compose.starter_scenarios import reads_an_answer
from meshkit_chaos.environments.kinds.compose.driver import _dry_run_state
from meshkit_chaos.environments.kinds.compose.project.runner import ComposeProject
from meshkit_chaos.scenario.input_files import load_environment_file, load_scenarios_alone
from meshkit_chaos.scenario.lint.queries import only_checks_open_ports
from tests.support.run.in_process_cli import command

pytestmark = pytest.mark.skipif(not shutil.which("docker-compose"), reason="needs docker-compose 2 or later")

WORD = "correct-horse"


def several(stem: str, count: int, image: str, **keys: object) -> dict[str, object]:
    return {f"{stem}{index + 1}": {"image": image, **keys} for index in range(count)}


SENTINEL = {
    "redis": {"image": "bitnami/redis:7", "environment": {"REDIS_PASSWORD": WORD}},
    "copy": {"image": "bitnami/redis:7", "environment": {"REDIS_MASTER_PORT_NUMBER": 1}},
    "guard": {"image": "bitnami/redis-sentinel", "scale": 2, "environment": {"REDIS_SENTINEL_DOWN_AFTER_MILLISECONDS": 5000}},
    "metrics": {"image": "oliver006/redis_exporter"},
    "look": {"image": "redis/redisinsight"},
}
CLUSTER = several("r", 3, "redis:7", command=f"--port 7001 --cluster-port 9 --requirepass '{WORD}'")
PATRONI = several("etcd", 1, "patroni", command="etcd --name a") | several("pg", 2, "patroni", depends_on=["etcd1"])
CASES = {
    "bitnami-sentinel": ("redis-sentinel", SENTINEL, "copy:6379 guard-1:26379 guard-2:26379 redis:6379", ""),
    "unformed-cluster": ("redis-cluster", CLUSTER, "r1:7001 r2:7001 r3:7001", ""),
    "job-with-the-servers-image": (
        "redis-cluster",
        CLUSTER | {"redis-cluster-init": {"image": "bitnami/redis-cluster", "environment": {"REDIS_CLUSTER_CREATOR": "yes"}}},
        "r1:7001 r2:7001 r3:7001",
        "redis-cluster-init",
    ),
    "creator-that-never-exits": (
        "redis-cluster",
        CLUSTER | {"form": {"image": "redis", "command": "sh -c 'redis-cli --cluster create r1:7001; tail -f /dev/null'"}},
        "r1:7001 r2:7001 r3:7001",
        "",
    ),
    "side-services-with-the-servers-image": (
        "etcd",
        several("e", 2, "etcd")
        | {
            name: {"image": "etcd", "command": ["sh", "-c", script]}
            for name, script in {
                "e3": "/launch & sleep infinity",
                "snapshot": "cp -r /src /out && sleep 3600",
                "rotate": "while :; do rm /logs/* 2>&1; sleep 1d; done",
                "logs": "touch /log; tail -F /log",
            }.items()
        },
        "e1:2379 e2:2379 e3:2379",
        "",
    ),
    "dump-loops": (
        "",
        several("web", 2, "shop", expose=[80])
        | {"db": {"image": "store", "expose": [5432]}, "pgbackups": {"image": "store"}}
        | {tool: {"image": "store", "command": f"sh -c 'while :; do {tool} -h db; done'"} for tool in ("pg_dump", "mysqldump")},
        "web1:80 web2:80",
        "",
    ),
    "one-image": ("patroni", PATRONI | {"lb": {"image": "patroni", "command": "haproxy"}}, "pg1:8008 pg2:8008", ""),
    "store-is-no-member": ("", PATRONI | several("etcd", 3, "bitnami/etcd"), "pg1:8008 pg2:8008", ""),
    "etcd-and-its-users": (
        "etcd",
        several("E_", 3, "quay.io/coreos/etcd:v3")
        | {"gate": {"image": "etcd", "command": "etcd gateway start"}, "c": {"image": "etcd", "command": "grpc-proxy start"}}
        | {"a": {"image": "x/etcdkeeper"}, "b": {"image": "x", "command": "x -s etcd"}},
        "e-1:2379 e-2:2379 e-3:2379",
        "",
    ),
    "nats-token": (
        "nats",
        several("n", 3, "nats", command=f"-js -p 4300 --auth {WORD}")
        | {"app": {"image": "x/nats-publisher"}, "shell": {"image": "natsio/nats-box"}},
        "n1:4300 n2:4300 n3:4300",
        "",
    ),
    "zookeeper": ("zookeeper", several("z", 3, "confluentinc/cp-zookeeper"), "z1:2181 z2:2181 z3:2181", ""),
    "listeners": (
        "",
        several("c", 1, "kafka", environment={"KAFKA_LISTENERS": "CONTROLLER://:9093"})
        | several("b", 1, "kafka", ports=["1:9092"]),
        "b1:9092 c1:9093",
        "",
    ),
    "token-in-health-check": (
        "",
        several("web", 1, "shop", healthcheck={"test": f"curl -f http://localhost:81/up?token={WORD}"})
        | {"migrate": {"image": "shop"}, "agent": {"image": "shop", "network_mode": "service:web1"}},
        "web1:81",
        "migrate",
    ),
}


@pytest.fixture(autouse=True)
def own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def init(services: dict[str, object], *words: str):
    Path("compose.yaml").write_text(json.dumps({"services": services}))
    return command("init", "chaos", "--from=compose.yaml", *words)


def assert_lints_once_completed(made: dict) -> None:
    """Complete exactly the lines that ``init`` named, and assert that lint then finds nothing."""
    file = Path("chaos/chaos-scenarios.yaml")
    lines = file.read_text().split("\n")
    for number in map(int, re.findall(r"chaos-scenarios.yaml:(\d+)", str(made["notes"]))):
        lines[number - 1] = lines[number - 1].replace("tcp: {", "tcp: {expect: ok, ")
    file.write_text("\n".join(lines))
    linted = command("lint", *made["files"])
    assert "0 errors, 0 warnings" in linted.err, linted.out


@pytest.mark.parametrize("case", CASES)
def test_members_ports_and_jobs_are_found(case: str) -> None:
    """The generated files pass lint, and no password is written or printed."""
    mesh, services, members, jobs = CASES[case]
    made = init(services, "--format=json", *(["--mesh", mesh] if mesh else []))
    assert [f"{one['name']}:{next(iter(one['ports'].values()))}" for one in made.data["members"]] == members.split()
    assert made.data["jobs"] == jobs.split()
    assert WORD not in made.out + made.err + "".join(Path(file).read_text() for file in made.data["files"])
    assert bool(made.data["secrets"]) == bool(mesh and WORD in str(services))
    assert_lints_once_completed(made.data)


WEB, DB = {"image": "shop:1", "expose": [8000]}, {"image": "postgres:15"}
PROXY = {"image": "nginx:alpine", "ports": ["8080:80"]}
NO_PORT = {"image": "shop:1"}
PROJECTS = {
    "web-database-proxy": ({"web": WEB, "db": DB, "front": PROXY}, "web:8000", "db:5432", ""),
    "worker": ({"web": WEB, "jobs": NO_PORT, "api": WEB | {"image": "api"}}, "api:8000 web:8000", "", "jobs"),
    "unrelated-stores": ({"web": WEB} | several("r", 2, "redis:7"), "web:8000", "r1:6379 r2:6379", ""),
    "only-cluster": ({"web": WEB, "db": DB} | several("e", 2, "etcd"), "e1:2379 e2:2379", "db:5432", ""),
    "both-replicated": (
        {"web": WEB | {"scale": 2}, "m": {"image": "mongo:7", "scale": 2}},
        "web-1:8000 web-2:8000",
        "m-1:27017 m-2:27017",
        "",
    ),
    "database-alone": ({"pg": DB | {"environment": {"PGPORT": 5433}}, "look": WEB | {"image": "adminer"}}, "pg:5433", "", ""),
    "seed-job": ({"web": WEB, "fill": {"image": "mongo", "command": "mongoimport a.json"}}, "web:8000", "", ""),
    "port-in-proxy": ({"app": NO_PORT, "front": PROXY | {"environment": {"TO": "http://app:81/"}}}, "app:81", "", ""),
    "password-is-no-port": (
        {"app": NO_PORT, "db": DB | {"environment": {"URL": "postgres://app:1234@db"}}, "front": PROXY},
        "front:80",
        "db:5432",
        "app",
    ),
    "project-named-after-its-store": ({"web": {"build": "./shop-postgres", "expose": [80]}, "db": DB}, "web:80", "db:5432", ""),
    "too-many-stores": ({"web": WEB | {"scale": 2}, "m": {"image": "mongo", "scale": 21}}, "web-1:8000 web-2:8000", "", ""),
}


@pytest.mark.parametrize("case", PROJECTS)
def test_ordinary_projects_are_sorted(case: str) -> None:
    """Stores are dependencies unless they are the only cluster, and a service without a port only gets a note."""
    services, members, dependencies, unclear = PROJECTS[case]
    made = init(services, "--format=json").data
    assert [f"{one['name']}:{one['ports']['main']}" for one in made["members"]] == members.split()
    written = yaml.safe_load(Path("chaos/chaos-environment.yaml").read_text()).get("dependencies", ())
    assert [f"{one['name']}:{one['ports']['main']}" for one in written] == dependencies.split()
    assert [note.split()[0] for note in made["notes"] if "expose" in note] == unclear.split()
    assert_lints_once_completed(made)


@pytest.mark.parametrize(
    ("checks", "incomplete"),
    [
        (("", ""), "api-killed web-killed"),
        (("nc -z localhost 8000", "echo > /dev/tcp/localhost/8000"), "api-killed web-killed"),
        (("nc 127.0.0.1 8000 < /dev/null", "shopctl ping"), "api-killed web-killed"),
        (("pg_isready", ""), "api-killed web-killed"),
        (("pg_isready", "curl -f localhost:8000/up"), ""),
    ],
)
def test_a_check_that_only_connects_is_named(checks: tuple[str, str], incomplete: str) -> None:
    """Every health check can fail a scenario, but it opens the gate only if all are known to read an answer."""
    health = [{"healthcheck": {"test": check}} if check else {} for check in checks]
    made = init({"api": WEB | health[0], "web": WEB | health[1]}, "--format=json").data
    scenarios = load_scenarios_alone(Path("chaos/chaos-scenarios.yaml")).scenarios
    assert [scenario.id for scenario in scenarios if only_checks_open_ports(scenario)] == incomplete.split()
    assert all(any(one.indicator == "all-ready" for one in scenario.objectives) == any(checks) for scenario in scenarios)
    assert command("lint", *made["files"]).out.count("MC142") >= len(incomplete.split())
    assert_lints_once_completed(made)


def test_only_known_clients_count_as_reading_an_answer() -> None:
    """The client must be the program that runs, and its failure must fail the check."""
    known = [
        "curl -fsS http://localhost/up || exit 1",
        "/bin/sh -ec test -f /ready && PGUSER=shop timeout 2 /usr/bin/pg_isready",
        "redis-cli -p 7000 ping | grep PONG",
        "echo ruok | nc -w 2 localhost 2181 | grep imok",
    ]
    unknown = [
        "",
        "/healthcheck.sh",
        "socat /dev/null TCP:localhost:80",
        "netstat -ltn | grep 8080",
        "pgrep mysql",
        "curl --version",
        "curl telnet://localhost:80",
        "curl -f localhost || nc -z localhost 80",
        "pg_isready; exit 0",
        "wget -qO- localhost | cat",
        "echo | nc -v localhost 80 2>&1 | grep open",
    ]
    assert list(filter(reads_an_answer, known + unknown)) == known


def test_a_service_that_names_the_host_gets_a_note() -> None:
    """`plan` would otherwise be the first to ask for the key."""
    made = init({"web": WEB | {"environment": {"DB": "host.docker.internal:5432"}}}, "--format=json").data
    assert any("compose.host_ports" in note for note in made["notes"])


def test_pack_is_adapted_to_the_size_and_timeout() -> None:
    """The fault still outlasts the longer limit, so that the restart cannot cause a pass."""
    init(SENTINEL, "--mesh=redis-sentinel")
    smoke = load_scenarios_alone(Path("chaos/chaos-scenarios.yaml")).scenarios[0]
    assert (str(smoke.objectives[0].within), str(smoke.steps[0].hold)) == ("10s", "12s")
    assert smoke.indicator("watched").probe.check.expect == "slaves=1,sentinels=2\r\n"
    assert [str(smoke.indicator(name).band) for name in ("replicated", "watched")] == ["== 1", ">= 2"]


@pytest.mark.parametrize(
    ("services", "suggested"),
    [(CLUSTER, True), (SENTINEL, True), (several("r", 3, "redis:7"), False), (several("etcd", 1, "etcd"), False)],
)
def test_a_pack_is_suggested_only_for_a_cluster(services: dict[str, object], suggested: bool) -> None:
    """No pack fits a single server, or Redis servers without cluster mode or Sentinels."""
    assert any("--mesh" in note for note in init(services, "--format=json").data["notes"]) == suggested


def test_job_is_recognised_by_its_script() -> None:
    """Neither the name nor the command shows that the service is not another server."""
    Path("go.sh").write_text("redis-cli --cluster create r1:7001 r2:7001 r3:7001\n")
    job = {"image": "redis:7", "command": "sh /go.sh", "volumes": ["./go.sh:/go.sh"]}
    assert init(CLUSTER | {"cluster": job}, "--mesh=redis-cluster", "--format=json").data["jobs"] == ["cluster"]


def test_profiles_and_chosen_members_are_recorded(monkeypatch: pytest.MonkeyPatch) -> None:
    """Later runs need neither the variable nor the option, and a second ``init`` overwrites nothing."""
    monkeypatch.setenv("COMPOSE_PROFILES", "ha")
    services = CLUSTER | {"Odd.UI": {"image": "x", "expose": ["80"], "profiles": ["ha", "all"]}}
    assert init(services, "--member=Odd.UI").code == 0
    assert init(services).code == 4
    environment = load_environment_file(Path("chaos/chaos-environment.yaml"))
    assert ([one.name for one in environment.members], list(environment.settings["profiles"])) == (["odd-ui"], ["ha"])


@pytest.mark.parametrize(
    ("services", "words", "hint"),
    [
        ({"a": {"image": "${NOT_SET}"}}, "", "set NOT_SET"),
        ({"a": {"image": "x", "profiles": ["ha"]}}, "", "COMPOSE_PROFILES"),
        ({"a": {"image": "x"}}, "", "expose"),
        ({"a": {"image": "x"}, "b": WEB}, "--member=a", "expose"),
        ({"app": NO_PORT, "db": DB}, "", "--member db"),
        ({"a_1": {"image": "x"}, "a": {"image": "x", "scale": 2}}, "", "rename"),
        (CLUSTER, "--mesh=etcd", "--member"),
        (CLUSTER, "--mesh=redis-sentinel", "omit --mesh"),
        (CLUSTER, "--mesh=galera", "omit --mesh"),
        (CLUSTER, "--member=r9", "r1, r2, r3"),
        (CLUSTER, "--from=gone.yaml", "path"),
        (CLUSTER, "--simulated", "only one"),
    ],
)
def test_unusable_input_writes_nothing(services: dict[str, object], words: str, hint: str) -> None:
    """The error has a hint that leads on."""
    ended = init(services, *words.split())
    assert (ended.code, Path("chaos").exists()) == (4, False)
    assert hint in ended.err.partition("hint")[2]


@pytest.mark.parametrize("include", ["./auth.conf", '"auth.conf"', "/conf/auth.conf"])
def test_a_password_in_an_included_file_is_found(include: str) -> None:
    """The included file includes the first one again."""
    Path("conf").mkdir()
    Path("conf/main.conf").write_text(f"include {include}\n")
    Path("conf/auth.conf").write_text(f"requirepass {WORD}\ninclude main.conf\n")
    services = several("r", 3, "redis:7", command="redis-server /conf/main.conf", volumes=["./conf:/conf"])
    assert init(services, "--format=json", "--mesh=redis-cluster").data["secrets"]


@pytest.mark.parametrize("source", ["${PWD}/www", "$PWD/www", "${PWD:-.}/www"])
def test_the_working_directory_stays_that_of_init(source: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Runs start in the generated directory, where the same path does not exist."""
    assert init(several("r", 2, "redis:7", volumes=[f"{source}:/www"])).code == 0
    monkeypatch.setenv("PWD", str(tmp_path / "chaos"))
    monkeypatch.chdir("chaos")
    state = _dry_run_state(load_environment_file(Path("chaos-environment.yaml")), {})
    for dry_run in (True, False):
        (mount,) = asyncio.run(ComposeProject(state, dry_run=dry_run).read_files())["services"]["r1"]["volumes"]
        assert Path(mount["source"]).resolve() == tmp_path / "www"


def test_the_project_name_never_selects_the_teams_containers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Labels and users of the Docker API get the run's name, and everything else the usual name."""
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", "shop")
    named = {key: {"P": "${COMPOSE_PROJECT_NAME}"} for key in ("labels", "environment")}
    healer = {"image": "healer", "volumes": ["/var/run/docker.sock:/docker.sock"], **named}
    assert init(several("r", 2, "redis:7", **named) | {"healer": healer}, "--member=r1", "--member=r2").code == 0
    state = _dry_run_state(load_environment_file(Path("chaos/chaos-environment.yaml").resolve()), {})
    services = asyncio.run(ComposeProject(state).load_models())[0]["services"]
    assert services["r1"]["environment"]["P"] == "shop"
    assert services["r1"]["labels"]["P"] == services["healer"]["environment"]["P"] != "shop"
