"""A decision of the gate, and the overrides → the messages about them. Pure.

A closed gate is reported when it closes, when other things close it, and in digests after that; an open one only where it was
reported as closed. An override is reported once when it is used and once before it ends.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import product

from meshkit_chaos.deliver.action import Action, Delivery, Occasion
from meshkit_chaos.deliver.cause import Cause, digest
from meshkit_chaos.deliver.cause_history import former_ids
from meshkit_chaos.deliver.channels.channel import Channel
from meshkit_chaos.deliver.message import Message
from meshkit_chaos.deliver.message_parts import owners
from meshkit_chaos.deliver.messages_gate import blocked, opened_gate, override_expiring, override_used
from meshkit_chaos.deliver.routing import Topic, reason
from meshkit_chaos.deliver.settings import Routing
from meshkit_chaos.deliver.threads import Thread, opened, threads
from meshkit_chaos.gate.decision import Decision
from meshkit_chaos.gate.overrides import Override, Overrides
from meshkit_chaos.history.model import Ask, HistoryReader, PastScenario

LINE = ("version", "branch")
"""Keys of the subject that separate lines of releases. Each line has one thread about the gate for its newest build."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _GateView:
    """One channel while messages about the gate are decided. ``scenarios``: what history knows of each, by its id."""

    routing: Routing
    channel: Channel
    scenarios: Mapping[str, PastScenario]
    now: int

    def known(self, names: Iterable[str]) -> list[PastScenario]:
        return [self.scenarios[name] for name in dict.fromkeys(names) if name in self.scenarios]

    def reason(self, occasion: Occasion, about: Sequence[PastScenario], subject: Mapping[str, str]) -> str:
        """Why this goes here; empty where it does not."""
        known = next((one.environment_class for one in about if one.environment_class), "")
        named = Topic(occasion=occasion, scenarios=tuple(about), environment_class=known, subject=dict(subject))
        return reason(self.routing, self.channel, named)


def decide_gate(
    decision: Decision, *, history: HistoryReader, deliveries: Sequence[Delivery], routing: Routing, now: int
) -> tuple[Action, ...]:
    """All actions that one decision gives rise to. Arguments as those of ``deciding.decide``."""
    found: list[Action] = []
    blocking = tuple(dict.fromkeys(item.scenario for item in decision.items if item.blocks and item.scenario))
    former = former_ids(history.results(Ask(scenarios=blocking, newest=1, invalidated=True)), history) if blocking else {}
    for view in _everywhere(history, routing, now=now):
        known = threads(deliveries, view.channel.id, former=former)
        for thread in _threads_of(decision, known):
            found += _gate(view, thread, decision)
        found += _used(view, decision)
    return _new(found, deliveries)


def _everywhere(history: HistoryReader, routing: Routing, *, now: int) -> Iterator[_GateView]:
    scenarios = {one.scenario: one for one in history.known()}
    for channel in routing.channels:
        yield _GateView(routing=routing, channel=channel, scenarios=scenarios, now=now)


def _new(found: Iterable[Action], deliveries: Iterable[Delivery]) -> tuple[Action, ...]:
    known = {one.action.key for one in deliveries}
    return tuple(one for one in found if one.key not in known)


def _threads_of(decision: Decision, known: dict[str, Thread]) -> list[Thread]:
    """The thread of the policy and the line of releases. An open gate also ends the other spellings of that line."""
    version, branch = (({"branch": decision.branch} | decision.subject).get(key, "") for key in LINE)
    branches = dict.fromkeys((branch, *(("", decision.default_branch) if decision.default_branch else ())))
    lines = product(dict.fromkeys((version, "" if decision.open else version)), branches)
    policy = decision.policy.partition(" at ")[0]
    own, *others = (opened(f"gate:{digest(policy, list(zip(LINE, line, strict=True)))}", known) for line in lines)
    of_build = opened(f"{own.key}:{digest(decision.subject, decision.digests)}", known)
    if decision.unmerged and not branch:
        return [of_build]
    closed = [one for one in (own, *others) if _is_closed(one) and not _is_of_older_build(decision, one)]
    usual = of_build if _is_of_older_build(decision, own) else own
    return list({one.key: one for one in (*closed, usual)}.values()) if decision.open else [next(iter(closed), usual)]


def _is_closed(thread: Thread) -> bool:
    return thread.last is not None and thread.last.occasion == "gate-blocked"


def _routed(decision: Decision) -> dict[str, str]:
    """The subject that routes see. It has the build's branch, even if the command line did not name one."""
    branch = decision.branch or decision.default_branch
    return decision.subject | ({"branch": branch} if branch else {})


def _age(decision: Decision) -> tuple[int, int]:
    return decision.committed, max((item.at or 0 for item in decision.items), default=0)


def _is_of_older_build(decision: Decision, thread: Thread) -> bool:
    """Releasing yesterday's build says nothing about today's, so a decision on an older build has a thread of its own."""
    if thread.last is None:
        return False
    (committed, tested), (last_committed, last_tested) = _age(decision), thread.last.build
    if committed and last_committed and committed != last_committed:
        return committed < last_committed
    return 0 < tested < last_tested


