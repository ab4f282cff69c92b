"""Reading and writing histories in Jepsen's JSON shape: one event on each line, in the order of time."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, Literal

import msgspec
from msgspec import Struct

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.slo.consistency.operations import Operation, format_value, hashable
from meshkit_chaos.slo.consistency.registry import MODELS, Model, ValueShape
from meshkit_chaos.slo.workload import ModelName

_EXAMPLE: Final = 'write one event on each line, such as {"process": 0, "type": "invoke", "f": "read", "value": null}'
_SHAPES: Final = {"list": "a list of values", "pair": "a list of the old and the new value", "token": "a number or null"}


class Event(Struct, gc=False, omit_defaults=True):
    """The invocation or the completion of an operation. ``info`` means that its outcome is unknown. ``time`` is in ns."""

    process: int | str
    type: Literal["invoke", "ok", "fail", "info"]
    f: str
    value: Any = msgspec.UNSET
    key: Any = None
    time: int | float | None = None
    member: Any = None
    error: Any = None


_DECODER: Final = msgspec.json.Decoder(Event)


def read_history(lines: Iterable[bytes], model: ModelName, *, name: str) -> list[Operation]:
    """Parse the lines of a history, and return its operations. Their positions are line numbers. Raises UsageError."""
    return pair_events(_parse_lines(lines, name), model, name=name)


def read_errors(lines: Iterable[bytes]) -> Iterator[str]:
    """Yield the name and the error of each operation in a history that has one."""
    return (f"{event.f}: {event.error}" for _, event in _parse_lines(lines, "") if event.error)


def shift_times(lines: Iterable[bytes], *, by: int) -> Iterator[bytes]:
    """Yield the lines of a recorded history with ``by`` ns added to each time."""
    for _, event in _parse_lines(lines, ""):
        event.time = (event.time or 0) + by
        yield msgspec.json.encode(event)


def events_before(lines: Iterable[bytes], time: int) -> Iterator[bytes]:
    """Yield the lines of a recorded history that precede a time in ns."""
    return (msgspec.json.encode(event) for _, event in _parse_lines(lines, "") if (event.time or 0) < time)


def _parse_lines(lines: Iterable[bytes], name: str) -> Iterator[tuple[int, Event]]:
    """Yield each client's event with its line number. Jepsen records its faults as the process ``nemesis``."""
    for number, line in enumerate(lines, 1):
        try:
            event = _DECODER.decode(line)
        except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
            if line.strip():
                raise _syntax_error(line, error, f"{name}:{number}") from error
        else:
            if event.process != "nemesis":
                yield number, event


def _syntax_error(line: bytes, error: Exception, place: str) -> UsageError:
    text = line.decode(errors="replace").strip()
    if text.startswith("["):
        return UsageError(f"{place}: this is a JSON array; expected one event", hint="convert the file with: jq -c '.[]' FILE")
    if re.match(r"(#\S+)?\{:", text):
        return UsageError(f"{place}: this is EDN; expected JSON", hint=_EXAMPLE)
    reason = str(error).replace("$.", "")
    if "Invalid enum value" in reason:
        reason += "; expected invoke, ok, fail or info"
    return UsageError(f"{place}: this line is not an event: {reason}", hint=_EXAMPLE)


def pair_events(events: Iterable[tuple[int, Event]], model: ModelName, *, name: str) -> list[Operation]:
    """Join each invocation with its process's next event. One that never completes is unknown. Raises UsageError."""
    rules = MODELS[model]
    names = {f: f for f in (*rules.writes, *rules.reads)}  # a million operations share these strings
    operations: list[Operation] = []
    pending: dict[int | str, Operation] = {}
    keyed_reads = plain_reads = False
    changed_pair: UsageError | None = None  # an error only if the pairs turn out to be keys with values
    for number, event in events:
        operation, value = pending.pop(event.process, None), None if event.value is msgspec.UNSET else event.value
        if event.f not in names:
            raise _unknown_operation(event.f, model, f"{name}:{number}")
        if event.type == "invoke" and operation is None:
            operation = Operation(event.process, names[event.f], value, number, key=hashable(event.key), start_ns=_time(event))
            operation.member = sys.intern(event.member) if isinstance(event.member, str) else None
            pending[event.process] = operation
            operations.append(operation)
            if event.f in rules.reads:
                keyed_reads, plain_reads = (True, plain_reads) if _is_pair(value) else (keyed_reads, True)
        elif operation is None or event.type == "invoke" or operation.f != event.f:
            raise _unpaired_event(event, operation, f"{name}:{number}")
        elif event.key is not None and hashable(event.key) != operation.key:
            raise _changed_key(event.key, operation, f"{name}:{number}")
        else:
            if (
                not changed_pair
                and _is_pair(value)
                and _is_pair(operation.value)
                and operation.value[0] not in (None, event.value[0])
            ):
                changed_pair = _changed_key(event.value[0], operation, f"{name}:{number}")
            _complete(operation, event, number, rules, f"{name}:{number}" if event.value is msgspec.UNSET else "")
    if keyed_reads and not plain_reads:
        if changed_pair:
            raise changed_pair
        _split_keys(operations, name)
    _check_shapes(operations, rules, name)
    return operations


