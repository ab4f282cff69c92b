"""Tests for Compose members that run a directory build, or an image that is built from a commit."""

import os
import shutil
from pathlib import Path

import pytest

from meshkit_chaos.environments.binaries.installed import combine_digests
from meshkit_chaos.gate.check import file_sha256
from meshkit_chaos.run.builds.last_release import with_last_release
from meshkit_chaos.run.targets.prebuilt import list_images
from meshkit_chaos.scenario.input_files import load_environment_if_valid
from tests.support.bisect.made_up_repository import MadeUpRepository
from tests.support.environments.compose.compose_runs import ForkingSandbox
from tests.support.environments.compose.private_docker_engine import run_checked
from tests.support.environments.compose.small_compose_project import ONE_MEMBER_MESH, write_project
from tests.support.environments.forked_command import ForkedCommand

pytestmark = pytest.mark.usefixtures("engine")

SERVE = "trap exit TERM; httpd -p 8080 -h ${PAGES:-/etc}; sleep 9999 & wait"


class ForkingRepository(MadeUpRepository):
    """A repository whose commands are forks of the test."""

    def tool(self, *words: str, code: int = 0) -> tuple[str, str]:
        self.home.mkdir(exist_ok=True)
        places = dict.fromkeys(("XDG_CACHE_HOME", "XDG_STATE_HOME", "TMPDIR"), str(self.home))
        output, errors = self.home / "stdout", self.home / "stderr"
        variables = os.environ | places | {"MESHKIT_CHAOS_ALLOW_COMMANDS": "1"}
        command = ForkedCommand(words, cwd=self.folder, env=variables, stdout=output, stderr=errors)
        try:
            assert command.wait() == code, output.read_text() + errors.read_text()
        finally:
            command.kill()
        return output.read_text(), errors.read_text()


def test_a_program_and_a_directory_are_mounted_and_their_digests_are_in_the_verdict(corner: ForkingSandbox) -> None:
    """Arguments and variables get the paths in the container, which runs as another user."""
    program = Path(shutil.copy(shutil.which("busybox"), corner.folder))
    (app := corner.folder / "app").mkdir(mode=0o700)
    (app / "serve.sh").write_text(SERVE)
    (app / "hostname").write_text("a page")
    keys = "binaries: {busybox: {path: busybox}, app: {path: app, native: any}}\n"
    keys += 'command: ["${binary.busybox}", sh, "${binary.app}/serve.sh"]\nenv: {PAGES: "${binary.app}"}'
    write_project(corner.folder, ONE_MEMBER_MESH + keys, "services: {node: {image: local/busybox, user: '1000'}}")
    run = corner.run("crash")
    assert run.ended(within=180) == 0, run.said()
    assert run.verdict().binaries == {"node-1": combine_digests([file_sha256(program), file_sha256(app)])}


def test_prebuilt_images_are_listed_with_their_revisions(tmp_path: Path) -> None:
    """An image that one service builds is not prebuilt for another."""
    (tmp_path / "Dockerfile").write_text("FROM local/busybox\nLABEL org.opencontainers.image.revision=9fceb02d")
    run_checked("docker", "build", "--quiet", "--tag=local/shop", tmp_path)
    services = "node: {image: local/shop}, db: {image: local/busybox}, web: {build: ., image: web}, job: {image: web}"
    write_project(tmp_path, ONE_MEMBER_MESH, f"services: {{{services}}}")
    assert list_images(load_environment_if_valid(tmp_path / "mesh.yaml")) == {"local/shop": "9fceb02d", "local/busybox": ""}


