"""Fake GitHub and Azure APIs that report who approved a run's protected environment, as the release gates query them."""

import json
import re
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.parse import parse_qs, urlsplit

_APPROVALS_PATH = re.compile(r"/repos/[^/]+/[^/]+/actions/runs/\w+/approvals")


def serve_github_approvals(approvals: list[dict[str, object]], *, token: str) -> AbstractContextManager[str]:
    """Serve GitHub's approvals on loopback and yield the URL. Other paths get 404, and other tokens 401."""
    return _serve_json(lambda path: approvals if _APPROVALS_PATH.fullmatch(path) else None, token=token)


APPROVAL_ID = "ee14f612-6838-43c0-b445-db238ef14153"
STAGE_ID = "0c9a5d8b-1b0e-5e0c-8f0e-2d6d2a1a7a11"
CHECKPOINT_ID = "7f6f0c1a-3f45-5d0b-9a53-8a3f3a1f9d02"


def make_azure_timeline(*approvals: str, stage: str = "__default") -> dict[str, object]:
    """Return an Azure run timeline, including fields that the product does not read."""
    return {
        "id": "1",
        "changeId": 7,
        "records": [
            {"id": STAGE_ID, "parentId": None, "type": "Stage", "name": stage, "identifier": stage, "state": "inProgress"},
            {"id": CHECKPOINT_ID, "parentId": STAGE_ID, "type": "Checkpoint", "name": "Checkpoint", "identifier": "Checkpoint"},
            *(
                {"id": approval, "parentId": CHECKPOINT_ID, "type": "Checkpoint.Approval", "name": "Checkpoint.Approval"}
                for approval in approvals
            ),
        ],
    }


def azure_approval(*steps: tuple[str, str], status: str = "approved") -> dict[str, object]:
    """Return an Azure approval. Each step is a pair of status and approver, and an empty approver means none."""
    return {
        "id": APPROVAL_ID,
        "status": status,
        "minRequiredApprovers": 1,
        "steps": [
            {
                "status": state,
                "comment": "",
                "assignedApprover": {"displayName": "Team", "id": "id-of-team", "uniqueName": "vstfs:///team"},
                **(
                    {"actualApprover": {"displayName": "X", "id": f"id-of-{who}", "uniqueName": f"{who}@example.org"}}
                    if who
                    else {}
                ),
            }
            for state, who in steps
        ],
    }


def serve_azure_approvals(*, build: str, approval: dict[str, object] | None, token: str) -> AbstractContextManager[str]:
    """Serve a run's timeline and its approval, if any, and yield the collection URL with a trailing slash.

    Other paths or queries get 404, and other tokens 401.
    """

    def answer(asked: str) -> object:
        url = urlsplit(asked)
        query = parse_qs(url.query)
        if url.path == f"/org/project-id/_apis/build/builds/{build}/timeline" and query == {"api-version": ["7.1"]}:
            return make_azure_timeline(*([APPROVAL_ID] if approval else []))
        wanted = {"approvalIds": [APPROVAL_ID], "$expand": ["steps"], "api-version": ["7.1"]}
        if url.path == "/org/project-id/_apis/pipelines/approvals" and query == wanted:
            return {"count": 1, "value": [approval]}
        return None

    return _serve_json(answer, token=token, below="/org/")


@contextmanager
def _serve_json(answer: Callable[[str], object], *, token: str, below: str = "") -> Iterator[str]:

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            known = self.headers.get("Authorization") == f"Bearer {token}"
            payload = answer(self.path) if known else None
            status = 401 if not known else 404 if payload is None else 200
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps(payload if status == 200 else {"message": "no"}).encode())

        def log_message(self, format: str, *args: object) -> None:  # noqa: A002  # the name in the base class
            """Suppress request logging."""

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    thread = Thread(target=server.serve_forever, daemon=True)
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_port}{below}"
    finally:
        server.shutdown()
        server.server_close()
        thread.join(timeout=5)
