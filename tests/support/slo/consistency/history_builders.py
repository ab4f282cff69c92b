"""Histories for tests: written as short text, or generated from a seed."""

import json

from meshkit_chaos.slo.consistency.jepsen_format import read_history
from meshkit_chaos.slo.consistency.registry import check_history


def events_of(text):
    """Convert ``0 write 1; 1 invoke read; 1 ok read 1`` to events. An entry without a type is a whole successful operation."""
    for entry in filter(str.strip, text.split(";")):
        process, *words = entry.split()
        types = [words.pop(0)] if words[0] in {"invoke", "ok", "fail", "info"} else ["invoke", "ok"]
        if words[0].endswith(("?", "!")):  # ``write?`` is a whole unknown operation, and ``write!`` a failed one
            types, words[0] = ["invoke", "info" if words[0][-1] == "?" else "fail"], words[0][:-1]
        value = json.loads(words[1]) if words[1:] else None
        for kind in types:
            is_request = kind == "invoke" and words[0] in {"read", "dequeue", "drain", "acquire", "claim"}
            yield {"process": int(process), "type": kind, "f": words[0], "value": None if is_request else value}


def parse(events, model):
    return read_history([json.dumps(event).encode() for event in events], model, name="history")


def check(text, model, **options):
    return check_history(parse(events_of(text), model), model, **options)


def random_register_events(rng, count):
    """Generate a history of random operations with random results, of which about half are linearizable."""
    values, clients = rng.choice([(1, 2), (1, 2, 3), range(1, 9)]), rng.randint(1, 5)
    pending, events, written = {}, [], [None]
    while count or (pending and rng.random() < 0.9):
        process = rng.randrange(clients)
        if process in pending:
            event = pending.pop(process) | {"type": rng.choices(["ok", "fail", "info"], [7, 1, 2])[0]}
            events.append(event | ({"value": rng.choice(written[-3:])} if event["f"] == "read" else {}))
        elif count:
            count -= 1
            f, new = rng.choice(["read", "read", "write", "write", "cas"]), rng.choice(values)
            value = {"read": None, "write": new, "cas": [rng.choice(written[-3:]), new]}[f]
            written += [new] * (f != "read")
            pending[process] = {"process": process, "type": "invoke", "f": f, "value": value}
            events.append(pending[process])
    return events


def correct_register_events(rng, count, *, clients, unknown=0.02):
    """Generate the history of a correct register with unique values, where each operation takes effect at a random moment."""
    pending, events, state, seen = {}, [], None, None
    while count or pending:
        process = rng.randrange(clients)
        event = pending.get(process)
        if event is None and count:
            count -= 1
            f = rng.choice(["read", "write", "cas"])
            value = {"read": None, "write": count, "cas": [seen, count]}[f]
            pending[process] = {"process": process, "type": "invoke", "f": f, "value": value}
            events.append(pending[process])
        elif event is not None and event["type"] == "invoke":
            happens = event["f"] != "cas" or event["value"][0] == state
            if happens and event["f"] != "read":
                state = event["value"][1] if event["f"] == "cas" else event["value"]
            outcome = "info" if rng.random() < unknown else "ok" if happens else "fail"
            pending[process] = event | {"type": outcome} | ({"value": state} if event["f"] == "read" else {})
        elif event is not None:
            events.append(pending.pop(process))
            seen = event["value"] if event["f"] == "read" else seen
    return events
