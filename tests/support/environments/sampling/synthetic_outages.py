"""Synthetic outages with known true times, as a Prometheus shared by many systems would have recorded them.

A seed determines a ``SyntheticOutage``: the samples of one system and of unrelated series with the same names, the configured
settings, and the ground truth. The random choices cover scrape intervals from 250 ms to a minute, a real interval that differs
from the configured one, one target per member or one for all, another exporter on the members' hosts, recording rules, counters
that appear with their first event, slow scrapes, and outages of any length.
"""

from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from random import Random
from typing import Literal

from meshkit_chaos.slo.promql import Labels, make_labels

MS = 10**6
SECOND = 10**9
MEMBERS = ("m1", "m2", "m3")
Layout = Literal["each", "one", "beside"]
Shape = Literal["leader", "rule", "kept", "errors", "all"]
Sample = tuple[Labels, int, float]
QUERIES: dict[Shape, tuple[str, str]] = {
    "leader": ("sum(mesh_is_leader)", "== 1"),
    "rule": ("sum(mesh:leaders:sum)", "== 1"),
    "kept": ("sum(instance:leads:last)", "== 1"),
    "errors": ("mesh_errors_total", "== 0"),
    "all": ("min(mesh_synced)", "== 1"),
}
_INTERVALS_BEFORE_START = 12
"""The number of intervals for which the server has been scraping when observation starts."""


