"""Rule files are evaluated as `promtool test rules` evaluates them on the same samples. We never pass where it fires."""

import json
import random
import re
import shutil
import subprocess

import pytest

from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.slo.promql import is_stale
from meshkit_chaos.verdict.indicators import IndicatorTracker, JournalFacts
from meshkit_chaos.verdict.objectives.dispatch import judge_objective
from tests.support.thoroughness import examples
from tests.support.verdict.synthetic_queries import record_of
from tests.support.verdict.synthetic_run import S

pytestmark = pytest.mark.skipif(shutil.which("promtool") is None, reason="no promtool on PATH")


RECORDING = [
    {"record": "member:queue", "expr": "max by (instance) (queue)"},
    {"record": "mesh:load", "expr": "sum(member:queue)", "labels": {"part": "queue"}},
    {"record": "mesh:load", "expr": "sum(has_leader)", "labels": {"part": "leaders"}},
]
EXPRESSIONS = [
    "has_leader == 0",
    "up == 0",
    "sum(has_leader) < 2",
    "max_over_time(has_leader[1100ms]) == 0",
    'member:queue{instance!="m2"} > 70',
    'member:queue{instance=~"m[23]"} > 40 and on (instance) has_leader == 0',
    'mesh:load{part="queue"} > 170',
    "mesh:load < 2",
    'count_values("severity", max(queue)) and on() max(queue) > 30',
]
SCENARIOS = """\
version: 1
indicators: {watched: {rules: rules.yaml, alert: Watched}}
scenarios:
  - id: any
    title: The alert does not fire
    steady_state: {for: 1s, indicators: [watched]}
    steps: [{fault: kill, target: {count: 1}, hold: 4s}]
    objectives: [{always: watched, tolerate: 0s}]
"""


def firing_in_prometheus(folder, rules, record):
    """Return whether the alert fires in each round. The expectation is always "no alert", so each failure is a firing."""
    ticks = [one.tick for one in record.samples.rounds_of("scrape")]
    step_ms = (ticks[1] - ticks[0]) // 10**6
    inputs = []
    for series in record.samples.named(""):
        labels, values = dict(series.labels), dict(zip(series.times, series.values, strict=True))
        written = ("_" if tick not in values else "stale" if is_stale(values[tick]) else f"{values[tick]:g}" for tick in ticks)
        inputs.append({"series": f'{labels["__name__"]}{{instance="{labels["member"]}"}}', "values": " ".join(written)})
    checks = [{"eval_time": f"{number * step_ms}ms", "alertname": "Watched"} for number in range(len(ticks))]
    test = {"interval": f"{step_ms}ms", "input_series": inputs, "alert_rule_test": checks}
    (folder / "rules.yaml").write_bytes(rules)
    (folder / "test.yaml").write_text(
        json.dumps({"rule_files": ["rules.yaml"], "evaluation_interval": f"{step_ms}ms", "tests": [test]})
    )
    done = subprocess.run(["promtool", "test", "rules", "test.yaml"], cwd=folder, capture_output=True, text=True, check=False)
    times = re.findall(r"alertname: Watched, time: (?:(\d+)s)?(?:(\d+)ms)?", done.stdout + done.stderr)
    assert bool(times) == bool(done.returncode), done.stdout + done.stderr
    fired = {int(seconds or 0) * 1000 + int(ms or 0) for seconds, ms in times}
    return [number * step_ms in fired for number in range(len(ticks))]


@pytest.mark.parametrize("seed", range(examples(160)))
def test_an_alert_fires_when_it_does_in_prometheus(tmp_path, seed):
    """Every decided round agrees, nearly all are decided, and an objective never passes if the alert fired."""
    chance = random.Random(seed)

    def noise(*key):
        return random.Random(repr((seed, *key))).random()

    record = record_of(
        {
            "has_leader": lambda member, at: float(at < 2 * S or noise("leader", member, at // S) < 0.7),
            "queue": lambda member, at: round(100 * noise("queue", member, at // S)) if at >= 2 * S else 0,
        }
    )
    alert = {
        "alert": "Watched",
        "expr": EXPRESSIONS[seed % len(EXPRESSIONS)],
        "for": chance.choice(["0s", "700ms", "2s", "5s"]),
    }
    alert["labels"] = {"severity": "page"}
    alert |= chance.choice([{}, {}, {"keep_firing_for": "1s"}])
    rules = json.dumps({"groups": [{"name": "mesh", "rules": [*RECORDING, alert]}]}).encode()
    loaded = load_scenarios(SCENARIOS.encode(), path="scenarios.yaml", read_file={"rules.yaml": rules}.get)
    (scenario,) = loaded.value.scenarios
    tracker, facts = IndicatorTracker(scenario.indicators[0], {}), JournalFacts(record.entries)
    ours = [tracker.at(record.samples, one, facts).state for one in record.samples.rounds_of("scrape")]
    theirs = firing_in_prometheus(tmp_path, rules, record)
    assert [(number, state) for number, state in enumerate(ours) if state == ("good" if theirs[number] else "bad")] == []
    assert ours.count("unknown") <= len(ours) // 10
    assert not any(theirs) or judge_objective(record, scenario.objectives[0], scenario).verdict != "pass"
