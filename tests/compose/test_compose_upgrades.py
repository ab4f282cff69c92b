"""The upgrade fault on a real Docker Engine, in a run's own project and in one that is already running."""

import contextlib
import os
import signal
import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.compose.compose_runs import wait_for_event
from tests.support.environments.compose.private_docker_engine import run_checked
from tests.support.environments.compose.small_compose_project import (
    STAGING,
    mesh_of,
    running_project,
    write_project,
    write_scenario,
)

TWO = "{service: node, replicas: 2}"
COMPOSE = """
services:
  node: {image: "local/versioned:${TAG:-1}", scale: 2, restart: always, environment: {OWN: kept}, networks: [front, back]}
networks: {front: , back: }
"""
SCRIPT = (
    "if grep -q one-way /data/starts && [ $V != one-way ]; then echo fatal: newer data; exit 1; fi; "
    "echo -n $V-$OWN, >> /data/starts; cat /data/starts; echo; trap exit TERM; httpd -p 8080 -h /etc; sleep 9999 & wait"
)
ALL = "{fault: upgrade, target: {share: 100%}, with: {pause: 0s}}"
ONE = "{fault: upgrade, target: {names: [node-1]}}"
BACK = "{fault: upgrade, target: {share: 100%}, with: {to: old}}"
SETTINGS = "binaries: {conf: {path: mesh.yaml, native: any}}\nenv: {CONF: '${binary.conf}'}\n"
RECOVERS = "{recover: answers, within: 15s, disturbance: optional}"


def write_dockerfile(folder: Path, version: str) -> None:
    folder.mkdir(exist_ok=True)
    (folder / "Dockerfile").write_text(
        f'FROM local/busybox\nVOLUME /data\nCMD ["busybox", "sh", "-c", "{SCRIPT}"]\nENV V={version}'
    )


@pytest.fixture
def digests(engine, tmp_path) -> dict[str, str]:
    """The images of three versions. Each appends its version to a file in an anonymous volume, and prints the file."""
    found = {}
    for version in ("1", "2", "one-way"):
        write_dockerfile(tmp_path / "image", version)
        found[version] = engine.docker("build", "-q", f"--tag=local/versioned:{version}", tmp_path / "image").strip()[7:]
    return found


@pytest.mark.sample(1)
@pytest.mark.parametrize("new", ["{image: 'local/versioned:2'}", "{vars: {tag: '2'}}"])
def test_containers_are_replaced_with_their_volumes_and_roll_back(corner, tmp_path, digests, new):
    """A killed member comes back with the version that it had."""
    mesh = mesh_of(TWO).replace("[compose.yaml]", "[compose.yaml], variables: {TAG: '${var.tag}'}")
    write_project(tmp_path, f"{mesh}vars: {{tag: '1'}}\nupgrade: {{to: {new}}}", COMPOSE)
    write_scenario(tmp_path, f"{ONE}, {{fault: kill, target: {{names: [node-1]}}, hold: 1s}}, {BACK}", RECOVERS)
    run = corner.run("trial")
    assert run.ended(within=180) == 0, run.said() + run.printed()
    assert "1-kept,2-kept,2-kept,1-kept," in (run.folder / "logs/node-1/node-1.log").read_text()
    assert "1-kept,2-kept," in (run.folder / "logs/node-1/previous.log").read_text()
    assert ({*run.verdict().upgraded_from.values()}, {*run.verdict().binaries.values()}) == ({digests["1"]}, {digests["2"]})


