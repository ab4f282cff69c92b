"""Range queries, and their states over a series of pages."""

from meshkit_chaos.slo import Band, Indicator
from meshkit_chaos.slo.promql import make_labels
from meshkit_chaos.verdict.indicators import IndicatorTracker, JournalFacts
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.journal.samples import Round
from tests.support.verdict.synthetic_run import MEMBERS, MS

EVERY_MS, ROUNDS = 200, 70
QUERIES = {
    "a lower bound on a rate": ("sum(rate(done_total[3s]))", ">= 200"),
    "a rate within a range": ("sum(rate(done_total[2s]))", "between 250 and 330"),
    "an upper bound on a rate": ("sum(rate(errors_total[2s]))", "<= 130"),
    "no increase": ("sum(increase(errors_total[2s]))", "== 0"),
    "an instant rate": ("sum(irate(errors_total[2s]))", "<= 150"),
    "an error ratio": ("sum(rate(errors_total[2s])) / sum(rate(requests_total[2s]))", "<= 0.52"),
    "an average": ("min(avg_over_time(ok[2s]))", ">= 0.55"),
    "a minimum": ("min(min_over_time(ok[3s]))", "== 1"),
    "a maximum": ("max(max_over_time(queue[2s]))", "<= 100"),
    "a count of samples": ("min(count_over_time(ok[2s]))", ">= 9"),
    "a subquery": ("min_over_time(sum(ok)[2s:200ms])", ">= 3"),
    "a subquery over a rate": ("min_over_time(sum(rate(done_total[1s]))[2s:200ms])", ">= 170"),
    "a subquery over an increase": ("max_over_time(sum(increase(requests_total[1s]))[2s:200ms])", "<= 400"),
    "an alert on a subquery": ("min_over_time(sum(rate(requests_total[1s]))[2s:400ms]) < 200", ""),
    "an offset": ("sum(done_total - done_total offset 2s)", ">= 410"),
    "an alert on a rate": ("rate(done_total[2s]) < 65", ""),
    "an alert on changes": ("changes(requests_total[1s]) == 0", ""),
    "a number of changes": ("min(changes(requests_total[2s]))", ">= 7"),
    "an alert on flapping": ("changes(ok[3s]) > 0", ""),
}


def indicator_of(name):
    query, good = QUERIES[name]
    return Indicator(name="i", query=query, band=Band.parse(good or "== 0"), alert=not good)


def page(member, at_ms, outage):
    """Return the samples of a member that serves 100 requests per second, which fail during the outage."""
    failed = max(0, min(at_ms, outage[1]) - outage[0]) / 10
    down = outage[0] <= at_ms < outage[1]
    total = 1000 + at_ms / 10
    values = {
        "requests_total": total,
        "errors_total": failed,
        "done_total": total - failed,
        "ok": not down,
        "queue": 500 * down,
    }
    return [(make_labels(name, {"member": member}), float(value)) for name, value in values.items()]


def states(indicator, outage, trouble="", during=(0, 0)):
    """Return the state of each round after the first three seconds, keyed by its time in ms."""
    follower, recorder, facts, found = IndicatorTracker(indicator, {}), Recorder(), JournalFacts(), {}
    facts.scrape_every = EVERY_MS * MS
    for at in range(0, ROUNDS * EVERY_MS, EVERY_MS):
        troubled = trouble if during[0] <= at < during[1] else ""
        if troubled == "stall" or (troubled == "stall in a round" and at >= during[0] + EVERY_MS):
            continue
        read = during[1] - 1 if troubled == "stall in a round" else at
        failed = {"m2": "connection reset"} if troubled == "failed scrapes" else {}
        a_round = Round(source="scrape", tick=at * MS, start=at * MS, end=read * MS, failed=failed, stalled=(read - at) * MS)
        recorder.add(a_round, {member: page(member, read, outage) for member in MEMBERS if member not in failed})
        found[at] = follower.at(recorder, a_round, facts).state
    return {at: state for at, state in found.items() if at > 3000 and not (trouble == "stall in a round" and at == during[0])}
