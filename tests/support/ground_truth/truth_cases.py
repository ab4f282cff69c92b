"""Seeded test cases: a scenario, the outages that its faults cause, and failures of the measuring tool.

A case does not depend on the kind of environment. Its members are called ``MEMBERS``. Each serves ``/health`` and ``/metrics``,
with the gauge ``member_ok`` and the counter ``member_events_total``. All times are seconds.
"""

import json
import math
from dataclasses import dataclass, replace
from random import Random
from typing import Any, Literal

MEMBERS = ("node-1", "node-2", "node-3")
NEEDS = {"any": 1, "majority": 2, "all": 3}
URL = "http://${member.host}:${member.port.http}"

Source = Literal["scrape", "probe", "prometheus"]
Counter = Literal["", "errors", "noise", "progress", "throughput"]
"""What the counter counts.

``errors`` counts errors during outages, and ``noise`` adds 10 per member and interval. ``progress`` counts work outside of
outages, and ``throughput`` counts that work at 10 per member and interval.
"""
BANDS: dict[Counter, str] = {"errors": "== 0", "noise": "<= 40", "progress": ">= 1", "throughput": ">= 7"}
RULE = "job:member_ok:sum"
TroubleKind = Literal[
    "stall", "late-probes", "slow-lookup", "hung-relay", "missed-scrapes", "server-stall", "cancel", "slow-engine"
]
_TROUBLES: dict[Source, tuple[TroubleKind, ...]] = {
    "scrape": ("stall", "late-probes", "slow-lookup", "hung-relay", "missed-scrapes"),
    "probe": ("stall", "late-probes", "late-probes", "slow-lookup", "hung-relay"),
    "prometheus": ("stall", "hung-relay", "missed-scrapes"),
}
_DURING_THE_INJECTION = 0.0015
_DURATIONS = frozenset({"within", "settle", "onset_within", "tolerate", "hold", "wait", "pause", "timeout"})


@dataclass(frozen=True, kw_only=True)
class Outage:
    """``members`` fail for ``length``, starting ``delay`` after the injection with that ``number`` or after its undo."""

    anchor: Literal["injection", "undo"]
    number: int
    delay: float
    length: float
    members: tuple[str, ...]
    hangs: bool


@dataclass(frozen=True, kw_only=True)
class Trouble:
    """A failure of the measuring tool that affects ``members`` for ``length``, starting ``delay`` after the first injection."""

    kind: TroubleKind
    delay: float
    length: float
    members: tuple[str, ...]
    size: float


@dataclass(frozen=True, kw_only=True)
class Cache:
    """The members reuse a metrics page for ``lasts``, and the environment declares a ``page_age`` of ``declared``.

    With ``background``, a timer renews the page, and otherwise a request does. ``busy`` pages have a series that always moves,
    and ``stamped`` pages have timestamps.
    """

    declared: float = 0
    lasts: float = 0
    background: bool = False
    busy: bool = False
    stamped: bool = False


