"""Tests how a metric server's lag affects a run: it waits for samples before deciding, and records what it needs."""

from typing import Literal

import pytest
from msgspec import structs

from meshkit_chaos.base.errors import CannotRun, JournalDamaged
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.plan import Plan, UntilNode
from meshkit_chaos.run.engine import messages as do
from meshkit_chaos.run.engine.live_indicators import LiveIndicators
from meshkit_chaos.run.engine.state_machine import State, step
from meshkit_chaos.scenario.loading import load_environment
from meshkit_chaos.slo import Band, Duration, Indicator, Probe, TcpCheck
from meshkit_chaos.slo.json_codec import decode, encode
from meshkit_chaos.slo.promql import make_labels
from meshkit_chaos.slo.promql.storage import is_stale
from meshkit_chaos.verdict.indicators import JournalFacts
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.sample_codec import Block, decode_block, encode_block
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.journal.samples import Round, TimedSamples
from tests.support.environments.sampling.prometheus_lag_setup import DEMO, build_test_plan, load_prometheus_environment
from tests.support.environments.sampling.virtual_time import VirtualLoop, run_virtually

S = 10**9


def test_plan_allows_time_for_the_sample_lag() -> None:
    """The sample lag is two intervals plus the server's lag, and extends the time before the watchdog intervenes."""
    plan = build_test_plan(load_prometheus_environment())
    assert plan.sample_lag == Duration(7 * S)
    assert plan.round_every == Duration(2 * S)
    own = build_test_plan(
        structs.replace(
            load_prometheus_environment(),
            metrics=load_environment((DEMO / "etcd-lab.yaml").read_bytes(), path="l").value.metrics,
        )
    )  # type: ignore[union-attr]  # the demo loads
    assert own.sample_lag == Duration(0)
    assert plan.limit > own.limit
    assert any(isinstance(node, UntilNode) for node in plan.nodes)
    assert decode(encode(plan), Plan) == plan


