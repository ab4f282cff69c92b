"""Runs ``meshkit-chaos`` and appends to the file in the first argument each call that blocks the event loop of a run.

Only the time from the baseline to the verification counts, because requests and samples must keep flowing then. Calls are
recognised by what they do, not by how long they take, so a busy machine does not change the result.
"""

import asyncio
import os
import runpy
import sys
import time
import traceback
from pathlib import Path

from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import Journal

MAX_FILES_AT_ONCE = 40
"""A callback that opens more files than this is scanning something."""


class Watch:
    def __init__(self, report: Path) -> None:
        self.report, self.is_active, self.opened = report, False, 0

    def is_on_loop(self) -> bool:
        return self.is_active and asyncio._get_running_loop() is not None

    def note(self, call: str) -> None:
        if self.is_on_loop():
            self.is_active = False
            frames = [f"{Path(one.filename).name}:{one.name}" for one in traceback.extract_stack() if "/src/" in one.filename]
            with self.report.open("a") as file:
                file.write(f"{call} in {' > '.join(frames[-4:])}\n")
            self.is_active = True

    def audit(self, event: str, arguments: tuple) -> None:
        if event == "open" and self.is_on_loop():
            self.opened += 1
            if self.opened == MAX_FILES_AT_ONCE:
                self.note("many files")
        elif event == "subprocess.Popen" or (event in ("os.scandir", "os.listdir") and str(arguments[0]) == "/proc"):
            self.note(event)

    def before(self, owner, name, action) -> None:
        original = getattr(owner, name)

        def call(*arguments, **keywords):
            action(*arguments)
            return original(*arguments, **keywords)

        setattr(owner, name, call)

    def follow(self, _journal, event) -> None:
        if isinstance(event, ev.PhaseEntered):
            self.is_active = event.phase in ("baseline", "inject", "hold", "revert", "settle")
            with self.report.with_suffix(".phases").open("a") as file:
                file.write(f"{event.phase}\n")


if __name__ == "__main__":
    watch = Watch(Path(sys.argv.pop(1)))
    sys.addaudithook(watch.audit)
    watch.before(os, "fsync", lambda *_: watch.note("fsync"))
    watch.before(time, "sleep", lambda *_: watch.note("sleep"))
    watch.before(asyncio.Handle, "_run", lambda *_: setattr(watch, "opened", 0))
    watch.before(Journal, "append", watch.follow)
    runpy.run_module("meshkit_chaos", run_name="__main__")