@dataclass(frozen=True, kw_only=True)
class Case:
    """A ground-truth test case.

    ``latency``, ``stop_time`` and ``boot_time`` are how long a member takes to respond, to stop, and to become ready. With
    ``alert``, the indicator is an alert expression. ``rule_every`` is the interval of its recording rule, or 0.
    Without ``keep_alive``, real members close the connection after each response.
    """

    seed: int
    source: Source
    need: str
    counter: Counter
    interval: float
    timeout: float
    latency: float
    stop_time: float
    boot_time: float
    steps: tuple[dict[str, Any], ...]
    objectives: tuple[dict[str, Any], ...]
    outages: tuple[Outage, ...]
    troubles: tuple[Trouble, ...]
    alert: bool = False
    rule_every: float = 0
    keep_alive: bool = True
    cache: Cache = Cache()

    @property
    def period(self) -> float:
        """The sampling interval plus the time that one sample takes, which is the timeout where a member can hang."""
        hangs = any(outage.hangs for outage in self.outages) or '"fault": "pause"' in json.dumps(self.steps)
        scrapes = 2 if self.counter in {"progress", "throughput"} else 1  # it takes two to see that a counter stands still
        return scrapes * (self.interval + self.cache.declared) + self.rule_every + (self.timeout if hangs else self.latency)

    @property
    def trouble_time(self) -> float:
        """The most time that the troubles can cost. A stall may also start an election of twice its length, up to 3 s."""
        if self.rule_every and any(one.kind == "server-stall" for one in self.troubles):
            return math.inf  # the rule's range is unknown, so the gap may stay in it
        lengths = [one.length + one.size for one in self.troubles]
        stalls = [one.length + one.size for one in self.troubles if one.kind in {"stall", "late-probes"}]
        return sum(lengths) + sum(min(2 * length + 0.3, 3) + 0.1 for length in stalls)

    def scenario_file(self, environment: str) -> str:
        scenario = {
            "id": "case",
            "title": f"Seed {self.seed}",
            "steady_state": {"for": 4 * max(self.interval, self.latency, self.rule_every), "within": 60, "indicators": ["ok"]},
            "blast_radius": {"members": 3},
            "timeout": 3600,
            "steps": self.steps,
            "objectives": self.objectives,
        }
        document = {"version": 1, "environment": environment, "indicators": {"ok": self._indicator()}, "scenarios": [scenario]}
        return json.dumps(_with_units(document), indent=1)

    def _indicator(self) -> dict[str, Any]:
        if self.source == "probe":
            probe = {"http": {"url": f"{URL}/health"}, "every": self.interval, "timeout": self.timeout, "need": self.need}
            return {"probe": probe | {"fixed_rate": self.seed % 2 == 1}}
        if self.counter:
            return {"promql": "member_events_total", "kind": "event", "good": BANDS[self.counter]}
        query, need = RULE if self.rule_every else "sum(member_ok)", NEEDS[self.need]
        return {"alert": f"{query} < {need}"} if self.alert else {"promql": query, "good": f">= {need}"}

    def uncancelled(self) -> Case:
        return replace(self, troubles=tuple(one for one in self.troubles if one.kind != "cancel"))

    def improved(self) -> Case:
        """The same case with a system that is never worse: some outages are shorter, start later or do not happen."""
        rng, outages = Random(f"improved/{self.seed}"), []
        for outage in self.outages:
            length = min(outage.length, 40 * self.period)
            cut = rng.uniform(0, max(0.0, length - 2 * self.period))
            later, shorter = (
                replace(outage, delay=outage.delay + cut, length=length - cut),
                replace(outage, length=length - cut),
            )
            outages += rng.choice([[], [], [outage], [later], [shorter]])
        return replace(self, outages=tuple(outages))


