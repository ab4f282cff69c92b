"""Executes one run from its first event to its last, by wiring together journal, watchdog, signals and engine."""

import asyncio
import contextlib
import os
import platform
import signal
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from msgspec import UNSET

from meshkit_chaos import __version__
from meshkit_chaos.base.clock import Clock, boot_id
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.protocol import Environment, InCluster
from meshkit_chaos.environments.secrets.scan import build_event_redactor, find_leaks
from meshkit_chaos.plan import Plan
from meshkit_chaos.run.engine.event_loop import CollectLogs, Engine
from meshkit_chaos.run.engine.sampling import FLUSH_EVERY_S, RunSampler
from meshkit_chaos.run.rollback.watchdog_client import NO_FOLLOW_UP, FollowUpCommand, Watchdog
from meshkit_chaos.run.signals import handled_in_loop
from meshkit_chaos.run.workloads.runner import WorkloadRunner
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import Journal, Reader


@dataclass(frozen=True, slots=True, kw_only=True)
class RunSetup:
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
    make_sampler: Callable[[], RunSampler]
    workloads: WorkloadRunner | None = None
    collect_logs: CollectLogs | None = None
    redactor: Redactor = field(default_factory=Redactor)
    readers: tuple[Reader, ...] = ()
    leases: tuple[int, ...] = ()
    follow_up: FollowUpCommand = NO_FOLLOW_UP
    watched: bool = True
    flush_every_s: float = FLUSH_EVERY_S


async def run_once(request: RunSetup, clock: Clock) -> ev.Outcome:
    """Execute one run with its journal, watchdog and signal handling, and return its outcome.

    Raises JournalUnwritable if the journal cannot be created.
    """
    journal = Journal.create(request.folder, clock)
    journal.set_redactor(build_event_redactor(request.redactor))
    for reader in request.readers:
        journal.follow(_until_output_fails(reader))
    watchdog = None
    try:
        journal.append(_build_started_event(request, clock), sync=True)
        engine = Engine(
            request.plan,
            request.environment,
            journal,
            clock,
            deploys=request.deployed,
            make_sampler=request.make_sampler,
            collect_logs=request.collect_logs,
            find_leaks=lambda: find_leaks(request.folder, request.redactor.declared),
            flush_every_s=request.flush_every_s,
            workloads=request.workloads,
            redactor=request.redactor,
        )
        if request.watched:
            try:
                watchdog = Watchdog.start(request.folder, lease_fds=request.leases, follow_up=request.follow_up)
            except CannotRun as error:  # nothing was touched yet, so record the reason and finish
                journal.append(ev.AbortDecided(reason=error.message))
                journal.append(ev.RunFinished(outcome="aborted"), sync=True)
                return "aborted"
            journal.append(ev.WatchdogStarted(pid=watchdog.pid), sync=True)
        with _supervised_by_watchdog(engine, watchdog), _abort_on_signal(engine):
            return await engine.run()
    finally:
        journal.close()
        if watchdog is not None:
            watchdog.finish()


def _until_output_fails(reader: Reader) -> Reader:
    """Wrap a journal reader so that it is skipped once its pipe or terminal is gone, instead of failing the run."""
    usable = True

    def read(entry: ev.Entry) -> None:
        """Pass an entry to the reader, unless it has raised OSError before."""
        nonlocal usable
        if usable:
            try:
                reader(entry)
            except OSError:
                usable = False

    return read


def _build_started_event(request: RunSetup, clock: Clock) -> ev.RunStarted:
    return ev.RunStarted(
        schema=1,
        run=request.run,
        plan=request.plan,
        tool=__version__,
        python=platform.python_version(),
        platform=f"{sys.platform}-{os.uname().machine}",
        environment_class=request.environment_class,
        subject=request.subject,
        repeat=request.repeat,
        wall_ns=clock.wall_ns(),
        boot=boot_id(),
        owner=os.getuid(),
        pid=os.getpid(),
        deployed=request.deployed,
        environment_id=request.environment_id,
        environment_folder=request.environment_folder,
        control=request.plan.control,
        cluster=request.environment.cluster_address if isinstance(request.environment, InCluster) else UNSET,
    )


@contextlib.contextmanager
def _supervised_by_watchdog(engine: Engine, watchdog: Watchdog | None) -> Iterator[None]:
    """Send heartbeats to the watchdog process during the block, and notify the run's engine if the watchdog dies."""
    if watchdog is None:
        yield
        return
    loop = asyncio.get_running_loop()
    pid = watchdog.pid
    watchdog.on_death(loop, lambda: engine.emit(ev.WatchdogDied(pid=pid)))
    watchdog.send_heartbeats(loop)
    try:
        yield
    finally:
        watchdog.detach(loop)


@contextlib.contextmanager
def _abort_on_signal(engine: Engine) -> Iterator[None]:
    """Abort and roll back the run on the first signal. Further signals do not interrupt the rollback.

    A signal that arrives after the journal's final entry has nothing to roll back, and is raised again for the outer handler.
    """
    handled: list[signal.Signals] = []
    late: list[signal.Signals] = []

    def on_signal(number: signal.Signals) -> None:
        """Report the first signal to the run, so that it aborts, or keep the signal for later if the run has finished."""
        if engine.finished:
            late.append(number)
        elif not handled:
            handled.append(number)
            engine.emit(ev.SignalReceived(signal=number.name))

    with handled_in_loop(on_signal):
        yield
    for number in late:
        signal.raise_signal(number)
