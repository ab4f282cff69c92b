"""The sampler of a run, which runs all scrapes and probes and records their samples.

The indicators determine which metrics are kept and which probes run. Subscribers are notified of every round once it is
recorded.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Final

import httpx2

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.sampling.label_masking import LabelMasker
from meshkit_chaos.environments.sampling.machine_load import MachineSampler, MachineSource
from meshkit_chaos.environments.sampling.overlapping_pods import HasOverlappingPods
from meshkit_chaos.environments.sampling.prober import Prober, RunCheck
from meshkit_chaos.environments.sampling.scrape.fetcher import create_scrape_client
from meshkit_chaos.environments.sampling.scrape.parser import MetricFilter
from meshkit_chaos.environments.sampling.scrape.scraper import SCRAPE, Scraper
from meshkit_chaos.environments.sampling.servers.annotations import Annotator
from meshkit_chaos.environments.sampling.servers.connection import ServerConnection
from meshkit_chaos.environments.sampling.servers.poller import ExternalSource
from meshkit_chaos.scenario.environment.settings import TlsFiles
from meshkit_chaos.slo import CheckResult, CommandCheck, Duration, Indicator, Probe
from meshkit_chaos.slo.probe import BuiltInCheck, WorkloadCheck
from meshkit_chaos.slo.promql import Query, parse, referenced_names
from meshkit_chaos.verdict.indicators.incomplete_probes import PROBE_DURATION
from meshkit_chaos.verdict.indicators.sources import find_query_sources
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.sample_store import MemberSamples, Recorder
from meshkit_chaos.verdict.journal.samples import Round, TimedSamples

_NAME_CHECK_ROUNDS: Final = frozenset(4**power for power in range(1, 12))
"""The rounds after which to search for misspelled metric names. Some metrics appear only with their first event."""
_PLAIN_NAME: Final = re.compile(r"[a-zA-Z_:][a-zA-Z0-9_:]*")
"""A metric or label name that is valid in every version of Prometheus."""


def _select_check_runner(probe: Probe, check: RunCheck, check_from: Callable[[str], RunCheck] | None) -> RunCheck:
    """Return the function that runs a probe's checks: ``check``, unless the probe must be sent from a named client.

    ``check_from`` returns that function for a client. Raises ValueError if the probe names a client and ``check_from`` is None.
    """
    if not probe.asked_from:
        return check
    if check_from is None:
        raise ValueError(f"the probe {probe.name!r} is asked from {probe.asked_from!r}; expected a function that can")
    return check_from(probe.asked_from)


class Sampler:
    """The coordinator of all scrapes, probes and machine samples of one run.

    ``every`` and ``timeout`` apply to scrapes, and the timeout is capped at the interval. Probes have their own. A given
    ``client`` is left open, and ``tls`` applies only if the sampler creates the client. With ``external``, samples come from a
    metrics server instead of direct scrapes. ``machine`` supplies the load of the members' host. ``check_from`` runs the checks
    of probes that name a client. ``check_for`` replaces both ``check`` and ``check_from``, for an environment that handles each
    probe by name. ``measure_workload`` takes the samples of indicators on workloads.
    """

    def __init__(
        self,
        *,
        indicators: Sequence[Indicator],
        members: Iterable[str],
        targets: Mapping[str, str],
        every: Duration,
        timeout: Duration,
        check: RunCheck,
        clock: Clock,
        client: httpx2.AsyncClient | None = None,
        tls: tuple[TlsFiles | None, Path] = (None, Path()),
        external: ServerConnection | None = None,
        annotator: Annotator | None = None,
        machine: MachineSource | None = None,
        check_from: Callable[[str], RunCheck] | None = None,
        check_for: Callable[[Probe], RunCheck] | None = None,
        measure_workload: Callable[[Probe], Awaitable[CheckResult]] | None = None,
        overlaps: HasOverlappingPods | None = None,
        redactor: Redactor | None = None,
    ) -> None:
        self._clock, self._client, self._targets, self._tls = clock, client, targets, tls
        self._every, self._timeout = every, min(timeout, every)
        self._queries = {text: parse(text) for text in dict.fromkeys(indicator.query for indicator in indicators)}
        self._masker = LabelMasker(redactor or Redactor(), self._queries.values())
        self.recorder, self._overlaps = Recorder(self._masker.labels), overlaps
        probes = unique_probes(indicators)

        def runner_for(probe: Probe) -> RunCheck:
            if isinstance(probe.check, WorkloadCheck) and measure_workload is not None:
                return lambda *_: measure_workload(probe)
            return check_for(probe) if check_for else _select_check_runner(probe, check, check_from)

        self._probers = [
            Prober(
                probe=probe,
                members=members,
                check=runner_for(probe),
                clock=clock,
                on_round=self._on_round,
                timed=any(PROBE_DURATION in query.metric_names for query in self._queries.values()),
                overlaps=overlaps if probe.addresses_members else None,
            )
            for probe in probes
        ]
        by_name = {probe.name: probe for probe in probes}
        ranges = [query for text, query in self._queries.items() if "[" in text]
        # Extra samples would bias averages over a range, and commands are expensive.
        self._fixed_rate = {source for query in ranges for source in find_query_sources(query, by_name)}
        self._fixed_rate |= {
            probe.name for probe in probes if isinstance(probe.check, CommandCheck | BuiltInCheck | WorkloadCheck)
        }
        self._fixed_rate |= {probe.name for probe in probes if probe.fixed_rate is not False}
        self._external, self._annotator = external, annotator
        self._machine_sampler = MachineSampler(machine, clock=clock, on_round=self._on_round) if machine is not None else None
        if annotator is not None:
            annotator.set_problem_handler(lambda text: self._publish_event(ev.ProblemNoted(where="annotations", message=text)))
        self._source: ExternalSource | None = None
        self._scraped = [self._queries[indicator.query] for indicator in indicators if indicator.source == SCRAPE]
        self._events: list[ev.AnyEvent] = []
        self._event_listeners: list[Callable[[ev.AnyEvent], object]] = []
        self._round_listeners: list[Callable[[Round], None]] = []
        self._scraper: Scraper | None = None
        self._wanted, self._scrapes, self._reported_missing = MetricFilter(None), 0, set[str]()
        self._stopped = False
        self._workload_sources = {probe.name for probe in probes if isinstance(probe.check, WorkloadCheck)}
        self._tasks: dict[object, asyncio.Task[None]] = {}

    def subscribe_to_rounds(self, listener: Callable[[Round], None]) -> None:
        """Call ``listener`` with every future scrape or probe round once it is recorded, in order for each source."""
        self._round_listeners.append(listener)

    def add_event_listener(self, listener: Callable[[ev.AnyEvent], object]) -> None:
        """Call ``listener`` with every past and future journal event that sampling produces, such as a server's warnings."""
        self._event_listeners.append(listener)
        for event in self._events:
            listener(event)

    async def run(self) -> None:
        """Sample until stopped or cancelled. Raises CannotRun if a source cannot be opened, or else only internal errors."""
        async with AsyncExitStack() as stack:
            if not self._stopped:
                await self._open_metrics_source(stack)
            group = await stack.enter_async_context(asyncio.TaskGroup())
            for source in self._background_workers():
                self._tasks[source] = group.create_task(source.run())

    async def _open_metrics_source(self, stack: AsyncExitStack) -> None:
        """Connect to the external metrics server, or else create the scraper."""
        if self._external is not None:
            opened = self._external.open(self._scraped, on_round=self._on_timed_round, on_event=self._publish_event)
            self._source = await stack.enter_async_context(opened)
        elif self._targets:
            client = self._client
            if client is None:
                client = await stack.enter_async_context(create_scrape_client(len(self._targets), *self._tls))
            self._scraper = self._make_scraper(client)

    def _background_workers(self) -> list[Scraper | ExternalSource | Prober | Annotator | MachineSampler]:
        """Return the scraper, probers and other components that run until they are stopped."""
        sources = (self._source, self._scraper, *self._probers, self._annotator, self._machine_sampler)
        return [source for source in sources if source is not None]

    def stop(self) -> None:
        """Start no new scrapes or probes. ``run`` returns once those in progress finish, which takes one timeout at most."""
        self._stopped = True
        for source in self._background_workers():
            source.stop()

    async def stop_workload_probes(self) -> None:
        """Stop measuring workloads, and wait for the rounds in progress, which need the workloads' clients."""
        probers = [prober for prober in self._probers if prober.source in self._workload_sources]
        for prober in probers:
            prober.stop()
        if tasks := [self._tasks[prober] for prober in probers if prober in self._tasks]:
            await asyncio.wait(tasks)

    @property
    def skipped(self) -> dict[str, int]:
        """The number of scheduled scrapes or probe rounds that were skipped because the runner was late, by source."""
        probed = {prober.source: prober.skipped for prober in self._probers}
        return probed if self._scraper is None else {SCRAPE: self._scraper.skipped, **probed}

    def current_problem(self, source: str) -> str:
        """Return why the external metrics server currently delivers no samples for ``source``, or an empty string."""
        return self._source.trouble if self._source is not None and source == SCRAPE else ""

    def set_accelerated(self, source: str, *, enabled: bool) -> None:
        """Switch the probe ``source`` between a faster rate and its normal one, unless its rate must stay fixed."""
        for prober in self._probers:
            if prober.source == source and source not in self._fixed_rate:
                prober.set_accelerated(enabled=enabled)

    def _make_scraper(self, client: httpx2.AsyncClient) -> Scraper:
        self._wanted = build_metric_filter(self._queries.values())
        return Scraper(
            targets=self._targets,
            every=self._every,
            timeout=self._timeout,
            wanted=self._wanted,
            client=client,
            clock=self._clock,
            on_round=self._on_round,
            overlaps=self._overlaps,
        )

    def _on_round(self, round_: Round, samples: MemberSamples) -> None:
        round_ = self._masker.round(round_)
        self.recorder.add(round_, samples)
        if round_.source == SCRAPE:
            self._scrapes += 1
            if self._scrapes in _NAME_CHECK_ROUNDS:
                self._report_misspelled_metrics()
        for listener in self._round_listeners:
            listener(round_)

    def _report_misspelled_metrics(self) -> None:
        """Report queried metrics that the members export under a similar name, because such queries match nothing."""
        for name, near in self._wanted.find_alternative_names().items():
            if name not in self._reported_missing:
                self._reported_missing.add(name)
                self._publish_event(ev.MetricMissing(source=SCRAPE, metric=name, near=near))

    def _on_timed_round(self, round_: Round, samples: Mapping[str, TimedSamples]) -> None:
        """Record a scrape round from an external server, whose samples have their own timestamps, and notify subscribers."""
        round_ = self._masker.round(round_)
        self.recorder.add_timed(round_, samples)
        for listener in self._round_listeners:
            listener(round_)

    def _publish_event(self, event: ev.AnyEvent) -> None:
        self._events.append(event)
        for listener in self._event_listeners:
            listener(event)


def build_metric_filter(queries: Iterable[Query]) -> MetricFilter:
    """Return a filter for the metrics that the queries read. It keeps everything if a selector names no metric."""
    all_queries = tuple(queries)
    selectors = [selector for query in all_queries for selector in query.selectors]
    any_names = any(not _PLAIN_NAME.fullmatch(name) for query in all_queries for name in referenced_names(query))
    if any(not selector.metric for selector in selectors):
        return MetricFilter(None, any_names=any_names)
    return MetricFilter(frozenset(selector.metric for selector in selectors), any_names=any_names)


def unique_probes(indicators: Iterable[Indicator]) -> tuple[Probe, ...]:
    """Return the distinct probes of the indicators.

    Raises ValueError if two different probes share a name, or if a probe is named ``scrape``.
    """
    probes: dict[str, Probe] = {}
    for probe in (indicator.probe for indicator in indicators if indicator.probe is not None):
        if probe.name == SCRAPE or probes.setdefault(probe.name, probe) != probe:
            raise ValueError(f"the probe name {probe.name!r} is already used; each probe needs its own name")
    return tuple(probes.values())