def test_compare_runs_the_image_of_each_commit(tmp_path: Path) -> None:
    """The base is older than the Dockerfile. Equal images need no run, unless a mounted file changed."""
    write_project(tmp_path / "files", ONE_MEMBER_MESH, "services: {node: {build: ., volumes: ['./conf:/conf:ro']}}")
    project = ForkingRepository(tmp_path / "project", like=tmp_path / "files", files={"serve.sh": SERVE, "conf/a": "1"})
    project.commit("Add an image", {"Dockerfile": 'FROM local/busybox\nCOPY serve.sh /\nCMD ["busybox", "sh", "/serve.sh"]'})
    project.commit("Hang after a restart", {"serve.sh": f"test -e /ran && sleep 14; touch /ran; {SERVE}"})
    project.edit("Lower the limit", "chaos-scenarios.yaml", "within: 12s", "within: 10s")
    (difference,) = project.result("compare", "good", "HEAD", "crash", "--runs", "1", code=2)["differences"]
    assert (difference["base_failures"], difference["head_failures"]) == (0, 1), difference
    images = run_checked("docker", "image", "ls", "meshkit-chaos-commit", "--format", "{{.Repository}}:{{.Tag}}").split()
    run_checked("docker", "image", "rm", *images)
    project.harmless(1)
    assert project.result("compare", "HEAD~1", "HEAD", "crash")["differences"] == []
    project.commit("Change a setting", {"conf/a": "2"})
    assert "conf/a" in " ".join(project.result("compare", "HEAD~1", "HEAD", "crash", code=2)["notes"])


@pytest.mark.sample(1)
@pytest.mark.parametrize("service", ["base: {build: lib, image: team-base, scale: 0}", ""])
def test_a_changed_base_image_is_named_and_keeps_its_tag(tmp_path: Path, service: str) -> None:
    """The base is built by hand, or by another service."""
    write_project(tmp_path / "files", ONE_MEMBER_MESH, f"services: {{node: {{build: app}}, {service}}}")
    files = {"lib/Dockerfile": "FROM local/busybox\nCOPY tuning /", "lib/tuning": "1", "app/Dockerfile": "FROM team-base"}
    project = ForkingRepository(tmp_path / "project", like=tmp_path / "files", files=files)
    project.commit("Tune", {"lib/tuning": "2"})
    own = run_checked("docker", "build", "--quiet", "--tag=team-base", project.folder / "lib")
    notes = project.result("compare", "good", "HEAD", "crash", "--for=0s", code=2 if service else 0)["notes"]
    assert ("lib/tuning were not varied" in str(notes)) == (not service), notes
    assert run_checked("docker", "inspect", "--format={{.Id}}", "team-base") == own


@pytest.mark.sample(1)
@pytest.mark.parametrize(("old", "new"), [("old.dockerfile", "Dockerfile"), ("docker-compose.yml", "compose.yaml")])
def test_a_release_that_gets_a_newer_image_recipe_has_a_warning(tmp_path, monkeypatch, old, new):
    """The file was renamed and edited, so both versions get the edit."""
    compose = "services: {node: {build: {context: ., args: {A: '1'}}}}"
    write_project(tmp_path / "files", ONE_MEMBER_MESH + "upgrade: {from: last-release}", compose)
    (tmp_path / "files/Dockerfile").write_text("FROM local/busybox\nARG A\nENV B=1\nCOPY serve.sh /")
    (tmp_path / "files" / new).rename(tmp_path / "files" / old)
    project = ForkingRepository(tmp_path / "project", like=tmp_path / "files", files={"serve.sh": ""})
    project.git("tag", "v1.0")
    project.git("mv", old, new)
    project.commit("Change", {"serve.sh": SERVE, new: (project.folder / new).read_text().replace("1", "2")})
    monkeypatch.setenv("XDG_CACHE_HOME", str(project.home))
    chosen = with_last_release(load_environment_if_valid(project.folder / "mesh.yaml")).upgrade.old
    assert (chosen.release, f"runs with the current {new!r}" in str(chosen.warnings)) == ("v1.0", True)


