"""The events of a history in Jepsen's shape, and the operations that they form. A run records them as JSON lines."""

import sys
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, Literal

import msgspec
from msgspec import Struct

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.slo.consistency.edn import Keyword, format_edn
from meshkit_chaos.slo.consistency.operations import Operation, format_value, hashable
from meshkit_chaos.slo.consistency.registry import MODELS, Model, ValueShape
from meshkit_chaos.slo.workload import ModelName

NEMESIS: Final = "nemesis"
"""The process whose events are Jepsen's faults."""
_EXAMPLE: Final = (
    'write each event as {"process": 0, "type": "invoke", "f": "read", "value": null} in JSON, '
    "or as {:process 0, :type :invoke, :f :read, :value nil} in EDN"
)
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


class Places:
    """Names the positions of a history's events in messages. By default, a position is a line number."""

    def __init__(self, name: str) -> None:
        self.name = name

    def line(self, position: int) -> int:
        """Return the line in which an event begins."""
        return position

    def shares_line(self, position: int) -> bool:
        """Return whether the line is not enough to find an event."""
        del position
        return False

    def describe(self, position: int) -> str:
        """Return a place for use inside a sentence."""
        return f"event {position}" if self.shares_line(position) else f"line {self.line(position)}"

    def prefix(self, position: int) -> str:
        """Return the place with which an error begins."""
        return f"{self.name}:{self.line(position)}" + (f": event {position}" if self.shares_line(position) else "")


def read_history(lines: Iterable[bytes], model: ModelName, *, name: str) -> list[Operation]:
    """Parse the lines of a recorded history, and return its operations. Their positions are line numbers. Raises UsageError."""
    return pair_events(_parse_lines(lines, name), model, Places(name))


def read_errors(lines: Iterable[bytes]) -> Iterator[str]:
    """Yield the name and the error of each operation in a history that has one."""
    return (f"{event.f}: {event.error}" for _, event in _parse_lines(lines, "") if event.error)


def shift_times(lines: Iterable[bytes], *, by: int) -> Iterator[Event]:
    """Yield the events of a recorded history with ``by`` ns added to each time."""
    for _, event in _parse_lines(lines, ""):
        event.time = (event.time or 0) + by
        yield event


def format_for_jepsen(events: Sequence[Event]) -> Iterator[str]:
    """Yield events as lines of EDN, with the conventions that Jepsen's checkers expect.

    If there are several keys, each value is ``[key value]``. A client gets a new process id after an unknown outcome, except
    in the history of a lock, where the id is the holder.
    """
    keyed = len({event.key for event in events if event.process != NEMESIS}) > 1
    clients = 1 + max((event.process for event in events if isinstance(event.process, int)), default=0)
    crashes = Counter[int | str]()
    for index, event in enumerate(events):
        value = None if event.value is msgspec.UNSET else event.value
        process = event.process + clients * crashes[event.process] if isinstance(event.process, int) else Keyword(event.process)
        crashes[event.process] += event.type == "info" and event.f not in (*MODELS["lock"].writes, *MODELS["lock"].reads)
        fields: dict[str, Any] = {
            "index": index,
            "time": event.time,
            "process": process,
            "type": Keyword(event.type),
            "f": Keyword(event.f),
        }
        fields["value"] = [event.key, value] if keyed and event.process != NEMESIS else value
        fields |= {name: text for name, text in (("member", event.member), ("error", event.error)) if text}
        yield format_edn({Keyword(name): field for name, field in fields.items()})


def events_before(lines: Iterable[bytes], time: int) -> Iterator[bytes]:
    """Yield the lines of a recorded history that precede a time in ns."""
    return (msgspec.json.encode(event) for _, event in _parse_lines(lines, "") if (event.time or 0) < time)


def _parse_lines(lines: Iterable[bytes], name: str) -> Iterator[tuple[int, Event]]:
    """Yield each event of a recorded history with its line number."""
    for number, line in enumerate(lines, 1):
        try:
            event = _DECODER.decode(line)
        except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
            if line.strip():
                raise not_an_event(f"{name}:{number}", error) from error
        else:
            yield number, event


def not_an_event(place: str, problem: Exception | str) -> UsageError:
    """Return the error for text that cannot be parsed, or that lacks an event's fields."""
    reason = "it is not valid UTF-8" if isinstance(problem, UnicodeError) else str(problem).replace("$.", "")
    if "Invalid enum value" in reason:
        reason += "; expected invoke, ok, fail or info"
    return UsageError(f"{place}: this is not an event: {reason}", hint=_EXAMPLE)


