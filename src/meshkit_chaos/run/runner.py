"""Executes one run from its first event to its last, by wiring together journal, watchdog, signals and engine."""

from __future__ import annotations

import asyncio
import contextlib
import os
import platform
import signal
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from meshkit_chaos import __version__
from meshkit_chaos.clock import Clock, boot_id
from meshkit_chaos.environments.leaks import find_leaks, hiding
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.environments.secrets import HIDES_NOTHING, Redactor
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.journal import events as ev
from meshkit_chaos.journal.store import Journal, Reader
from meshkit_chaos.plan import Plan
from meshkit_chaos.run.engine import CollectLogs, Engine
from meshkit_chaos.run.sampling import FLUSH_EVERY_S, Sampling
from meshkit_chaos.run.signals import told_in_loop
from meshkit_chaos.run.watchdog import NOTHING_MORE, Then, Watchdog


@dataclass(frozen=True, slots=True, kw_only=True)
class Order:
    """Everything that is needed to execute one run: its plan, environment, output directory and metadata.

    ``run``: the run's ULID, which also marks an environment that it deploys. ``environment_folder``: as in ``RunStarted``.
    ``redactor``: removes the environment's secrets from the record. ``leases``: file descriptors that the watchdog must hold
    too. ``follow_up``: the command that the watchdog runs after it has rolled back the run. ``watched``: whether to start a
    watchdog; false only if nothing outside this process is touched.
    """

    run: str
    plan: Plan
    folder: Path
    environment: Environment
    deployed: bool
    environment_id: str
    environment_folder: str
    environment_class: str
    subject: dict[str, str]
    repeat: int
    make_sampler: Callable[[], Sampling]
    collect_logs: CollectLogs | None = None
    redactor: Redactor = HIDES_NOTHING
    readers: tuple[Reader, ...] = ()
    leases: tuple[int, ...] = ()
    then: Then = NOTHING_MORE
    watched: bool = True
    flush_every_s: float = FLUSH_EVERY_S


async def run_once(order: Order, clock: Clock) -> ev.Outcome:
    """Execute one run with its journal, watchdog and signal handling, and return its outcome.

    Raises JournalUnwritable if the journal cannot be created.
    """
    journal = Journal.create(order.folder, clock)
    journal.hide(hiding(order.redactor))
    for reader in order.readers:
        journal.follow(_while_it_can(reader))
    watchdog = None
    try:
        journal.append(_started(order, clock), sync=True)
        engine = Engine(
            order.plan,
            order.environment,
            journal,
            clock,
            deploys=order.deployed,
            make_sampler=order.make_sampler,
            collect_logs=order.collect_logs,
            find_leaks=lambda: find_leaks(order.folder, order.redactor),
            flush_every_s=order.flush_every_s,
        )
        if order.watched:
            try:
                watchdog = Watchdog.start(order.folder, keep=order.leases, then=order.then)
            except CannotRun as error:  # nothing was touched yet, so record the reason and finish
                journal.append(ev.AbortDecided(reason=error.message))
                journal.append(ev.RunFinished(outcome="aborted"), sync=True)
                return "aborted"
            journal.append(ev.WatchdogStarted(pid=watchdog.pid), sync=True)
        with _watched(engine, watchdog), _signals(engine):
            return await engine.run()
    finally:
        journal.close()
        if watchdog is not None:
            watchdog.finish()


def _while_it_can(reader: Reader) -> Reader:
    """Wrap a journal reader so that it is skipped once its pipe or terminal is gone, instead of failing the run."""
    able = True

    def read(entry: ev.Entry) -> None:
        """Pass an entry to the reader, unless it has raised OSError before."""
        nonlocal able
        if able:
            try:
                reader(entry)
            except OSError:
                able = False

    return read


def _started(order: Order, clock: Clock) -> ev.RunStarted:
    return ev.RunStarted(
        schema=1,
        run=order.run,
        plan=order.plan,
        tool=__version__,
        python=platform.python_version(),
        platform=f"{sys.platform}-{os.uname().machine}",
        environment_class=order.environment_class,
        subject=order.subject,
        repeat=order.repeat,
        wall_ns=clock.wall_ns(),
        boot=boot_id(),
        owner=os.getuid(),
        pid=os.getpid(),
        deployed=order.deployed,
        environment_id=order.environment_id,
        environment_folder=order.environment_folder,
        control=order.plan.control,
    )


@contextlib.contextmanager
def _watched(engine: Engine, watchdog: Watchdog | None) -> Iterator[None]:
    """Send heartbeats to the watchdog during the block, and report its death to the engine."""
    if watchdog is None:
        yield
        return
    loop = asyncio.get_running_loop()
    pid = watchdog.pid
    watchdog.on_death(loop, lambda: engine.fact(ev.WatchdogDied(pid=pid)))
    watchdog.show_life(loop)
    try:
        yield
    finally:
        watchdog.leave(loop)


@contextlib.contextmanager
def _signals(engine: Engine) -> Iterator[None]:
    """Abort and roll back the run on the first signal. Further signals do not interrupt the rollback.

    A signal that arrives after the journal's final entry has nothing to roll back, and is raised again for the outer handler.
    """
    seen: list[signal.Signals] = []
    late: list[signal.Signals] = []

    def received(number: signal.Signals) -> None:
        """Report the first signal to the engine, or keep the signal for later if the run has finished."""
        if engine.over:
            late.append(number)
        elif not seen:
            seen.append(number)
            engine.fact(ev.SignalReceived(signal=number.name))

    with told_in_loop(received):
        yield
    for number in late:
        signal.raise_signal(number)