def _with_units(value: Any, key: str = "") -> Any:
    if isinstance(value, dict):
        return {name: _with_units(item, name) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [_with_units(item) for item in value]
    if key in _DURATIONS or key in {"for", "every"}:
        return f"{round(value * 1000)}ms"
    return f"{round(value * 100)}%" if key == "allowed" else value


def case_of(
    seed: int, *, real: bool = False, close_calls: bool = True, real_interval: float = 0.2, plain: bool = False
) -> Case:
    """Generate the case for a seed.

    With ``real``, it is short, and the only tool failure is a stall, which SIGSTOP can cause. ``real_interval`` sets its pace.
    A ``plain`` case has no cache, and is cancelled only as one of its troubles.
    """
    rng = Random(f"case/{seed}")
    source: Source = rng.choice(["scrape", "probe"] if real else ["scrape", "probe", "probe", "prometheus"])
    interval = real_interval if real else rng.choice([0.1, 0.2, 0.2, 0.25, 0.5, 1.0])
    timeout = interval * (rng.choice([0.25, 0.5, 0.5, 1, 2]) if source == "probe" and not real else 1)
    latency = 0.02 if real else min(interval, timeout) * rng.choice([0.02, 0.02, 0.1, 0.4])
    if source == "probe" and not real and Random(f"slow/{seed}").random() < 0.1:  # several probes are always under way
        timeout, latency = 4 * interval, 2.7 * interval
    hangs = rng.random() < 0.5
    rule_every = interval * Random(f"rule/{seed}").choice([0, 0, 0, 1, 1, 2, 3]) * (source == "prometheus")
    cache = _cache(Random(f"cache/{seed}")) if source == "scrape" and not (real or plain) else Cache()
    unit = interval + rule_every + cache.declared + (timeout if hangs else latency)

    def span(least: float, most: float) -> float:
        return round(rng.uniform(least, most) * unit, 3)

    steps, injections = _steps(rng, span, may_pause=hangs)
    counts: Counter = "errors" if real else Random(f"counts/{seed}").choice(["errors", *BANDS])
    counter = counts if source != "probe" and rng.random() < 0.25 and not rule_every else ""
    outages = [
        outage
        for number in range(injections)
        for anchor in ("injection", "undo")
        for outage in _outages(rng, span, anchor, number, everyone=bool(counter), hangs=hangs and source == "probe")
    ]
    troubled = rng.random() < 0.5
    kinds = ("stall", "late-probes") if real else _TROUBLES[source]
    troubles = []
    for _ in range(rng.choice([1, 1, 2, 3]) * troubled):
        kind = rng.choice(kinds)
        throughout = kind != "stall" and rng.random() < 0.4
        length = rng.choice([span(0.2, 3), span(2, 8), span(8, 12 if real else 40)])
        troubles.append(
            Trouble(
                kind=kind,
                delay=span(0, 1) if throughout else span(0, 8 + 10 * injections),
                length=span(40, 120) if throughout else length,
                members=rng.choice([MEMBERS, (rng.choice(MEMBERS),)]),
                size=rng.uniform(0.3, 1.6) * timeout,
            )
        )
    troubles = _with_rare_troubles(troubles, seed, source, real=real)
    if not (troubles or real or plain) and Random(f"cancel/{seed}").random() < 0.15:
        troubles = [Trouble(kind="cancel", delay=span(2, 12 + 10 * injections), length=0, members=MEMBERS, size=0)]
    case = Case(
        seed=seed,
        source=source,
        need=rng.choice(["any", "majority", "all"]),
        counter=counter,
        interval=interval,
        timeout=timeout,
        latency=latency,
        stop_time=0 if real else rng.choice([0, 0, span(0, 6)]),
        boot_time=rng.choice([span(2, 4), span(2, 4), span(4, 14)]),
        steps=tuple(steps),
        objectives=tuple(_objectives(rng, span, steps)),
        outages=tuple(outages),
        troubles=tuple(troubles),
        alert=source != "probe" and not counter and Random(f"alert/{seed}").random() < 0.3,
        rule_every=rule_every,
        cache=cache,
    )
    return _close_call(case, Random(f"near/{seed}")) if close_calls else case


def _with_rare_troubles(troubles: list[Trouble], seed: int, source: Source, *, real: bool) -> list[Trouble]:
    troubles = list(troubles)
    if troubles and troubles[0].kind == "stall" and not real and Random(f"at once/{seed}").random() < 0.3:
        troubles[0] = replace(troubles[0], delay=_DURING_THE_INJECTION)
    other = Random(f"other trouble/{seed}")
    if troubles and source == "prometheus" and other.random() < 0.4:
        troubles[-1] = replace(troubles[-1], kind="server-stall", members=MEMBERS)
    elif troubles and not real and other.random() < 0.1:
        troubles[-1] = replace(troubles[-1], kind="cancel")
    return troubles


def _cache(rng: Random) -> Cache:
    declared = rng.choice([0, 0, 0.5, 0.5, 0.5, 2])
    return Cache(
        declared=declared,
        lasts=declared * rng.choice([0, 0.6, 1, rng.random()]),
        background=rng.random() < 0.5,
        busy=rng.random() < 0.5,
        stamped=bool(declared) and rng.random() < 0.25,
    )


def _close_call(case: Case, rng: Random) -> Case:
    """In a third of the cases, move the limits close to the length of an outage, or its end close to an undo."""
    finite = [outage for outage in case.outages if outage.length < math.inf]
    if rng.random() > 1 / 3 or not finite:
        return case
    outage, step = rng.choice(finite), case.steps[0]

    def near(seconds: float) -> float:
        return round(max(2 * case.period, seconds + rng.choice([-1, 1]) * rng.random() ** 2 * case.period), 3)

    if "hold" in step and rng.random() < 0.5:
        return replace(case, steps=(step | {"hold": near(outage.delay + outage.length)}, *case.steps[1:]))
    objectives = (
        one | ({"tolerate": near(outage.length)} if "stay" in one else {"within": near(outage.delay + outage.length)})
        for one in case.objectives
    )
    return replace(case, objectives=tuple(objectives))


def _steps(rng: Random, span: Any, *, may_pause: bool) -> tuple[list[dict[str, Any]], int]:
    """The steps of a scenario, and how many injections they make."""
    first, second = rng.sample(MEMBERS, 2)

    def fault(name: str, member: str, *, held: bool = True) -> dict[str, Any]:
        kind = rng.choice(["kill", "kill", "stop", "restart", *["pause"] * 8 * may_pause])
        hold = {"hold": rng.choice([span(2, 6), span(4, 20)])} if held and kind != "restart" else {}
        return {"fault": kind, "id": name, "target": {"names": [member]}, **hold}

    match rng.choice(["single", "single", "two", "repeated", "rolling", "overlapping", "close"]):
        case "single":
            return [fault("a", first, held=rng.random() < 0.8), *rng.choice([[], [{"wait": span(2, 20)}]])], 1
        case "two":
            return [fault("a", first), {"wait": span(2, 16)}, fault("b", rng.choice([first, second]))], 2
        case "repeated":
            times = rng.choice([2, 3])
            return [{"repeat": times, "steps": [fault("a", first), {"wait": span(2, 12)}]}], times
        case "rolling":
            between = rng.choice([{}, {"between": {"until": "ok", "timeout": span(30, 31), "or_go_on": True}}])
            rolling = {"fault": "rolling-restart", "id": "a", "target": {"share": "100%"}, "with": {"pause": span(2, 10)}}
            return [rolling | between], 3
        case "overlapping":
            return [fault("a", first, held=False), {"wait": span(2, 12)}, fault("b", second)], 2
        case _:
            return [{"parallel": [[fault("a", first)], [{"wait": span(0.1, 3)}, fault("b", second)]]}], 2


def _outages(rng: Random, span: Any, anchor: Any, number: int, *, everyone: bool, hangs: bool) -> list[Outage]:
    shapes = ["none", "none", "short", "short", "short", "long", "repeated", "late"]
    shapes = [*shapes * 3, "endless"] if anchor == "injection" else [*shapes, *["none"] * 14, "endless"]
    short = span(2, 5)
    spans = {
        "none": [],
        "short": [(0, short)],
        "long": [(0, span(5, 24))],
        "repeated": [(0, short), (short + span(2, 10), span(2, 8))],
        "late": [(span(2, 14), span(2, 12))],
        "endless": [(rng.choice([0, span(2, 10)]), math.inf)],
    }[rng.choice(shapes)]
    members = MEMBERS if everyone or rng.random() < 0.7 else (rng.choice(MEMBERS),)
    hangs = hangs and rng.random() < 0.5
    return [
        Outage(anchor=anchor, number=number, delay=delay, length=length, members=members, hangs=hangs)
        for delay, length in spans
    ]


def _objectives(rng: Random, span: Any, steps: list[dict[str, Any]]) -> list[dict[str, Any]]:
    names = [name for name in ("a", "b") if f'"id": "{name}"' in json.dumps(steps)]
    objectives = []
    for number in range(rng.choice([1, 1, 2])):
        form = rng.choice(["converge", "recover", "stay"])
        objective: dict[str, Any] = {form: "ok", "id": f"objective-{number}"}
        if form == "stay":
            objective["during"] = rng.choice(["hold", "hold", "hold", "hold", "inject", "revert", "settle", "baseline"])
            objective["allowed"] = rng.choice([0, 0, 0.1, 0.3, 0.6])
            objective |= rng.choice([{}, {"tolerate": 0}, {"tolerate": span(1, 3)}, {"tolerate": span(3, 10)}])
        else:
            objective["within"] = span(3, 14)
            objective["settle"] = rng.choice([0, span(0.3, 2), span(2, 6)])
            objective["flaps"] = rng.choice(["counted", "counted", "allowed"])
            objective["disturbance"] = rng.choice(["required", "optional"])
            objective |= rng.choice([{}, {}, {}, {"onset_within": span(3, 18)}])
            objective |= rng.choice([{}, {"after": rng.choice(names)}])
        objectives.append(objective)
    return objectives
