"""Grafana annotations that mark each fault from its injection to its revert.

Annotations are derived from journal entries and posted in the background. An annotation gets its end time only when the fault
is reverted, so a crash leaves it open. Grafana cannot affect a run: a failed write is only reported, once for each cause.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.errors import CannotRun
from meshkit_chaos.journal import events as ev
from meshkit_chaos.measure.exchange import Exchange
from meshkit_chaos.measure.source import NoAnswer

TAG: Final = "meshkit-chaos"
_MS: Final = 10**6
_DRAIN_S: Final = 1.5
_TRIES: Final = 3
_PAUSE_S: Final = 0.3

Connect = Callable[[], AbstractAsyncContextManager[Exchange]]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Open:
    """A queued request to create the annotation of a fault step. ``at`` is Unix time in ms."""

    node: str
    at: int
    text: str
    tags: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Close:
    """A queued request to set the end time of a fault step's annotation. ``at`` is Unix time in ms."""

    node: str
    at: int
    text: str = ""


class Annotator:
    """A background writer of Grafana annotations for faults. ``on_entry`` queues them, and ``run`` posts them."""

    def __init__(self, connect: Connect) -> None:
        self._connect = connect
        self._note: Callable[[str], object] = lambda _: None
        self._marks: asyncio.Queue[_Open | _Close | None] = asyncio.Queue()
        self._ids: dict[str, tuple[int, str]] = {}
        self._wall: int | None = None
        self._tags: tuple[str, ...] = ()
        self._noted: set[str] = set()

    def read(self, entry: ev.Entry) -> None:
        """Queue the annotation update that a journal entry calls for, if any. Never blocks."""
        event = entry.event
        if isinstance(event, ev.RunStarted):
            self._wall = event.wall_ns - entry.t
            scenario = event.plan.scenario
            self._tags = (TAG, f"run:{event.run}", f"scenario:{scenario.id}", f"environment:{event.environment_id}")
        elif self._wall is not None:
            mark = self._mark(event, (entry.t + self._wall) // _MS)
            if mark is not None:
                self._marks.put_nowait(mark)

    def _mark(self, event: ev.AnyEvent | ev.Unknown, at: int) -> _Open | _Close | None:
        """Return the annotation update for a journal event, or None if the event neither starts nor ends a fault."""
        match event:
            case ev.FaultIntended():
                text = f"{event.fault} on {', '.join(event.members)} ({event.node})"
                return _Open(node=event.node, at=at, text=text, tags=(*self._tags, f"fault:{event.fault}"))
            case ev.RevertDone():
                return _Close(node=event.node, at=at)
            case ev.FaultFailed():
                return _Close(node=event.node, at=at, text="the injection failed")
            case _:
                return None

    def tell(self, note: Callable[[str], object]) -> None:
        """Set the callback that receives a message when an annotation cannot be written."""
        self._note = note

    def stop(self) -> None:
        """Make ``run`` return once the queued annotations are written."""
        self._marks.put_nowait(None)

    async def run(self) -> None:
        """Post the queued annotations in order, until stopped or cancelled."""
        try:
            async with self._connect() as exchange:
                while (mark := await self._marks.get()) is not None:
                    await self._write(exchange, mark)
        except CannotRun as error:
            self._note(f"no annotation is written: {error.message}")

    async def _write(self, exchange: Exchange, mark: _Open | _Close) -> None:
        """Post one annotation update, retry temporary failures, and report the failure if it persists."""
        for attempt in range(_TRIES):
            failed = await (self._open(exchange, mark) if isinstance(mark, _Open) else self._close(exchange, mark))
            if failed is None:
                return
            if failed.final or attempt + 1 == _TRIES:
                self._complain(mark, failed.cause)
                return
            wait = min(failed.wait.seconds if failed.wait else _PAUSE_S, _DRAIN_S)
            await asyncio.sleep(wait)

    async def _open(self, exchange: Exchange, mark: _Open) -> NoAnswer | None:
        """Create an annotation in Grafana and remember its id. Return the failure, if any."""
        document = {"time": mark.at, "tags": list(mark.tags), "text": mark.text}
        answer = await exchange.ask("POST", "/api/annotations", document=document)
        if isinstance(answer, NoAnswer):
            return answer
        try:
            self._ids[mark.node] = (int(json.loads(answer)["id"]), mark.text)
        except (ValueError, KeyError, TypeError):
            return NoAnswer(cause="the response contains no id", final=True)
        return None

    async def _close(self, exchange: Exchange, mark: _Close) -> NoAnswer | None:
        """Set the end time of a previously created annotation. Return the failure, if any."""
        opened = self._ids.pop(mark.node, None)
        if opened is None:
            return None
        number, text = opened
        document = {"timeEnd": mark.at, "text": f"{text}: {mark.text}" if mark.text else text}
        answer = await exchange.ask("PATCH", f"/api/annotations/{number}", document=document)
        if isinstance(answer, NoAnswer):
            self._ids[mark.node] = opened
            return answer
        return None

    def _complain(self, mark: _Open | _Close, cause: str) -> None:
        """Report that an annotation could not be written, once for each cause."""
        doing = "opened" if isinstance(mark, _Open) else "closed"
        text = f"the annotation of {mark.node} was not {doing}: {cause}"
        if cause not in self._noted:
            self._noted.add(cause)
            self._note(text)
