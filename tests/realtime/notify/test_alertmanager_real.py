"""Tests against a real Alertmanager, which must accept our alerts, group them by label and report them as resolved."""

import json
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx2
import pytest
from msgspec import structs

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request
from meshkit_chaos.notify.channels.alertmanager.sender import Alertmanager
from meshkit_chaos.notify.channels.protocol import Sender
from meshkit_chaos.notify.model import Delivered, NotifyAction
from tests.support.notify.chat_harness import OCCASIONS, make_action, open_test_sender
from tests.support.notify.hostile_message import HOSTILE_MESSAGE
from tests.support.notify.threaded_server import closed_address, serve_in_thread

PROGRAM = "prometheus-alertmanager"
pytestmark = pytest.mark.skipif(
    shutil.which(PROGRAM) is None, reason=f"apt-get install {PROGRAM}: a real Alertmanager is asked"
)


@dataclass(slots=True)
class Pager:
    """A webhook receiver that records the alert groups that Alertmanager sends."""

    groups: list[dict[str, Any]] = field(default_factory=list)

    async def __call__(self, request: Request) -> HttpResponse:
        self.groups.append(json.loads(request.body))
        return HttpResponse()


@contextmanager
def run_alertmanager(folder: Path, pager: str) -> Iterator[str]:
    """Run Alertmanager and yield its URL. It notifies ``pager`` 500 ms after a group's first alert, then every second."""
    url = closed_address()
    routes = {"receiver": "pager", "group_by": ["alertname", "kind"], "group_wait": "500ms", "group_interval": "1s"}
    receivers = [{"name": "pager", "webhook_configs": [{"url": pager, "send_resolved": True}]}]
    (folder / "am.yml").write_text(json.dumps({"route": routes, "receivers": receivers}), encoding="ascii")  # JSON is YAML
    arguments = [f"--config.file={folder / 'am.yml'}", f"--storage.path={folder / 'data'}", "--cluster.listen-address="]
    listening = f"--web.listen-address={url.removeprefix('http://')}"
    with (folder / "am.log").open("wb") as log:
        process = subprocess.Popen([PROGRAM, *arguments, listening], stdout=log, stderr=log)
    try:
        with httpx2.Client(trust_env=False) as client:
            wait_until(lambda: _ready(client, url), what="it is ready")
        yield url
    finally:
        process.kill()
        process.wait(10)


def _ready(client: httpx2.Client, url: str) -> bool:
    try:
        return client.get(f"{url}/-/ready").is_success
    except httpx2.TransportError:
        return False


def wait_until(seen: Callable[[], object], *, what: str) -> None:
    ends = time.monotonic() + 30
    while not seen():
        assert time.monotonic() < ends, f"not seen within 30s: {what}"
        time.sleep(0.05)


def assert_delivered(sender: Sender, one: NotifyAction) -> None:
    assert isinstance(sender.send(one, ()), Delivered), one


def test_causes_are_grouped_and_resolved(tmp_path: Path) -> None:
    """Two causes arrive as one group.

    Renewing an alert sends no notification, and a recovered cause is reported as resolved.
    """
    pager = Pager()
    with serve_in_thread(pager) as receiver, run_alertmanager(tmp_path, receiver) as url:
        sender = open_test_sender(Alertmanager(id="here", url=url), {}, tmp_path)
        now = SystemClock().wall_ns()
        first, second = (make_action("first-failure", thread=f"v1:cause-{n}", key=f"k{n}", at=now) for n in (1, 2))
        assert_delivered(sender, first)
        assert_delivered(sender, second)
        wait_until(lambda: any(len(group["alerts"]) == 2 for group in pager.groups), what="both causes in one group")
        group = next(group for group in pager.groups if len(group["alerts"]) == 2)
        assert group["groupLabels"] == {"alertname": "MeshkitChaos", "kind": "cause"}
        assert {alert["labels"]["thread"] for alert in group["alerts"]} == {"v1:cause-1", "v1:cause-2"}
        assert {alert["status"] for alert in group["alerts"]} == {"firing"}
        alert = group["alerts"][0]
        assert alert["annotations"]["summary"] == OCCASIONS["first-failure"].title
        assert alert["generatorURL"] == "https://chaos.acme.example/01KG/report.html"

        groups_before = len(pager.groups)
        assert_delivered(sender, make_action("still-failing", thread="v1:cause-1", key="k3", at=SystemClock().wall_ns()))
        assert_delivered(sender, make_action("recovered", thread="v1:cause-2", key="k4", at=SystemClock().wall_ns()))
        wait_until(lambda: len(pager.groups) > groups_before, what="the end of one cause")
        ended = {alert["labels"]["thread"]: alert["status"] for alert in pager.groups[-1]["alerts"]}
        assert ended == {"v1:cause-1": "firing", "v1:cause-2": "resolved"}
        assert len(pager.groups) == groups_before + 1, "renewing one is no news"


def test_alertmanager_accepts_hostile_text(tmp_path: Path) -> None:
    """Alertmanager accepts and forwards an alert whatever text the message contains."""
    pager = Pager()
    with serve_in_thread(pager) as receiver, run_alertmanager(tmp_path, receiver) as url:
        sender = open_test_sender(Alertmanager(id="here", url=url), {}, tmp_path)
        assert_delivered(
            sender,
            make_action("environment-dirty", message=HOSTILE_MESSAGE, thread="v1:evil\n\ud800", at=SystemClock().wall_ns()),
        )
        wait_until(lambda: pager.groups, what="the alert")
        assert pager.groups[0]["alerts"][0]["labels"]["thread"] == "v1:evil \N{REPLACEMENT CHARACTER}"


def test_a_project_does_not_resolve_the_alert_of_another(tmp_path: Path) -> None:
    """Projects with separate histories can have equal thread keys."""
    with serve_in_thread(Pager()) as receiver, run_alertmanager(tmp_path, receiver) as url:
        sender = open_test_sender(Alertmanager(id="here", url=url), {}, tmp_path)
        for project, occasion in (("alpha", "first-failure"), ("beta", "first-failure"), ("beta", "recovered")):
            action = make_action(occasion, thread="v1:cause", key=occasion, at=SystemClock().wall_ns())
            assert_delivered(sender, structs.replace(action, project=project))
        firing = httpx2.get(f"{url}/api/v2/alerts", trust_env=False).json()
        assert [alert["labels"]["project"] for alert in firing] == ["alpha"]