def test_missing_token_is_rejected_before_the_run(monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """A run does not start if it could not query its metric source."""
    monkeypatch.delenv("METRICS_TEST_TOKEN", raising=False)
    with pytest.raises(CannotRun) as raised:
        Secrets.from_description(load_prometheus_environment()).require_all()
    assert str(raised.value) == golden


def test_simulated_environment_cannot_use_a_metric_server(golden) -> None:
    """No real server scrapes a simulated system, so planning rejects the combination."""
    with pytest.raises(CannotRun) as raised:
        build_test_plan(load_prometheus_environment(kind="simulated"))
    assert str(raised.value) == golden


def timers(commands: tuple[do.Command, ...]) -> dict[str, int]:
    return {command.name: command.at for command in commands if isinstance(command, do.SetTimer)}


def test_the_baseline_lasts_until_its_rounds_are_known() -> None:
    """The baseline lasts for at least two rounds, plus the time until their samples arrive."""
    state = State(plan=build_test_plan(load_prometheus_environment()), deploys=True, stage="checking")
    _, commands = step(state, do.PrerequisitesResult(held=True), 100 * S)
    assert timers(commands)["baseline"] == (100 + 4 + 7) * S


def test_run_waits_for_settle_samples_before_verifying() -> None:
    """After the settle phase the run waits for the lag, and only then verifies."""
    state = State(plan=build_test_plan(load_prometheus_environment()), deploys=True, stage="settling")
    waiting, commands = step(state, do.TimerFired("settled"), 200 * S)
    assert timers(commands) == {"arrived": 207 * S}
    assert not [command for command in commands if isinstance(command, do.Verify)]
    assert do.Write(ev.PhaseEntered(phase="verify")) in commands
    _, after = step(waiting, do.TimerFired("arrived"), 207 * S)
    assert after == (do.Verify(),)


def test_an_abort_does_not_wait_for_samples() -> None:
    """On an abort, restoring the system takes priority over the last samples."""
    state = State(plan=build_test_plan(load_prometheus_environment()), deploys=True, stage="baseline")
    _, commands = step(state, ev.SignalReceived(signal="SIGTERM"), 5 * S)
    assert not timers(commands)


def test_lag_extends_waits_for_scraped_indicators_only() -> None:
    """Only samples from the metric server arrive late, so the wait for a probe is not extended."""
    plan = build_test_plan(load_prometheus_environment())
    probe = Probe(name="writes", check=TcpCheck(address="x:1"), every=Duration(S), timeout=Duration(S))
    writes = Indicator(
        name="writes", query='max(probe_success{probe="writes"})', band=Band.parse("== 1"), source="writes", probe=probe
    )
    scenario = structs.replace(plan.scenario, indicators=(*plan.scenario.indicators, writes))
    loop = VirtualLoop()

    async def waited() -> dict[str, int]:
        sight = LiveIndicators(scenario, Recorder(), JournalFacts(), on_trip=lambda *_: None, lag=plan.sample_lag)
        took = {}
        for name in ("one-leader", "writes"):
            before = loop.monotonic_ns()
            assert not (await sight.wait_until_good(name, after=0, within=Duration(S)))[0]
            took[name] = round((loop.monotonic_ns() - before) / S)
        return took

    assert run_virtually(loop, waited()) == {"one-leader": 8, "writes": 1}


UP = make_labels("up", {"member": "a"})
LEADS = make_labels("leads", {"member": "a"})


def test_series_ends_at_the_scrape_that_lacked_it() -> None:
    """A series that disappears is marked stale at its member's last scrape, not at the end of the round."""
    recorder = Recorder()
    recorder.add_timed(
        Round(source="scrape", tick=30, start=5, end=35),
        {"a": TimedSamples.from_samples([(UP, 10, 1.0), (LEADS, 10, 1.0)], at=10)},
    )
    recorder.add_timed(
        Round(source="scrape", tick=60, start=35, end=65), {"a": TimedSamples.from_samples([(UP, 40, 0.0)], at=40)}
    )
    (leads,) = recorder.named("leads")
    assert list(leads.times) == [10, 40]
    assert is_stale(leads.values[-1])
    block = recorder.take_block()
    assert block is not None
    assert decode_block(encode_block(block)).rounds == block.rounds


def test_a_doubtful_round_is_stored_and_older_blocks_are_read() -> None:
    """``doubt`` is stored and has a default, so journals written without the field can still be read."""
    round_ = Round(source="scrape", tick=30, start=5, end=35, doubt="the metrics source warns")
    assert decode_block(encode_block(Block(rounds=(round_,), series=()))).rounds == (round_,)
    assert decode(b'{"source":"scrape","tick":1,"start":2,"end":3,"failed":{}}', Round).doubt == ""
    with pytest.raises(JournalDamaged):
        decode_block(encode_block(Block(rounds=(Round(source="scrape", tick=30, start=5, end=20),), series=())))


@pytest.mark.parametrize(
    ("state", "leads", "met"),
    [("bad", (1, 0, 1), True), ("good", (0, 1, 0), True), ("bad", (1, 1, 1), False)],
    ids=["a moment between two others", "good for a while", "never"],
)
def test_late_samples_count_if_they_were_taken_in_time(
    state: Literal["good", "bad"], leads: tuple[int, ...], met: bool
) -> None:
    """If several rounds arrive after a step's timeout, each round that was sampled within the timeout still counts."""
    loop = VirtualLoop()
    plan, recorder = build_test_plan(load_prometheus_environment()), Recorder()
    sight = LiveIndicators(
        plan.scenario, recorder, JournalFacts(), on_trip=lambda *_: None, lag=plan.sample_lag, patience=Duration(15 * S)
    )  # fmt: skip
    leading = make_labels("etcd_server_is_leader", {"member": "etcd-1"})

    def answer() -> None:
        for number, value in enumerate((*leads, 1, 1, 1)):
            at = (number + 1) * S
            round_ = Round(source="scrape", tick=at, start=at, end=at)
            recorder.add_timed(
                round_, {"etcd-1": TimedSamples.from_samples([(UP, at, 1.0), (leading, at, float(value))], at=at)}
            )
            sight.on_round(round_)

    async def wait() -> bool:
        loop.call_later(14, answer)  # the step waits for 4 s, and the usual lag is 7 s
        return (await sight.wait_for_state("one-leader", state, after=0, within=Duration(4 * S)))[0]

    assert run_virtually(loop, wait()) is met