def test_the_image_of_the_last_release_is_built_from_its_tag(corner, tmp_path):
    """The newer tag has the same image as the checkout, so it is skipped. With its source mounted, no release can run."""
    corner.extra["XDG_CACHE_HOME"] = str(tmp_path / "cache")
    compose = COMPOSE.replace('image: "local/versioned:${TAG:-1}"', "build: image")
    compose = compose.replace("services:", "services:\n  twin: {build: image, stop_grace_period: 0s}")
    write_project(tmp_path, mesh_of(TWO) + SETTINGS + "upgrade: {from: last-release}", compose)
    git = ("git", "-C", tmp_path, "-c", "user.name=t", "-c", "user.email=t@example.com")
    for version in "12":
        write_dockerfile(tmp_path / "image", version)
        for words in (("init",), ("add", "."), ("commit", "--message=Release"), ("tag", f"v{version}.0")):
            run_checked(*git, *words)
    write_scenario(tmp_path, ALL, RECOVERS)
    run = corner.run("trial")
    assert run.ended(within=180) == 0, run.said() + run.printed()
    assert "1-kept,2-kept," in (run.folder / "logs/node-2/node-2.log").read_text()
    (tmp_path / "compose.yaml").write_text(compose.replace("build: image", "build: image, volumes: ['./image:/app:ro']"))
    code, _, err = corner.command("run")
    assert (code, "from your checkout" in err) == (2, True), err


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("file", "mount", "hidden"),
    [
        ("/data/server.py", "/absent", True),
        ("/app/lib/raft.js", "/app", True),
        ("/app/server.jar", "./image:/app:ro", True),
        ("/data/defaults.ini", "./mesh.yaml:/etc/mesh.yaml:ro", False),
    ],
)
def test_a_mount_must_not_hide_the_changed_code(corner, engine, tmp_path, digests, file, mount, hidden):
    """The images would have different digests, but the members would run the same code."""
    for version in "12":
        (tmp_path / "image/Dockerfile").write_text(f"FROM local/versioned:{version}\nCOPY Dockerfile {file}")
        engine.docker("build", "-q", f"--tag=local/versioned:{version}", tmp_path / "image")
    compose = COMPOSE.replace("scale: 2", f"scale: 2, volumes: ['{mount}']")
    write_project(tmp_path, mesh_of(TWO) + "upgrade: {to: {image: 'local/versioned:2'}}", compose)
    write_scenario(tmp_path, ONE, RECOVERS)
    run = corner.run("trial")
    assert (run.ended(within=180), file in run.said()) == (2 if hidden else 0, hidden), run.said()


@pytest.mark.sample(1)
@pytest.mark.parametrize("setting", ["args: {V: '@'}", "args: {V: '${V}'}", "target: stage-@"])
def test_a_release_is_built_with_its_own_build_section(corner, tmp_path, digests, setting):
    """The Dockerfile is the same in both versions."""
    corner.extra["XDG_CACHE_HOME"] = str(tmp_path / "cache")
    stages = "".join(f"FROM local/versioned:{version} AS stage-{version}\n" for version in "12")
    (tmp_path / "image/Dockerfile").write_text(f"ARG V=1\n{stages}FROM local/versioned:$V")
    git = ("git", "-C", tmp_path, "-c", "user.name=t", "-c", "user.email=t@example.com")
    for version in "12":
        build = f"build: {{context: image, {setting.replace('@', version)}}}"
        compose = COMPOSE.replace('image: "local/versioned:${TAG:-1}"', build)
        write_project(tmp_path, mesh_of(TWO) + "upgrade: {from: last-release}", compose)
        (tmp_path / ".env").write_text(f"V={version}")
        for words in (("init",), ("add", "."), ("commit", "--message=Release"), ("tag", f"v{version}.0")):
            run_checked(*git, *words)
    write_scenario(tmp_path, ONE, RECOVERS)
    run = corner.run("trial")
    assert run.ended(within=180) == 0, run.said() + run.printed()
    assert "1-kept,2-kept," in (run.folder / "logs/node-1/node-1.log").read_text()


@pytest.mark.sample(1)
@pytest.mark.parametrize(("check", "code"), [("test $$V = 1", 1), ("true", 0), ("false", 0)])
@pytest.mark.parametrize("steps", [ONE, f"{ONE}, {{wait: 5s}}, {BACK}"], ids=["upgrade", "rollback"])
def test_a_new_version_that_breaks_the_health_check_cannot_pass(corner, tmp_path, digests, check, code, steps):
    """The environment's own readiness check passes. A health check that never worked is ignored."""
    health = f"scale: 2, healthcheck: {{test: [CMD, busybox, sh, -c, '{check}'], interval: 500ms, retries: 2}}"
    write_project(tmp_path, mesh_of(TWO) + "upgrade: {to: {image: 'local/versioned:2'}}", COMPOSE.replace("scale: 2", health))
    write_scenario(tmp_path, steps, RECOVERS)
    run = corner.run("trial")
    assert (run.ended(within=180), "as unhealthy" in str(run.verdict().findings)) == (code, bool(code)), run.said()


@pytest.mark.sample(1)
@pytest.mark.parametrize(("crashing", "verdict"), [("2", "fail"), ("none", "inconclusive")])
def test_a_restart_policy_does_not_hide_a_crash_of_the_new_version(corner, engine, tmp_path, digests, crashing, verdict):
    """A restart by hand is no failure of the new version."""
    script = f"trap exit TERM; httpd -p 8080 -h /etc; sleep 7 & wait; [ $$V = {crashing} ] && exit 1; sleep 9999 & wait"
    compose = COMPOSE.replace("scale: 2", f"scale: 2, command: [busybox, sh, -c, '{script}']")
    write_project(tmp_path, mesh_of(TWO) + "upgrade: {to: {image: 'local/versioned:2'}}", compose)
    write_scenario(tmp_path, f"{ONE}, {{wait: 11s}}, {BACK}", RECOVERS)
    run = corner.run("trial")
    if crashing == "none":
        wait_for_event(run, ev.RevertDone)
        container = engine.docker("ps", "--quiet", "--filter=ancestor=local/versioned:2").strip()
        engine.docker("exec", container, "busybox", "sleep", "2")
        engine.docker("restart", container)
    run.ended(within=180)
    # A poll can see the container during its restart. That records a failed start too, but one that the verdict excuses.
    cause = "did not stay up with the new version" if verdict == "fail" else "stopped through the Docker API"
    findings = [one.sentence for one in run.verdict().findings if one.verdict == verdict and not one.informational]
    assert (run.verdict().verdict, any(cause in one for one in findings)) == (verdict, True), run.said()


