"""Tests for Compose members that run a directory build, or an image that is built from a commit."""

from __future__ import annotations

from pathlib import Path

import pytest
from lab_runs import Sandbox
from made_up_repository import MadeUpRepository
from private_docker_engine import run_checked
from small_compose_project import TWO_MEMBER_MESH, write_project

from meshkit_chaos.gate.release_check_workflow import file_sha256

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("engine")]
SERVE = "trap exit TERM; httpd -p 8080 -h ${PAGES:-/etc}; sleep 9999 & wait"


@pytest.mark.nightly
def test_directory_is_mounted_and_its_digest_is_in_the_verdict(corner: Sandbox) -> None:
    """Arguments and variables get the directory's path in the container, which runs as another user."""
    (app := corner.folder / "app").mkdir(mode=0o700)
    (app / "serve.sh").write_text(SERVE)
    (app / "hostname").write_text("a page")
    keys = 'binaries: {app: {path: app, native: any}}\ncommand: [busybox, sh, "${binary.app}/serve.sh"]\n'
    keys += 'env: {PAGES: "${binary.app}"}'
    write_project(corner.folder, TWO_MEMBER_MESH + keys, "services: {node: {image: local/busybox, user: '1000'}}")
    run = corner.run("crash")
    assert run.ended(within=180) == 0, run.said()
    assert file_sha256(app) in (run.out / "verdict.json").read_text()


@pytest.mark.nightly
def test_compare_runs_the_image_of_each_commit(tmp_path: Path) -> None:
    """The base is older than the Dockerfile. Equal images need no run, unless a mounted file changed."""
    write_project(tmp_path / "files", TWO_MEMBER_MESH, "services: {node: {build: ., volumes: ['./conf:/conf:ro']}}")
    project = MadeUpRepository(tmp_path / "project", like=tmp_path / "files", files={"serve.sh": SERVE, "conf/a": "1"})
    project.commit("Add an image", {"Dockerfile": 'FROM local/busybox\nCOPY serve.sh /\nCMD ["busybox", "sh", "/serve.sh"]'})
    project.commit("Hang after a restart", {"serve.sh": f"test -e /ran && sleep 8; touch /ran; {SERVE}"})
    project.edit("Count from the kill", "chaos-scenarios.yaml", "recover: answers, within: 6s", "converge: answers, within: 9s")
    (difference,) = project.result("compare", "good", "HEAD", "crash", "--runs", "1", code=2)["differences"]
    assert (difference["base_failures"], difference["head_failures"]) == (0, 1), difference
    images = run_checked("docker", "image", "ls", "meshkit-chaos-commit", "--format", "{{.Repository}}:{{.Tag}}").split()
    run_checked("docker", "image", "rm", *images)
    project.harmless(1)
    assert project.result("compare", "HEAD~1", "HEAD", "crash")["differences"] == []
    project.commit("Change a setting", {"conf/a": "2"})
    assert "conf/a" in " ".join(project.result("compare", "HEAD~1", "HEAD", "crash", code=2)["notes"])


@pytest.mark.nightly
@pytest.mark.parametrize("service", ["", "base: {build: lib, image: team-base, scale: 0}"])
def test_a_changed_base_image_gets_no_all_clear_and_keeps_its_tag(tmp_path: Path, service: str) -> None:
    """The base is built by hand, or by another service."""
    write_project(tmp_path / "files", TWO_MEMBER_MESH, f"services: {{node: {{build: app}}, {service}}}")
    files = {"lib/Dockerfile": "FROM local/busybox\nCOPY tuning /", "lib/tuning": "1", "app/Dockerfile": "FROM team-base"}
    project = MadeUpRepository(tmp_path / "project", like=tmp_path / "files", files=files)
    project.commit("Tune", {"lib/tuning": "2"})
    own = run_checked("docker", "build", "--quiet", "--tag=team-base", project.folder / "lib")
    notes = project.result("compare", "good", "HEAD", "crash", "--for=0s", code=2)["notes"]
    assert ("lib/tuning are not compared" in str(notes)) == (not service), notes
    assert run_checked("docker", "inspect", "--format={{.Id}}", "team-base") == own
