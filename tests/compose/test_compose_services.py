"""Tests for replicated services, one-off clients, workloads, single processes, incidents and logs in containers."""

import asyncio
import re
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.compose.driver import DRIVER
from meshkit_chaos.faults import Impose, Kill, Lift, ProcessHit, Start
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.compose.compose_runs import ForkingSandbox, wait_for_event
from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.environments.compose.small_compose_project import (
    IDLE,
    RECOVERS,
    deployed,
    mesh_of,
    shell_service,
    write_project,
    write_scenario,
)
from tests.support.environments.polling import eventually

pytestmark = pytest.mark.usefixtures("engine")

PROMETHEUS = """
services:
  prometheus:
    image: local/prometheus
    command: [prometheus, --config.file=/scraping.yml, --storage.tsdb.path=/data]
    volumes: [./scraping.yml:/scraping.yml]
    depends_on: [a]
"""
SCRAPE_CONFIG = "{global: {scrape_interval: 1s}, scrape_configs: [{job_name: web, static_configs: [{targets: ['a:8080']}]}]}"
PROMETHEUS_SETTINGS = """
dependencies:
  - name: prometheus
    ports: {web: 9090}
    ready: {http: {url: "http://prometheus:9090/api/v1/query?query=up", path: data.result.0.value.1, equals: "1"}, within: 1m}
metrics:
  prometheus: {url: "http://prometheus:9090", every: 1s, member_value: "${member.host}:${member.port.web}"}
"""
SUPERVISOR = shell_service(
    "(while :; do busybox httpd -f -p 81 -h /etc; sleep 1; done) & busybox httpd -f -p 82 -h /etc & true"
)


def test_replicated_services_a_renamed_dependency_and_setup_clients(tmp_path: Path, engine: PrivateEngine) -> None:
    """The job finishes before the command runs, and the dependency's new name works as a host name and as a target."""
    job = shell_service("sleep 2; touch /data/seeded; exit 0", "volumes: ['data:/data']")
    watcher = shell_service("httpd -p 81 -h /etc", "volumes: ['data:/data']")
    compose = f"services: {{server: {IDLE}, watcher: {watcher}, db1: {IDLE}, seed: {job}}}\nvolumes: {{data: }}"
    mesh = (
        mesh_of("[{service: server, replicas: 2}, {service: watcher, replicas: 2, ports: {web: 81}}]")
        + """
dependencies: [{name: store, service: db1, ports: {web: 8080}}]
clients:
  - {name: seed, once: true}
  - name: form
    once: true
    service: watcher-2
    env: {STORE: "${dependency.store.host}"}
    command: [busybox, sh, -c, "ls /data/seeded && wget -O /formed $STORE:8080/hostname"]
"""
    )

    async def work() -> None:
        async with deployed(tmp_path, mesh, compose) as deployment:
            assert [one.name for one in await deployment.members()] == [
                "server-1",
                "server-2",
                "watcher-1",
                "watcher-2",
                "store",
            ]
            assert engine.shell(engine.container("watcher-2"), "cat /formed") == engine.container("db1")
            await deployment.pull(Kill("store"))
            assert engine.inspect(engine.container("db1"))["State"]["Status"] == "exited"

    asyncio.run(work())


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("more", "other", "said"),
    [
        ("clients: [{name: form, once: true, command: [busybox, ls, /no]}]", IDLE, "form exited with code 1.*ls: /no"),
        ("clients: [{name: b, once: true}]", shell_service("sleep 1; echo broken; exit 4"), "b exited with code 4.*broken"),
        ("", shell_service("true", "healthcheck: {test: [CMD, busybox, 'true'], interval: 90s}"), "compose.within"),
        ("", "{image: '${UNSET_IMAGE}'}", "code 1: service .b. has neither an image.*set UNSET_IMAGE"),
    ],
    ids=["command", "job", "slow health check", "unset variable"],
)
def test_a_failed_deployment_names_its_cause(tmp_path: Path, more: str, other: str, said: str) -> None:
    """The error has the output or the key that leads to the fix."""
    mesh = mesh_of("[a]").replace("yaml]", "yaml], within: 5s" if "within" in said else "yaml]") + more
    with pytest.raises(EnvironmentProblem) as raised:
        asyncio.run(deployed(tmp_path, mesh, f"services: {{a: {IDLE}, b: {other}}}").__aenter__())
    assert re.search(said, raised.value.with_hint)