def _time(event: Event) -> int | None:
    return None if event.time is None else int(event.time)


def _complete(operation: Operation, event: Event, number: int, rules: Model, valueless_at: str) -> None:
    """Record an operation's outcome. ``valueless_at`` is the event's place if it has no ``value``."""
    operation.end_ns = _time(event)
    if event.type == "ok" or event.type == "fail":  # noqa: PLR1714  # mypy narrows the type
        operation.outcome, operation.end = ("ok" if event.type == "ok" else "fail"), number
    if event.type == "ok" and operation.f in rules.reads:
        if valueless_at and rules.reads[operation.f] != "token":
            raise UsageError(
                f"{valueless_at}: the {operation.f} has no `value`", hint='write "value": null if it found nothing'
            )
        operation.value = None if valueless_at else event.value
    elif operation.value is None and not valueless_at and operation.f in ("add", "enqueue"):
        operation.value = event.value  # the client chose the value after it had logged the invocation


def _changed_key(key: Any, operation: Operation, place: str) -> UsageError:
    return UsageError(
        f"{place}: the key is {format_value(key)}; expected the key of its invocation in line {operation.start}",
        hint="give both events the same key, and give concurrent operations different process ids",
    )


def _unknown_operation(f: str, model: ModelName, place: str) -> UsageError:
    others = [f"--model {name}" for name, one in MODELS.items() if f in (*one.writes, *one.reads)]
    expected = ", ".join((*MODELS[model].writes, *MODELS[model].reads))
    return UsageError(
        f"{place}: `f` is {format_value(f)}; the {model} model expects one of {expected}",
        hint=f"pass {' or '.join(others)}" if others else "rename the operation, or remove its events",
    )


def _unpaired_event(event: Event, pending: Operation | None, place: str) -> UsageError:
    """Return the error for an event that does not fit the operation that its process has in progress."""
    process = f"process {format_value(event.process)}"
    if pending is None:
        problem = f"{process} completes a {event.f} that it did not invoke"
    else:
        problem = f"{process} has the event {event.type} {event.f}, but its {pending.f} from line {pending.start} has not ended"
    hint = "each process must alternate between invoke and one of ok, fail and info, and the lines must be in time order"
    return UsageError(f"{place}: {problem}", hint=hint)


def _is_pair(value: Any) -> bool:
    return isinstance(value, list) and len(value) == 2


def _split_keys(operations: Sequence[Operation], name: str) -> None:
    """Unpack values of the form ``[key, value]``, which Jepsen writes for tests of independent keys."""
    for one in operations:
        if not _is_pair(one.value):
            line = one.end if one.outcome == "ok" else one.start
            raise UsageError(
                f"{name}:{line}: `value` is {format_value(one.value)}; expected [key, value]",
                hint="the reads are invoked with a key, so every value needs one",
            )
        one.key, one.value = hashable(one.value[0]), one.value[1]


def _check_shapes(operations: Sequence[Operation], rules: Model, name: str) -> None:
    """Raise UsageError for the first value that does not fit its operation."""
    shapes = {f: shape for f, shape in (*rules.writes.items(), *rules.reads.items()) if shape != "any"}
    for one in operations:
        if one.f in shapes and (one.outcome == "ok" or one.f in rules.writes) and not fits_shape(one.value, shapes[one.f]):
            line = one.start if one.f in rules.writes else one.end
            raise UsageError(
                f"{name}:{line}: the `value` of {one.f} is {format_value(one.value)}; expected {_SHAPES[shapes[one.f]]}"
            )


def fits_shape(value: Any, shape: ValueShape) -> bool:
    """Return whether a value has the shape that its operation needs."""
    if shape == "pair":
        return _is_pair(value)
    return shape == "any" or value is None or type(value) in ((list,) if shape == "list" else (int, float))