def pair_events(events: Iterable[tuple[int, Event]], model: ModelName, places: Places) -> list[Operation]:
    """Join each invocation with its process's next event. One that never completes is unknown. Raises UsageError."""
    rules = MODELS[model]
    names = {f: f for f in (*rules.writes, *rules.reads)}  # a million operations share these strings
    operations: list[Operation] = []
    pending: dict[int | str, Operation] = {}
    first_read: dict[bool, Operation] = {}  # by whether it was invoked with [key, value]
    changed_pair: UsageError | None = None  # an error only if the pairs turn out to be keys with values
    for number, event in events:
        operation, value = pending.pop(event.process, None), None if event.value is msgspec.UNSET else event.value
        if event.f not in names:
            raise _unknown_operation(event.f, model, places.prefix(number))
        if event.type == "invoke" and operation is None:
            operation = Operation(event.process, names[event.f], value, number, key=hashable(event.key), start_ns=_time(event))
            operation.member = sys.intern(event.member) if isinstance(event.member, str) else None
            pending[event.process] = operation
            operations.append(operation)
            if event.f in rules.reads:
                first_read.setdefault(_is_pair(value), operation)
        elif operation is None or event.type == "invoke" or operation.f != event.f:
            raise _unpaired_event(event, operation, number, places)
        elif event.key is not None and hashable(event.key) != operation.key:
            raise _changed_key(event.key, operation, number, places)
        else:
            if (
                not changed_pair
                and _is_pair(value)
                and _is_pair(operation.value)
                and operation.value[0] not in (None, event.value[0])
            ):
                changed_pair = _changed_key(event.value[0], operation, number, places)
            _complete(operation, event, number, rules, places.prefix(number) if event.value is msgspec.UNSET else "")
    if len(first_read) > 1:
        raise _missing_key(first_read[False], first_read[True], places)
    if True in first_read:
        if changed_pair:
            raise changed_pair
        _split_keys(operations, first_read[True], places)
    else:
        _check_key_fields(operations, places)
    _check_shapes(operations, rules, places)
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


def _check_key_fields(operations: Sequence[Operation], places: Places) -> None:
    """Raise UsageError if only some operations have a ``key``."""
    keyed = next((operation for operation in operations if operation.key is not None), None)
    if keyed and (plain := next((operation for operation in operations if operation.key is None), None)):
        raise _missing_key(plain, keyed, places)


def _missing_key(plain: Operation, keyed: Operation, places: Places) -> UsageError:
    return UsageError(
        f"{places.prefix(plain.start)}: this {plain.f} has no key, but the {keyed.f} in {places.describe(keyed.start)} has one",
        hint="give every operation a `key`, or write every value as [key, value] and invoke reads with [key, null]",
    )


def _changed_key(key: Any, operation: Operation, position: int, places: Places) -> UsageError:
    return UsageError(
        f"{places.prefix(position)}: the key is {format_value(key)}; "
        f"expected the key of its invocation in {places.describe(operation.start)}",
        hint="give both events the same key, and give concurrent operations different process ids",
    )


def _unknown_operation(f: str, model: ModelName, place: str) -> UsageError:
    others = [f"--model {name}" for name, one in MODELS.items() if f in (*one.writes, *one.reads)]
    expected = ", ".join((*MODELS[model].writes, *MODELS[model].reads))
    return UsageError(
        f"{place}: `f` is {format_value(f)}; the {model} model expects one of {expected}",
        hint=f"pass {' or '.join(others)}" if others else "rename the operation, or remove its events",
    )


def _unpaired_event(event: Event, pending: Operation | None, position: int, places: Places) -> UsageError:
    """Return the error for an event that does not fit the operation that its process has in progress."""
    process = f"process {format_value(event.process)}"
    if pending is None:
        problem = f"{process} completes a {event.f} that it did not invoke"
    else:
        invoked = places.describe(pending.start)
        problem = f"{process} has the event {event.type} {event.f}, but its {pending.f} from {invoked} has not ended"
    hint = "each process must alternate between invoke and one of ok, fail and info, and the events must be in time order"
    return UsageError(f"{places.prefix(position)}: {problem}", hint=hint)


def _is_pair(value: Any) -> bool:
    return isinstance(value, list) and len(value) == 2


def _split_keys(operations: Sequence[Operation], keyed: Operation, places: Places) -> None:
    """Unpack values of the form ``[key, value]``, which Jepsen writes for tests of independent keys."""
    for one in operations:
        if not _is_pair(one.value):
            is_result = one.outcome == "ok" and one.f == keyed.f
            raise UsageError(
                f"{places.prefix(one.end if is_result else one.start)}: `value` is {format_value(one.value)}; "
                "expected [key, value]",
                hint=f"the {keyed.f} in {places.describe(keyed.start)} is invoked with a key, so every value needs one",
            )
        one.key, one.value = hashable(one.value[0]), one.value[1]


def _check_shapes(operations: Sequence[Operation], rules: Model, places: Places) -> None:
    """Raise UsageError for the first value that does not fit its operation."""
    shapes = {f: shape for f, shape in (*rules.writes.items(), *rules.reads.items()) if shape != "any"}
    for one in operations:
        if one.f in shapes and (one.outcome == "ok" or one.f in rules.writes) and not fits_shape(one.value, shapes[one.f]):
            place = places.prefix(one.start if one.f in rules.writes else one.end)
            raise UsageError(f"{place}: the `value` of {one.f} is {format_value(one.value)}; expected {_SHAPES[shapes[one.f]]}")


def fits_shape(value: Any, shape: ValueShape) -> bool:
    """Return whether a value has the shape that its operation needs."""
    if shape == "pair":
        return _is_pair(value)
    return shape == "any" or value is None or type(value) in ((list,) if shape == "list" else (int, float))
