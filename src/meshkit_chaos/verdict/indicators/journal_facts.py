"""The facts from a journal that indicator evaluation needs: fault windows, the baseline and source settings.

Entries can be added during a run or afterwards. The facts about a finished round are the same in both cases, because later
entries describe later times.
"""

import re
from collections import Counter
from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from meshkit_chaos.scenario.environment.target_labels import scrape_config_of
from meshkit_chaos.slo.promql import EvaluationSettings
from meshkit_chaos.slo.promql.target_labels import ScrapeConfig
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import FaultWindow, update_fault_windows

_NEVER: Final = 2**63
_ADDRESS: Final = re.compile(r"[a-z]+://(?:[^/@]*@)?([^/?#]+)", re.IGNORECASE)


class JournalFacts:
    """The facts that a run's journal provides for evaluating indicators, built up entry by entry.

    ``baseline`` is the period before the first fault, which shows what the members normally export. ``scrape_every`` is the
    scrape interval in ns, and ``page_age`` how old a scraped page may be.
    ``scrape_config`` holds the labels that a Prometheus would have given the members. ``had_a_past`` is
    true if the system under test was already running before the run.
    """

    def __init__(self, entries: Iterable[ev.Entry] = ()) -> None:
        self._windows: dict[str, FaultWindow] = {}
        self._described: dict[str, ev.SourceDescribed] = {}
        self.baseline: tuple[int, int] = (_NEVER, _NEVER)
        self.windows: tuple[FaultWindow, ...] = ()
        self.scrape_every = self.page_age = 0
        self.scrape_config = ScrapeConfig()
        self.had_a_past = False
        self._epoch = 0
        for entry in entries:
            self.add(entry)

    def add(self, entry: ev.Entry) -> None:
        """Update the facts with one journal entry."""
        begun, ended = self.baseline
        match entry.event:
            case ev.PhaseEntered(phase="baseline") if begun == _NEVER:
                self.baseline = (entry.t, ended)
            case ev.PhaseEntered(phase="baseline"):
                pass  # a restarted baseline keeps its first start time
            case ev.PhaseEntered() | ev.FaultIntended() if begun != _NEVER:
                self.baseline = (begun, min(ended, entry.t))
            case ev.SourceDescribed() as described:
                self._described[described.source] = described
            case ev.RunStarted(plan=plan, wall_ns=wall_ns):
                self._epoch, self.scrape_every = wall_ns - entry.t, plan.round_every.ns
                self.page_age = plan.page_age.ns
                self.scrape_config, self.had_a_past = scrape_config_of(plan.environment), True
            case ev.DeployIntended():
                self.had_a_past = False
            case ev.DeployDone(members=members):
                self.scrape_config = replace(self.scrape_config, addresses=_metrics_addresses(members))
            case _:
                pass
        if update_fault_windows(self._windows, entry):
            self.windows = tuple(self._windows.values())

    def settings(self, source: str, first_tick: int | None = None) -> EvaluationSettings:
        """Return the PromQL settings of a source's server. Direct scrapes are evaluated as in Prometheus 3.

        ``first_tick`` is when the first round was due. Only a server knows the time before that.
        """
        described = self._described.get(source)
        if described is None:
            return EvaluationSettings(epoch_ns=self._epoch, since_ns=first_tick)
        return EvaluationSettings(range_boundaries=described.range_boundaries, epoch_ns=self._epoch + described.offset)

    def server_interval(self, source: str) -> int | None:
        """Return an external server's scrape and rule interval in ns; None if the source is sampled directly."""
        described = self._described.get(source)
        return None if described is None else described.every


def _metrics_addresses(members: Iterable[ev.MemberUp]) -> dict[str, str]:
    """Return the host and port of each member's metrics page, omitting addresses that members share."""
    found = {member.name: match[1] for member in members if (match := _ADDRESS.match(member.metrics))}
    uses = Counter(found.values())
    return {name: address for name, address in found.items() if uses[address] == 1}
