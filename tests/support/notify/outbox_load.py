"""Runs many failing pipelines at once, and checks what the tracker and the chat received."""

from pathlib import Path

import pytest

from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.fake_slack import FakeSlack
from tests.support.notify.pipeline_storm import (
    CAUSES,
    ROUTES,
    TOKENS,
    LoadResult,
    flush_reminders_now,
    run_pipelines,
    write_failed_results,
)
from tests.support.notify.threaded_server import serve_in_thread


def run_load_test(
    location: str, folder: Path, count: int, *, processes: int, threads: int, monkeypatch: pytest.MonkeyPatch
) -> LoadResult:
    """Run ``count`` failing pipelines, and check what the tracker and the chat received."""
    for name, value in TOKENS.items():
        monkeypatch.setenv(name, value)
    tracker, chat = FakeGitHub(token=TOKENS["TRACKER_TOKEN"], lag_s=1.0), FakeSlack(token=TOKENS["CHAT_TOKEN"])
    outs = write_failed_results(folder / "outs", count)
    with serve_in_thread(tracker) as tracker_url, serve_in_thread(chat) as chat_url:
        (folder / "routes.yaml").write_text(ROUTES.format(tracker=tracker_url, chat=chat_url), encoding="utf-8")
        storm = run_pipelines(location, folder, outs, processes=processes, threads=threads)
        assert len(tracker.issues) == len(CAUSES)
        assert len(chat.messages) == len(CAUSES)
        for channel in ("tickets", "chat"):
            assert storm.count(channel, "first-failure", "delivered") == len(CAUSES)
            assert storm.most_waiting(channel) <= 1, "of each cause one digest waits at most, the newest"
        assert {one.delivery.state for one in storm.entries} <= {"delivered", "pending", "superseded"}
        again = [storm.count("tickets", "still-failing", state) for state in ("delivered", "pending")]
        digests = storm.count("chat", "still-failing", "pending")
        with flush_reminders_now(location, folder):
            assert len(tracker.issues) == len(CAUSES), "and still no second one"
            assert sum(len(issue.comments) for issue in tracker.issues.values()) == sum(again)
            assert len(chat.messages) == len(CAUSES) + digests
    assert tracker.wrong == []
    assert chat.wrong == []
    return storm