def containers_of(engine) -> list[tuple]:
    found = map(engine.inspect, engine.docker("ps", "-aq").split())
    return sorted((one["Name"], one["Id"], one["State"]["Status"], one["HostConfig"]["RestartPolicy"]["Name"]) for one in found)


@pytest.mark.sample(1)
@pytest.mark.parametrize("killed", ["", "killed", "killed, then compose up --detach", "killed, then compose start"])
def test_a_running_project_gets_its_original_containers_back(corner, engine, tmp_path, digests, killed):
    """If the runner and its watchdog are killed, `recover` does that."""
    with running_project(tmp_path, mesh_of(TWO, STAGING) + "upgrade: {to: {image: 'local/versioned:2'}}", COMPOSE) as compose:
        write_scenario(tmp_path, f"{ALL}, {{wait: 3s}}", RECOVERS)
        before, run = containers_of(engine), corner.run("trial", "--allow-upgrade")
        wait_for_event(run, ev.RevertDone, number=2)
        upgraded = engine.inspect("staging-node-1")
        assert (upgraded["Image"][7:], len(upgraded["NetworkSettings"]["Networks"])) == (digests["2"], 2)
        if killed:
            for pid in (run.watchdog, run.hang(), run.process.pid):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            run.ended()
            if "compose" in killed:
                subprocess.run([*compose, *killed.split()[3:]], check=False)
                assert [one for one in containers_of(engine) if "before-upgrade" in one[0] and one[2] == "running"] == []
            (tmp_path / "alias.yaml").write_text("{version: 1, extends: mesh.yaml, name: alias}")
            assert corner.command("run", "--env=alias.yaml", "--allow-upgrade", within=120)[0] == 3
            run = corner.start("recover", "mesh", "--wait=1m")
        assert run.ended(within=180) == (3 if killed else 0), run.said() + run.printed()
        assert containers_of(engine) == before
        assert engine.shell("staging-node-1", "cat /data/starts") == "1-kept,2-kept,1-kept,"
        assert ("recover --accept" if killed else "its data was not checked") in run.said() + run.printed()
        assert not killed or corner.command("recover", "mesh", "--accept", "--wait=1m")[0] == 0


@pytest.mark.sample(1)
@pytest.mark.parametrize("steps", [ALL, f"{ALL}, {BACK}"], ids=["upgrade", "rollback"])
def test_an_irreversible_upgrade_keeps_the_project_running_until_it_is_accepted(corner, engine, tmp_path, digests, steps):
    """Accepting removes the original containers, but not their data."""
    with running_project(
        tmp_path, mesh_of(TWO, STAGING).replace("60s", "5s") + "upgrade: {to: {image: 'local/versioned:one-way'}}", COMPOSE
    ):
        write_scenario(tmp_path, steps, RECOVERS)
        run = corner.run("trial", "--allow-upgrade")
        assert run.ended(within=180) == 3, run.said()
        assert "fatal: newer data" in run.said()
        (tmp_path / "alias.yaml").write_text((tmp_path / "mesh.yaml").read_text().replace("name: mesh", "name: alias"))
        before = containers_of(engine)
        code, out, err = corner.command("run", "--env=alias.yaml", "--allow-upgrade", "--wait=1m", within=120)
        assert (code, "recover mesh" in out + err, containers_of(engine)) == (3, True, before), out + err
        corner.command("recover", "alias", "--accept", "--wait=1m", within=120)
        assert containers_of(engine) == before
        code, out, err = corner.command("recover", "mesh", "--accept", "--wait=1m")
        assert code == 0, out + err
        assert [(name, state) for name, _, state, _ in containers_of(engine)] == [
            (f"/staging-node-{n}", "running") for n in "12"
        ]
        assert engine.inspect("staging-node-1")["Image"][7:] == digests["one-way"]
        assert engine.shell("staging-node-1", "cat /data/starts").startswith("1-kept,one-way-kept,")
    for volume in engine.docker("volume", "ls", "--quiet").split():  # the copies refer to the anonymous volumes by name
        engine.docker("volume", "rm", volume)
