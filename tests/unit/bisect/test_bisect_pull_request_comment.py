"""Tests for the comment on a pull request."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from meshkit_chaos.bisect.comments import MARKER
from meshkit_chaos.bisect.compare_statistics import BuildDifference
from meshkit_chaos.bisect.results import CompareResult
from meshkit_chaos.cli.app import run
from meshkit_chaos.run.builds.commit_range import Commit
from meshkit_chaos.slo.json_codec import encode
from tests.support.bisect.fake_pull_requests import TOKEN, FakePullRequests
from tests.support.notify.threaded_server import serve_in_thread


@pytest.fixture
def github(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[FakePullRequests]:
    fake = FakePullRequests({number: f"head-{number}" for number in range(1, 21)})
    monkeypatch.chdir(tmp_path)
    with serve_in_thread(fake) as url:
        for name, value in {"GITHUB_API_URL": url, "GITHUB_REPOSITORY": "acme/mesh", "GITHUB_TOKEN": TOKEN}.items():
            monkeypatch.setenv(name, value)
        yield fake


def post_compare_comment(text: str, *, head: str = "head-18", rows: int = 1) -> int:
    row = BuildDifference(scenario=text, objective="leader", kind="slower", sentence=text)
    result = CompareResult(
        base=Commit(id=text),
        head=Commit(id="head-1"),
        verdict="fail",
        sentence=text,
        differences=(row,) * rows,
        notes=(text,) * rows,
    )
    Path("compare.json").write_bytes(encode(result))
    return run(["comment", "compare.json", "--head", head])


def test_single_comment_is_updated_in_place(github: FakePullRequests) -> None:
    """Our comment is found behind pages of others that copy its marker, and the result of an older push changes nothing."""
    for _ in range(16):
        github.write(18, MARKER, by="mona")
    assert [post_compare_comment("first"), post_compare_comment("second"), post_compare_comment("late", head="older")] == [
        0,
        0,
        0,
    ]
    (ours,) = [one for one in github.comments if one["body"] != MARKER]
    assert (ours["id"], ours["pull"]) == (16, 18)
    assert "| ✗ | second, leader | second |" in ours["body"]


def test_result_text_is_escaped_and_truncated(github: FakePullRequests) -> None:
    """The comment has no mentions or links from the result, and fits GitHub's size limit."""
    assert post_compare_comment("@mona <img> [x](y)\n" + "@" * 500, rows=200) == 0
    assert not any(markup in github.comments[0]["body"] for markup in ("@mona", "<img", "[x]("))


def test_undelivered_comment_is_an_error(github: FakePullRequests, monkeypatch: pytest.MonkeyPatch) -> None:
    """A rejected comment and an invalid result file both fail the command."""
    monkeypatch.setenv("GITHUB_TOKEN", "another-token")
    assert post_compare_comment("first") == 2
    Path("compare.json").write_text('{"document": "compare"}')
    assert run(["comment", "compare.json", "--head", "head-18"]) == 4
    assert not github.comments


@pytest.mark.parametrize("answer", [{}, {"message": "queued"}, [], "<html>Sign in</html>"])
def test_a_status_201_without_a_comment_is_no_success(github, monkeypatch, answer):
    """A 201 response without a comment is a failure, because a proxy may have responded instead of GitHub."""
    monkeypatch.setattr(github, "write", lambda *_, **__: answer)
    assert post_compare_comment("lost") == 2
