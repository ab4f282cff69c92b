"""The planning and linting of upgrades, and the choice of releases and images."""

import subprocess

import pytest

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.binaries.version_overrides import images_at_version
from meshkit_chaos.run.builds.last_release import with_last_release
from meshkit_chaos.scenario.loading import load_environment

PODS = "kind: kubernetes, members: {statefulset: a, count: 3}, deploy: {manifests: [k8s]}"


def load(*keys: str, path: str = "mesh.yaml"):
    return load_environment(f"{{version: 1, name: mesh, {', '.join(keys)}}}".encode(), path=path)


def test_a_published_image_is_named_after_the_release_before_this_commit(tmp_path):
    """Without a repository or an earlier tag, there is no release."""
    upgrade = "upgrade: {from: {release: 'k8s-v*', image: 'mesh:${release.version}'}}"
    environment = load(PODS, upgrade, path=str(tmp_path / "mesh.yaml")).value
    for version in ("1.0", "1.1"):
        with pytest.raises(CannotRun):
            with_last_release(environment)
        commit = "git -c user.name=t -c user.email=t@example.com commit -m Release"
        script = f"git init; touch {version}; git add .; {commit}; git tag k8s-v{version}"
        subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True, capture_output=True)
    assert images_at_version(with_last_release(environment), "old", {"a": "mesh:dev"}) == {"a": "mesh:1.0"}