def test_a_fixed_image_beside_unchanged_binaries_is_a_new_build(tmp_path):
    """The gate must not report that the same binaries have failed."""
    mesh = ONE_MEMBER_MESH + "binaries: {conf: {path: conf, native: any}}\nenv: {CONF: '${binary.conf}'}\n"
    write_project(tmp_path / "files", mesh, "services: {node: {build: app}}")
    files = {
        "app/Dockerfile": 'FROM local/busybox\nCOPY serve.sh /\nCMD ["busybox", "sh", "/serve.sh"]',
        "app/serve.sh": f"test -e /ran && exit 1; touch /ran; {SERVE}",
        "conf/a": "1",
        "chaos-gate.yaml": "{version: 1, match: commit, requirements: [{id: all, scenarios: [crash]}]}",
    }
    project = ForkingRepository(tmp_path / "project", like=tmp_path / "files", files=files)
    project.result("run", "crash", "--subject=commit=HEAD", "--out=bad", code=1)
    project.commit("Fix", {"app/serve.sh": SERVE})
    project.result("run", "crash", "--subject=commit=HEAD", "--out=good")
    project.result("history", "import", "bad", "good")
    assert project.result("gate", "check", "--subject=commit=HEAD")["open"]


@pytest.mark.sample(1)
@pytest.mark.parametrize(("file", "counts"), [("app/serve.sh", False), ("conf/a", False), ("notes.md", True)])
def test_a_persistent_project_counts_only_for_the_image_and_mounts_that_it_runs(tmp_path, file, counts):
    """The commit in the label is newer than `env up`."""
    write_project(tmp_path / "files", ONE_MEMBER_MESH, "services: {node: {build: app, volumes: ['./conf:/conf:ro']}}")
    files = {
        "app/Dockerfile": 'FROM local/busybox\nCOPY serve.sh /\nCMD ["busybox", "sh", "/serve.sh"]',
        "app/serve.sh": SERVE,
        "conf/a": "1",
        "notes.md": "1",
        "chaos-gate.yaml": "{version: 1, match: commit, requirements: [{id: all, scenarios: [crash]}]}",
    }
    project = ForkingRepository(tmp_path / "project", like=tmp_path / "files", files=files)
    project.result("env", "up", "mesh.yaml", "--name=lab")
    try:
        project.commit("Change", {file: files[file] + "\n# changed"})
        project.result("run", "crash", "--env=lab", "--subject=commit=HEAD", "--out=results")
    finally:
        project.tool("env", "down", "lab")
    project.result("history", "import", "results")
    assert project.result("gate", "check", "--subject=commit=HEAD", code=0 if counts else 2)["open"] == counts


@pytest.mark.sample(1)
@pytest.mark.parametrize("settings", ["env_file: untracked.env", ""])
@pytest.mark.parametrize("is_newer", [True, False])
@pytest.mark.parametrize("main", ["include: [common.yaml]", "services: {node: {extends: {file: common.yaml, service: node}}}"])
def test_a_release_gets_its_own_build_arguments_from_a_nested_file(tmp_path, monkeypatch, main, is_newer, settings):
    """That also holds if the main Compose file is newer than the release."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    write_project(tmp_path / "files", ONE_MEMBER_MESH + "upgrade: {from: last-release}", main)
    common = f"services: {{node: {{build: {{context: ., args: {{FORMAT: old}}}}, {settings}}}}}"
    files = {"common.yaml": common, "Dockerfile": "FROM local/busybox\nARG FORMAT\nENV FORMAT=$FORMAT"}
    if is_newer:
        (tmp_path / "files/compose.yaml").unlink()
    project = ForkingRepository(tmp_path / "project", like=tmp_path / "files", files=files)
    project.git("tag", "v1.0")
    project.commit("Change the format", {"common.yaml": common.replace("old", "new"), "compose.yaml": main})
    (project.folder / "untracked.env").touch()
    old = with_last_release(load_environment_if_valid(project.folder / "mesh.yaml")).upgrade.old
    assert "FORMAT=old" in run_checked("docker", "inspect", "--format={{.Config.Env}}", old.service_images["node"])
