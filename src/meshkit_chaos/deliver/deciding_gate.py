"""The decision of which notifications to send about the release gate and its overrides.

A closed gate is reported when it closes, when it has new reasons, and in reminders after that. An open gate is reported only if
it had been reported as closed. An override is reported once when it is used, and once before it expires.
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
"""The subject labels that identify a release line. Each line has one gate thread for its newest build."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _GateView:
    """The inputs for deciding one channel's gate notifications. ``scenarios``: a stored result for each scenario id."""

    routing: Routing
    channel: Channel
    scenarios: Mapping[str, PastScenario]
    now: int

    def known(self, names: Iterable[str]) -> list[PastScenario]:
        """Return the stored result of each named scenario, skipping duplicates and unknown names."""
        return [self.scenarios[name] for name in dict.fromkeys(names) if name in self.scenarios]

    def reason(self, occasion: Occasion, about: Sequence[PastScenario], subject: Mapping[str, str]) -> str:
        """Return why a gate event is routed to this channel, or "" if no route matches."""
        known = next((one.environment_class for one in about if one.environment_class), "")
        named = Topic(occasion=occasion, scenarios=tuple(about), environment_class=known, subject=dict(subject))
        return reason(self.routing, self.channel, named)


def decide_gate(
    decision: Decision, *, history: HistoryReader, deliveries: Sequence[Delivery], routing: Routing, now: int
) -> tuple[Action, ...]:
    """Return the new notifications to send for a gate decision. See ``decide_notifications`` for the arguments."""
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
    """Yield a gate notification context for each configured channel."""
    scenarios = {one.scenario: one for one in history.known()}
    for channel in routing.channels:
        yield _GateView(routing=routing, channel=channel, scenarios=scenarios, now=now)


def _new(found: Iterable[Action], deliveries: Iterable[Delivery]) -> tuple[Action, ...]:
    """Return the notifications whose keys are not among the existing deliveries."""
    known = {one.action.key for one in deliveries}
    return tuple(one for one in found if one.key not in known)


def _threads_of(decision: Decision, known: dict[str, Thread]) -> list[Thread]:
    """Return the threads in which to report a gate decision, normally the one of its policy and release line.

    An open gate also ends the threads of other spellings of that line, such as the one without a branch.
    """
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
    """Return whether the thread's last notification reported a closed gate."""
    return thread.last is not None and thread.last.occasion == "gate-blocked"


def _routed(decision: Decision) -> dict[str, str]:
    """Return the subject labels to match routes against, with the build's branch even if the command did not name it."""
    branch = decision.branch or decision.default_branch
    return decision.subject | ({"branch": branch} if branch else {})


def _age(decision: Decision) -> tuple[int, int]:
    """Return the commit time and the newest test time of a gate decision's build, by which builds are ordered."""
    return decision.committed, max((item.at or 0 for item in decision.items), default=0)


def _is_of_older_build(decision: Decision, thread: Thread) -> bool:
    """Return whether a gate decision is about an older build than the thread's last notification.

    Releasing yesterday's build proves nothing about today's, so such a decision gets its own thread.
    """
    if thread.last is None:
        return False
    (committed, tested), (last_committed, last_tested) = _age(decision), thread.last.build
    if committed and last_committed and committed != last_committed:
        return committed < last_committed
    return 0 < tested < last_tested


def _gate(view: _GateView, thread: Thread, decision: Decision) -> Iterator[Action]:
    """Yield the notification that the gate has closed, is still closed or has reopened, if one is due in this thread."""
    if decision.at < max((one.action.as_of for one in thread.deliveries), default=0):
        return  # a newer decision was already reported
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
    """Return a phrase that states whether the gate closed, is still closed, or is open again."""
    if decision.open:
        return "the gate is open again"
    return "the gate is still closed, with new reasons or as a reminder" if closed else "the gate is closed"


def _causes(decision: Decision) -> tuple[Cause, ...]:
    """Return the reasons that block the gate as causes, without measured values, so that repeats are recognised."""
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
    """Return whether a closed gate has an unreported blocking reason, or a reminder is due.

    A reason that went away is not reported. A message that the channel rejected counts as unreported, unless a user dropped it.
    """
    if thread.valid and thread.valid[-1].state == "dead" and thread.valid[-1].receipt is None:
        return True
    known: set[Cause] = set()
    for one in thread.valid:
        known = known | set(one.action.causes) if one.action.occasion == "gate-blocked" else set()
    last = thread.last
    return last is None or not known.issuperset(causes) or view.now >= last.at + view.routing.rules.digest_every.ns


def _used(view: _GateView, decision: Decision) -> Iterator[Action]:
    """Yield a notification for each override that the open gate decision relied on."""
    for use in decision.overrides if decision.open else ():  # a closed gate has let nothing through
        why = view.reason("override-used", view.known([use.scenario]), _routed(decision))
        if not use.refusal and why:
            message = override_used(view.routing, decision, use)
            why = f"the override {use.id} was used; {why}"
            yield _once(view, (use.id, use.digest), "override-used", message=message, why=why)


def decide_overrides(
    overrides: Overrides, *, history: HistoryReader, deliveries: Sequence[Delivery], routing: Routing, now: int
) -> tuple[Action, ...]:
    """Return new notifications about overrides that expire soon, one for each override and channel."""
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
    """Return whether ``later`` extends the override ``earlier``: it covers the same failure and expires later."""
    same = all(getattr(later, key) == getattr(earlier, key) for key in ("scenario", "objective", "subject"))
    return same and later.expires > earlier.expires and (later.accept.within is None) == (earlier.accept.within is None)


def _once(view: _GateView, override: tuple[str, str], occasion: Occasion, *, message: Message, why: str) -> Action:
    """Build a notification about an override, given as its id and digest, with a key that is sent only once."""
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