def test_a_fault_on_one_process_spares_the_others(tmp_path: Path, engine: PrivateEngine) -> None:
    """Only the matching process of another user is signalled, and no helper container remains."""

    def servers() -> dict[str, tuple[str, str]]:
        lines = (line.split() for line in engine.docker("top", engine.container("a"), "-o", "pid,state,args").splitlines())
        return {words[6]: (words[0], words[1]) for words in lines if words[2:5] == ["busybox", "httpd", "-f"]}

    async def work() -> None:
        async with deployed(tmp_path, mesh_of("[a]"), f"services: {{a: {SUPERVISOR[:-1]}, user: '1000'}}}}") as mesh:
            fingerprint, things = await mesh.observe(), engine.things()
            for action in ("pause", "kill", "stop"):
                before, hit = servers(), ProcessHit(act=action, program="busybox", arguments="^busybox httpd -f -p 81 ")
                await mesh.pull(Impose(member="a", condition=hit, layer=action, lasting=Duration(0)))
                assert (servers().get("81") == (before["81"][0], "T")) == (action == "pause")
                assert action in (await mesh.observe())["a"].conditions
                await mesh.pull(Lift(member="a", condition="hit-process", layer=action))
                assert (servers()["81"] == before["81"], servers()["82"]) == (action == "pause", before["82"])
                assert (await mesh.observe(), engine.things()) == (fingerprint, things)

    asyncio.run(work())


