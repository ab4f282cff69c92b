"""A copy of this repository for `act`."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.ci.pipelines.act_runner import ActRepository
from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.threaded_server import serve_in_thread


@pytest.fixture
def forge(tmp_path: Path, etcd: None) -> Iterator[ActRepository]:
    """A repository with a copy of this project. The test fails if its jobs leave temporary files behind."""
    if not (Path(sys.executable).parent / "act").is_file():
        pytest.skip("needs act: .ci/install")
    made = ActRepository(tmp_path)
    issues = FakeGitHub(token="stand-in", repository="acme/mesh")
    with serve_in_thread(issues) as address:
        made.environment |= {"GITHUB_API_URL": address, "GITHUB_REPOSITORY": "acme/mesh"}
        yield made
    assert issues.wrong == []
    left = [path.name for path in made.temporary.glob("meshkit-chaos-*")]
    assert not left, f"left behind: {left}"