@dataclass(frozen=True, kw_only=True)
class SyntheticOutage:
    """An outage in which the leader m1 is dead from ``hit`` to ``restored``. Times are ns since observation started.

    ``outage`` is the period without a leader. ``spacing`` is the real scrape interval, and ``every`` is the configured one.
    """

    seed: int
    job: str
    layout: Layout
    shape: Shape
    spacing: int
    every: int
    phases: dict[str, int]
    longest: int
    rule_every: int
    rule_phase: int
    act: tuple[int, int]
    hit: int
    outage: tuple[int, int]
    reverting: int
    restored: int
    ended: int
    limit: int

    @property
    def told(self) -> str:
        return (
            f"seed {self.seed}: {self.shape} of {self.layout}, scraped every {self.spacing / SECOND:g} s and said"
            f" {self.every / SECOND:g} s, taking up to {self.longest / SECOND:g} s, rules every {self.rule_every / SECOND:g} s,"
            f" out for {(self.outage[1] - self.outage[0]) / SECOND:g} s"
        )

    @property
    def truth(self) -> int:
        """The true time from the injection to the end of the outage, or to the last error for the ``errors`` shape."""
        return (self.errors[-1] if self.shape == "errors" else self.outage[1]) - self.hit

    @property
    def bad(self) -> int:
        """The time for which the indicator was bad during the hold. Errors have no duration, so they are reported as a span."""
        return max(0, min(self.outage[1], self.reverting) - max(self.outage[0], self.act[1]))

    @property
    def looked(self) -> bool:
        """Whether any sample covers the hold phase."""
        held = range(self.act[1], self.reverting)
        return self.shape not in {"rule", "kept"} or any(at in held for at in self._evaluations)

    @property
    def _evaluations(self) -> range:
        """The times at which recording rules are evaluated."""
        return range(self.rule_phase - self.rule_every, self.ended + 2 * self.rule_every, self.rule_every)

    @cached_property
    def errors(self) -> tuple[int, ...]:
        """The times of the errors that m2 counts while there is no leader."""
        start, end = self.outage
        return tuple(range(start, end, max(1, (end - start) // 7)))

    def value(self, metric: str, member: str, at: int) -> float | None:
        """Return the value that a member exports at ``at``, or None if it is down or does not export the metric."""
        out = self.outage[0] <= at < self.outage[1]
        if member == "m1" and self.hit <= at < self.restored:
            return None
        match metric:
            case "mesh_is_leader":
                return float(member == ("m1" if at < self.hit else "m2") and not out)
            case "mesh_synced":
                return float(not (out and member == "m2"))
            case _:
                return float(sum(moment <= at for moment in self.errors)) or None if member == "m2" else None

    def instance(self, member: str) -> str:
        return f"{self.job}-{member}:9100"

    @property
    def member_label(self) -> str:
        return "member" if self.layout == "one" else "instance"

    def label_value(self, member: str) -> str:
        return f"{self.job}-{member}" if self.layout == "one" else self.instance(member)

    def samples(self) -> Iterator[Sample]:
        """Yield all samples that the server holds for this system, oldest first within each series."""
        found = [sample for member in MEMBERS for sample in self._scraped(member)]
        yield from found
        yield from self._targets()
        yield from self._rules([sample for sample in found if ("__name__", "mesh_is_leader") in sample[0]])

    def scrapes(self, member: str) -> Iterator[tuple[int, int]]:
        """Yield the start time and duration of each scrape of a member. The result is deterministic."""
        target = MEMBERS[0] if self.layout == "one" else member
        rng = Random(f"{self.seed}/{target}")
        first = self.phases[target] - _INTERVALS_BEFORE_START * self.spacing
        for at in range(first // MS * MS, self.ended + 4 * max(self.every, self.spacing), self.spacing):
            yield at, rng.randint(0, self.longest) // MS * MS

    def _bears(self, member: str) -> dict[str, str]:
        if self.layout != "one":
            return {"job": self.job, "instance": self.instance(member)}
        return {"job": self.job, "instance": self.instance("all"), "member": self.label_value(member)}

    def _scraped(self, member: str) -> Iterator[Sample]:
        bears = self._bears(member)
        rng = Random(f"{self.seed}/{member}/looks")
        for at, took in self.scrapes(member):
            look = at + rng.randint(0, took)
            for metric in ("mesh_is_leader", "mesh_synced", "mesh_errors_total"):
                value = self.value(metric, member, look)
                if value is not None:
                    yield make_labels(metric, bears), at, value

    def _targets(self) -> Iterator[Sample]:
        """Yield the ``up`` and scrape duration samples, including those of another exporter that is down on the same hosts."""
        for member in MEMBERS[:1] if self.layout == "one" else MEMBERS:
            bears = {"job": self.job, "instance": self.instance("all" if self.layout == "one" else member)}
            rng = Random(f"{self.seed}/{member}/looks")
            for at, took in self.scrapes(member):
                dead = self.layout != "one" and self.value("mesh_synced", member, at + rng.randint(0, took)) is None
                yield make_labels("up", bears), at, float(not dead)
                yield make_labels("scrape_duration_seconds", bears), at, took / SECOND
                if self.layout == "beside":
                    yield make_labels("up", {**bears, "job": f"{self.job}-hosts"}), at + self.spacing // 3 // MS * MS, 0.0

    def _rules(self, leads: list[Sample]) -> Iterator[Sample]:
        """Yield the recording rule samples: each member's value in its last completed scrape, and their sum."""
        known: list[tuple[list[int], list[float | None]]] = []
        for member in MEMBERS:
            values_at = {at: value for labels, at, value in leads if self._is_of(labels, member)}
            scrapes = list(self.scrapes(member))
            known.append(([at + took for at, took in scrapes], [values_at.get(at) for at, _ in scrapes]))
        for at in self._evaluations:
            last = [values[bisect_right(over, at) - 1] if over[0] <= at else None for over, values in known]
            present = {member: value for member, value in zip(MEMBERS, last, strict=True) if value is not None}
            if present:
                yield make_labels("mesh:leaders:sum", {"job": self.job}), at // MS * MS, sum(present.values())
            for member, value in present.items():
                yield make_labels("instance:leads:last", self._bears(member)), at // MS * MS, value

    def _is_of(self, labels: Labels, member: str) -> bool:
        return (self.member_label, self.label_value(member)) in labels


def generate_outage(seed: int) -> SyntheticOutage:
    """Generate the outage for a seed."""
    rng = Random(f"scraped/{seed}")
    spacing = rng.choice([250 * MS, SECOND, SECOND, 5 * SECOND, 15 * SECOND, 60 * SECOND])
    every = rng.choice([spacing, spacing, spacing, 5 * spacing, max(250 * MS, spacing // 5)])
    longest = rng.choice([0, spacing // 50, spacing // 4])
    acting = rng.choice([0, spacing // 10, 2 * spacing])
    begun = 10 * max(every, spacing) + rng.randrange(spacing)
    hit = begun + rng.randint(0, acting)
    length = rng.choice([rng.randrange(1, 3 * spacing), rng.randrange(2 * spacing, 15 * spacing)])
    limit = rng.randint(3, 18) * spacing
    reverting = max(begun + acting, hit + length) + max(limit, 4 * every) + 2 * spacing
    return SyntheticOutage(
        seed=seed,
        job=f"mesh{seed}",
        layout=rng.choice(["each", "each", "one", "beside"]),
        shape=rng.choice(["leader", "leader", "rule", "kept", "errors", "all"]),
        spacing=spacing,
        every=every,
        phases=dict(zip(MEMBERS, (rng.randrange(spacing) for _ in MEMBERS), strict=True)),
        longest=longest,
        rule_every=rng.choice([spacing, 2 * spacing, 5 * spacing]),
        rule_phase=rng.randrange(spacing),
        act=(begun, begun + acting),
        hit=hit,
        outage=(hit, hit + length),
        reverting=reverting,
        restored=reverting + rng.randint(0, spacing),
        ended=reverting + spacing + limit + 4 * max(every, spacing),
        limit=limit,
    )
