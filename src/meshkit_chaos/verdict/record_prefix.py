"""The beginning of a record, which shows whether a failure was already proven when something went wrong."""

from dataclasses import replace

from meshkit_chaos.slo.consistency.jepsen_format import events_before
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record


def cut_at(record: Record, time: int) -> Record:
    """Return the record as if the runner had crashed just before a monotonic time."""
    entries = tuple(entry for entry in record.entries if entry.t < time)
    last = ev.Entry(seq=len(entries), t=time, event=ev.AbortDecided(reason="the rest of the record is ignored"))
    rounds = {source: tuple(one for one in every if one.end <= time) for source, every in record.samples.rounds.items()}
    histories = {name: b"\n".join(events_before(lines.splitlines(), time)) for name, lines in record.histories.items()}
    requests = {name: [one for one in sent if one.start + one.latency < time] for name, sent in record.requests.items()}
    samples = replace(record.samples, rounds=rounds)
    return replace(record, entries=(*entries, last), samples=samples, histories=histories, requests=requests)
