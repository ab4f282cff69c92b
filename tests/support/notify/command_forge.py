"""A fork server that runs each CLI command in its own process, but pays for the imports only once.

It reads one JSON list of arguments per line from stdin. It writes ``{"pid": …}`` when a command starts and ``{"status": …}``
when the command exits.
"""

import gc
import importlib
import json
import os
import sys
from pathlib import Path

from meshkit_chaos.cli import app
from meshkit_chaos.cli.notify import send
from meshkit_chaos.environments.sampling.servers.requests import tls_context
from meshkit_chaos.history import opening
from meshkit_chaos.notify.channels.github import issue_tracker
from meshkit_chaos.notify.outbox import claims, workers

PRELOADED_MODULES = (send, claims, issue_tracker, workers, opening)


def main() -> None:
    for name in (
        "meshkit_chaos.notify.routes.loader",
        "meshkit_chaos.notify.outbox.enqueue",
        "sqlalchemy.dialects.sqlite",
    ):
        importlib.import_module(name)
    tls_context(None, Path(), of="all of them")
    gc.freeze()
    for line in sys.stdin:
        child = os.fork()
        if child == 0:
            with Path(os.devnull).open("w") as nowhere:
                os.dup2(nowhere.fileno(), 1)
            os._exit(app.run(json.loads(line)))
        write_json_line({"pid": child})
        _, status = os.waitpid(child, 0)
        write_json_line({"status": os.waitstatus_to_exitcode(status)})


def write_json_line(what: dict[str, int]) -> None:
    sys.stdout.write(json.dumps(what) + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    main()