def test_an_interrupted_stop_of_one_process_is_undone(
    tmp_path: Path, engine: PrivateEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The worker finishes its shutdown. Nothing restarts it, so the container is restarted, gracefully too."""
    monkeypatch.setattr("meshkit_chaos.environments.actions.child_processes._RESTART_TIMEOUT", Duration(0))
    worker = 'trap "echo stopping; sleep 3; echo stopped; exit" TERM; echo started; while :; do sleep 0.1; done'
    a = shell_service(f"trap 'echo flushed; exit' TERM; busybox sh -c '{worker}' worker & true")
    stop = Impose(member="a", condition=ProcessHit(act="stop", arguments=" worker$"), layer="it", lasting=Duration(0))

    async def until_logged(*words: str) -> None:
        def logged() -> bool:
            return tuple(engine.docker("logs", engine.container("a")).split()[: len(words)]) == words

        await asyncio.to_thread(eventually, logged, within=60, what=f"the log has {words}")

    async def work() -> None:
        async with deployed(tmp_path, mesh_of("[a]"), f"services: {{a: {a}}}") as mesh:
            stopping = asyncio.create_task(mesh.pull(stop))
            await until_logged("started", "stopping")
            stopping.cancel()
            for call in (Lift(member="a", condition="hit-process", layer="it"), Start("a")):
                await mesh.pull(call)
            await until_logged("started", "stopping", "stopped", "flushed", "started")

    asyncio.run(work())


@pytest.mark.sample(1)
@pytest.mark.parametrize(("port", "code"), [(82, 2), (81, 0)])
def test_a_process_that_only_the_revert_restarts_gives_no_pass(corner: ForkingSandbox, port: int, code: int) -> None:
    """Only the server on port 81 has a supervisor."""
    write_project(corner.folder, mesh_of("[a]"), f"services: {{a: {SUPERVISOR}}}")
    step = f"{{fault: kill, target: {{names: [a]}}, with: {{arguments: '^busybox httpd -f -p {port}'}}, hold: 2s}}"
    write_scenario(corner.folder, step, "{recover: answers, within: 6s, settle: 1s, disturbance: optional}")
    run = corner.run("trial")
    assert (run.ended(within=180), ev.NOT_SUPERVISED in run.said()) == (code, code == 2), run.said()


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("fault", "policy", "option", "code"),
    [("kill", "no", "", 2), ("stop", "on-failure", "", 2), ("kill", "always", "", 0), ("kill", "no", ", may_exit: [a]", 0)],
)
def test_a_member_that_exits_with_its_process_must_restart(corner: ForkingSandbox, fault, policy, option, code) -> None:
    """The main process exits with code 0 when its server does, which only the policy `always` repairs."""
    a = shell_service("busybox httpd -f -p 81 -h /etc; exit 0", f"restart: '{policy}'")
    write_project(corner.folder, mesh_of("[a]"), f"services: {{a: {a}}}")
    step = f"{{fault: {fault}, target: {{names: [a]}}, with: {{arguments: '^busybox httpd -f'}}, hold: 6s{option}}}"
    write_scenario(corner.folder, step, "{recover: answers, within: 6s, settle: 1s, disturbance: optional}")
    run = corner.run("trial")
    assert (run.ended(within=180), ev.NOT_SUPERVISED in run.said()) == (code, code == 2), run.said()


def test_the_reports_name_restarts_and_oom_kills(corner: ForkingSandbox, engine: PrivateEngine) -> None:
    """Every report names the incidents of unlisted services, but not the fault's exit. Only the error exit is a crash."""
    wait = "until rm /go 2>/dev/null; do sleep 0.2; done"
    services = {
        "looping": shell_service(f"{wait}; exit 7", "restart: always"),
        "greedy": shell_service(f"{wait}; busybox dd if=/dev/zero of=/dev/null bs=99M count=1", "mem_limit: 16m"),
        "finished": shell_service(f"{wait}; exit 0"),
    }
    write_project(
        corner.folder, mesh_of("[a]"), f"services:\n  a: {IDLE}\n" + "".join(f"  {k}: {v}\n" for k, v in services.items())
    )
    write_scenario(corner.folder, "{fault: kill, target: {names: [a]}, hold: 6s}", RECOVERS)
    run = corner.run("trial")
    wait_for_event(run, ev.FaultIntended)
    for name in services:
        engine.docker("exec", "--detach", engine.container(name), "busybox", "touch", "/go")
    assert run.ended(within=180) == 1, run.said()
    failures = [finding.sentence for finding in run.verdict().findings if finding.verdict == "fail"]
    assert [sentence.partition(";")[0] for sentence in failures] == ["looping crashed with exit code 7"]
    for report in (run.printed(), *((run.out / name).read_text() for name in ("summary.md", "report.html", "junit.xml"))):
        assert "service looping: it exited once with code 7 and was restarted once" in report
        assert "service greedy: it ran out of memory" in report
        assert "service finished: it exited once with code 0" in report
        assert not re.search("service a: it (exited|was restarted)", report)


def test_the_end_of_a_huge_log_is_kept(tmp_path: Path, engine: PrivateEngine) -> None:
    """Neither very many lines nor one very long line loses the last output."""
    scripts = {"a": "seq 50000", "b": "head -c 50000000 /dev/zero | tr '\\0' x"}
    compose = "services:\n" + "".join(f"  {name}: {shell_service(f'{one}; echo THE END')}\n" for name, one in scripts.items())

    async def work() -> list:
        async with deployed(tmp_path, mesh_of("[a, b]"), compose) as mesh:
            for container in map(engine.container, scripts):
                eventually(
                    lambda one=container: "THE END" in engine.docker("logs", "-n1", one), within=300, what="the output ends"
                )
            return await DRIVER.collect_logs(mesh, tmp_path / "logs")

    assert {event.path for event in asyncio.run(work()) if event.truncated} == {"logs/a/a.log", "logs/b/b.log"}
    assert all((tmp_path / f"logs/{name}/{name}.log").read_text().endswith("THE END\n") for name in scripts)


@pytest.mark.sample(1)
@pytest.mark.parametrize("worker", ["sleep 777", "busybox sleep 778 | busybox cat"], ids=["one", "children"])
@pytest.mark.parametrize("before_revert", ["pause", "pause unpause pause"])
def test_a_paused_process_is_resumed_inside_a_paused_container(
    tmp_path: Path, engine: PrivateEngine, worker: str, before_revert: str
) -> None:
    """The owner, or ``docker commit``, has paused the whole container when the fault is reverted."""
    a = shell_service(f"busybox sh -c '{worker}; true' worker & true")
    pause = Impose(member="a", condition=ProcessHit(act="pause", arguments=" worker$"), layer="it", lasting=Duration(0))

    def has_stopped_process() -> bool:
        return any(
            line.split()[1][0] == "T" for line in engine.docker("top", engine.container("a"), "-o", "pid,stat").splitlines()
        )

    async def work() -> None:
        async with deployed(tmp_path, mesh_of("[a]"), f"services: {{a: {a}}}") as mesh:
            await mesh.pull(pause)
            assert has_stopped_process()
            for action in before_revert.split():
                engine.docker(action, engine.container("a"))
            await mesh.pull(Lift(member="a", condition="hit-process", layer="it"))
            engine.docker("unpause", engine.container("a"))
            assert not has_stopped_process()

    asyncio.run(work())


def test_metrics_come_from_the_projects_own_prometheus(corner: ForkingSandbox, engine: PrivateEngine) -> None:
    """Prometheus is added by a second Compose file and is addressed by its service name."""
    engine.image_of("prometheus")
    mesh = mesh_of("[a]").replace("[compose.yaml]", "[compose.yaml, compose.chaos.yaml]") + PROMETHEUS_SETTINGS
    write_project(corner.folder, mesh, f"services: {{a: {shell_service('echo working 1 >/etc/metrics')}}}")
    (corner.folder / "compose.chaos.yaml").write_text(PROMETHEUS)
    (corner.folder / "scraping.yml").write_text(SCRAPE_CONFIG)
    step, indicator = "{fault: pause, target: {names: [a]}, hold: 5s}", "  works: {promql: 'min(up)', good: '== 1'}"
    write_scenario(corner.folder, step, "{recover: works, within: 8s, settle: 1s}", more=indicator)
    run = corner.run("trial")
    assert run.ended(within=180) == 0, run.said()
