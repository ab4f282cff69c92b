"""Grafana annotations that mark each fault from its injection to its revert.

Annotations are derived from journal entries and posted in the background. An annotation gets its end time only when the fault
is reverted, so a crash leaves it open. Grafana cannot affect a run: a failed write is only reported, once for each cause.
"""

import asyncio
import json
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.sampling.servers.interface import RequestFailure
from meshkit_chaos.environments.sampling.servers.requests import ServerSession
from meshkit_chaos.verdict.journal import events as ev

TAG: Final = "meshkit-chaos"
_NS_PER_MS: Final = 10**6
_MAX_RETRY_DELAY_S: Final = 1.5
_MAX_ATTEMPTS: Final = 3
_RETRY_DELAY_S: Final = 0.3

Connect = Callable[[], AbstractAsyncContextManager[ServerSession]]


@dataclass(frozen=True, slots=True, kw_only=True)
class _AnnotationStart:
    """A queued request to create the Grafana annotation that marks a fault's start. ``at`` is Unix time in ms."""

    node: str
    at: int
    text: str
    tags: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class _AnnotationEnd:
    """A queued request to set the end time of a fault's Grafana annotation. ``at`` is Unix time in ms."""

    node: str
    at: int
    text: str = ""


class Annotator:
    """Writes Grafana annotations for a run's faults in the background. ``read`` queues them, and ``run`` posts them."""

    def __init__(self, connect: Connect) -> None:
        self._connect = connect
        self._on_problem: Callable[[str], object] = lambda _: None
        self._updates: asyncio.Queue[_AnnotationStart | _AnnotationEnd | None] = asyncio.Queue()
        self._ids: dict[str, tuple[int, str]] = {}
        self._wall_offset: int | None = None
        self._tags: tuple[str, ...] = ()
        self._reported_causes: set[str] = set()

    def read(self, entry: ev.Entry) -> None:
        """Queue a Grafana annotation update if a journal entry starts or ends a fault. Never blocks."""
        event = entry.event
        if isinstance(event, ev.RunStarted):
            self._wall_offset = event.wall_ns - entry.t
            scenario = event.plan.scenario
            self._tags = (TAG, f"run:{event.run}", f"scenario:{scenario.id}", f"environment:{event.environment_id}")
        elif self._wall_offset is not None:
            update = self._build_update(event, (entry.t + self._wall_offset) // _NS_PER_MS)
            if update is not None:
                self._updates.put_nowait(update)

    def _build_update(self, event: ev.AnyEvent | ev.Unknown, at_ms: int) -> _AnnotationStart | _AnnotationEnd | None:
        """Return the annotation update for a journal event, or None if the event neither starts nor ends a fault."""
        match event:
            case ev.FaultIntended():
                text = f"{event.fault} on {', '.join(event.members)} ({event.node})"
                return _AnnotationStart(node=event.node, at=at_ms, text=text, tags=(*self._tags, f"fault:{event.fault}"))
            case ev.RevertDone():
                return _AnnotationEnd(node=event.node, at=at_ms)
            case ev.FaultFailed():
                return _AnnotationEnd(node=event.node, at=at_ms, text="the injection failed")
            case _:
                return None

    def set_problem_handler(self, handler: Callable[[str], object]) -> None:
        """Set the callback that receives a message when an annotation cannot be written."""
        self._on_problem = handler

    def stop(self) -> None:
        """Make ``run`` return once the queued annotations are written."""
        self._updates.put_nowait(None)

    async def run(self) -> None:
        """Post the queued annotations in order, until stopped or cancelled."""
        try:
            async with self._connect() as session:
                while (update := await self._updates.get()) is not None:
                    await self._write_with_retries(session, update)
        except CannotRun as error:
            self._on_problem(f"no annotation is written: {error.message}")

    async def _write_with_retries(self, session: ServerSession, update: _AnnotationStart | _AnnotationEnd) -> None:
        """Post one annotation update, retry temporary failures, and report the failure if it persists."""
        for attempt in range(_MAX_ATTEMPTS):
            failure = await (
                self._create_annotation(session, update)
                if isinstance(update, _AnnotationStart)
                else self._close_annotation(session, update)
            )
            if failure is None:
                return
            if failure.final or attempt + 1 == _MAX_ATTEMPTS:
                self._report_failure(update, failure.cause)
                return
            wait = min(failure.wait.seconds if failure.wait else _RETRY_DELAY_S, _MAX_RETRY_DELAY_S)
            await asyncio.sleep(wait)

    async def _create_annotation(self, session: ServerSession, update: _AnnotationStart) -> RequestFailure | None:
        """Create an annotation in Grafana and remember its id. Return the failure, if any."""
        document = {"time": update.at, "tags": list(update.tags), "text": update.text}
        response = await session.request("POST", "/api/annotations", document=document)
        if isinstance(response, RequestFailure):
            return response
        try:
            self._ids[update.node] = (int(json.loads(response)["id"]), update.text)
        except ValueError, KeyError, TypeError:
            return RequestFailure(cause="the response contains no id", final=True)
        return None

    async def _close_annotation(self, session: ServerSession, update: _AnnotationEnd) -> RequestFailure | None:
        """Set the end time of a previously created annotation. Return the failure, if any."""
        opened = self._ids.pop(update.node, None)
        if opened is None:
            return None
        annotation_id, text = opened
        document = {"timeEnd": update.at, "text": f"{text}: {update.text}" if update.text else text}
        response = await session.request("PATCH", f"/api/annotations/{annotation_id}", document=document)
        if isinstance(response, RequestFailure):
            self._ids[update.node] = opened
            return response
        return None

    def _report_failure(self, update: _AnnotationStart | _AnnotationEnd, cause: str) -> None:
        """Report that an annotation could not be written, once for each cause."""
        action = "opened" if isinstance(update, _AnnotationStart) else "closed"
        text = f"the annotation of {update.node} was not {action}: {cause}"
        if cause not in self._reported_causes:
            self._reported_causes.add(cause)
            self._on_problem(text)