def _gate(view: _GateView, thread: Thread, decision: Decision) -> Iterator[Action]:
    if decision.at < max((one.action.as_of for one in thread.deliveries), default=0):
        return  # a later decision was told: what an older one says is over
    closed = _is_closed(thread)
    blocking = view.known(item.scenario for item in decision.items if item.blocks)
    occasion: Occasion = "gate-opened" if decision.open else "gate-blocked"
    why = view.reason(occasion, blocking or view.known(item.scenario for item in decision.items), _routed(decision))
    if not why or (decision.open and not closed):
        return
    causes = () if decision.open else _causes(decision)
    if closed and not decision.open and not _news(view, thread, causes):
        return
    message = (
        opened_gate(view.routing, decision) if decision.open else blocked(view.routing, decision, mention=owners(blocking))
    )
    yield Action(
        key=f"{view.channel.id}/{thread.key}/{thread.turn}.{digest(decision.open, causes)}/{occasion}",
        channel=view.channel.id,
        thread=thread.key,
        occasion=occasion,
        message=message,
        reason=f"{_what(decision, closed=closed)}; {why}",
        at=view.now,
        loud=not decision.open,
        replaces=tuple(one.action.key for one in thread.deliveries if one.state == "pending" and not one.attempts),
        causes=causes,
        turn=thread.turn,
        as_of=decision.at,
        build=_age(decision),
    )


def _what(decision: Decision, *, closed: bool) -> str:
    if decision.open:
        return "the gate is open again"
    return "the gate is still closed, with new reasons or as a reminder" if closed else "the gate is closed"


def _causes(decision: Decision) -> tuple[Cause, ...]:
    """What blocks, without any number or sentence: by this, the same blocking is known again."""
    return tuple(
        sorted(
            {
                Cause(
                    kind="gate",
                    environment_class=item.environment_class,
                    scenario=item.scenario,
                    objective=item.code,
                    shared=f"requirement {item.requirement}",
                )
                for item in decision.items
                if item.blocks
            },
            key=lambda one: (one.shared, one.scenario, one.objective),
        )
    )


def _news(view: _GateView, thread: Thread, causes: tuple[Cause, ...]) -> bool:
    """Whether something blocks that was not reported yet, or the last message is old. Fewer reasons are no news.

    What the channel refused, nobody received, unless a person gave it up.
    """
    if thread.valid and thread.valid[-1].state == "dead" and thread.valid[-1].receipt is None:
        return True
    known: set[Cause] = set()
    for one in thread.valid:
        known = known | set(one.action.causes) if one.action.occasion == "gate-blocked" else set()
    last = thread.last
    return last is None or not known.issuperset(causes) or view.now >= last.at + view.routing.rules.digest_every.ns


def _used(view: _GateView, decision: Decision) -> Iterator[Action]:
    for use in decision.overrides if decision.open else ():  # while the gate is closed, an override has let nothing through
        why = view.reason("override-used", view.known([use.scenario]), _routed(decision))
        if not use.refusal and why:
            message = override_used(view.routing, decision, use)
            why = f"the override {use.id} was used; {why}"
            yield _once(view, (use.id, use.digest), "override-used", message=message, why=why)


def decide_overrides(
    overrides: Overrides, *, history: HistoryReader, deliveries: Sequence[Delivery], routing: Routing, now: int
) -> tuple[Action, ...]:
    """Messages about overrides that end soon: one for each override and channel."""
    in_force = [one for one in overrides.entries if one.id not in overrides.revoked]
    soon = [one for one in in_force if now < one.expires <= now + routing.rules.expiring_within.ns]
    soon = [one for one in soon if not any(_renews(other, one) for other in in_force)]
    found: list[Action] = []
    for view in _everywhere(history, routing, now=now) if soon else ():
        for entry in soon:
            if why := view.reason("override-expiring", view.known([entry.scenario]), entry.subject):
                message = override_expiring(routing, entry, now=now)
                why = f"the override {entry.id} expires within {routing.rules.expiring_within}; {why}"
                found.append(_once(view, (entry.id, entry.digest), "override-expiring", message=message, why=why))
    return _new(found, deliveries)


def _renews(later: Override, earlier: Override) -> bool:
    same = all(getattr(later, key) == getattr(earlier, key) for key in ("scenario", "objective", "subject"))
    return same and later.expires > earlier.expires and (later.accept.within is None) == (earlier.accept.within is None)


def _once(view: _GateView, override: tuple[str, str], occasion: Occasion, *, message: Message, why: str) -> Action:
    """A message about an override (its name and digest) that is sent once and never again."""
    thread = f"override:{override[0]}"
    return Action(
        key=f"{view.channel.id}/{thread}/{override[1][:16]}/{occasion}",
        channel=view.channel.id,
        thread=thread,
        occasion=occasion,
        message=message,
        reason=why,
        at=view.now,
    )
