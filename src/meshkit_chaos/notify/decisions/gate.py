"""The decision of which notifications to send about the release gate and its overrides.

A closed gate is reported when it closes, when it has new reasons, and in reminders after that. An open gate is reported only if
it had been reported as closed. An override is reported once when it is used, and once before it expires.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import product

from msgspec import structs

from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.overrides.model import Override, Overrides
from meshkit_chaos.history.model import HistoryReader, PastScenario, ResultQuery
from meshkit_chaos.history.timeline import branch_spellings, short_branch
from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.decisions.causes import Cause, short_hash
from meshkit_chaos.notify.decisions.recurrence import find_renames
from meshkit_chaos.notify.decisions.threads import Thread, group_threads
from meshkit_chaos.notify.messages.content import Message
from meshkit_chaos.notify.messages.gate import (
    build_gate_blocked_message,
    build_gate_opened_message,
    build_override_expiring_message,
    build_override_used_message,
)
from meshkit_chaos.notify.messages.parts import list_owners
from meshkit_chaos.notify.model import Delivery, NotifyAction, Occasion
from meshkit_chaos.notify.routes.matching import RoutedEvent, explain_reply_route, explain_route
from meshkit_chaos.notify.routes.model import Routing

RELEASE_LINE_KEYS = ("version", "branch")
"""The subject labels that identify a release line. Each line has one gate thread for its newest build."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _GateContext:
    """The inputs for deciding one channel's gate notifications. ``scenarios``: a stored result for each scenario id."""

    routing: Routing
    channel: Channel
    scenarios: Mapping[str, PastScenario]
    now: int

    def known(self, names: Iterable[str]) -> list[PastScenario]:
        """Return the stored result of each named scenario, skipping duplicates and unknown names."""
        return [self.scenarios[name] for name in dict.fromkeys(names) if name in self.scenarios]

    def reason(self, occasion: Occasion, results: Sequence[PastScenario], subject: Mapping[str, str]) -> str:
        """Return a sentence that explains why a release gate event is routed to this channel, or "" if no route matches."""
        env_class = next((one.environment_class for one in results if one.environment_class), "")
        event = RoutedEvent(occasion=occasion, scenarios=tuple(results), environment_class=env_class, subject=dict(subject))
        if occasion == "gate-opened":
            return explain_reply_route(self.routing, self.channel, event, opened_by="gate-blocked")
        return explain_route(self.routing, self.channel, event)


def decide_gate(
    decision: Decision, *, history: HistoryReader, deliveries: Sequence[Delivery], routing: Routing, now: int
) -> tuple[NotifyAction, ...]:
    """Return the new notifications to send for a gate decision. See ``decide_notifications`` for the arguments."""
    found: list[NotifyAction] = []
    blocking = tuple(dict.fromkeys(item.scenario for item in decision.items if item.blocks and item.scenario))
    renames = (
        find_renames(history.results(ResultQuery(scenarios=blocking, newest=1, invalidated=True)), history) if blocking else {}
    )
    for context in _iter_contexts(history, routing, now=now):
        existing = group_threads(deliveries, context.channel.id, renames=renames)
        for thread in _select_threads(decision, existing):
            found += _decide_gate_change(context, thread, decision)
        found += _decide_overrides_used(context, decision)
    return _drop_known(found, deliveries)


def _iter_contexts(history: HistoryReader, routing: Routing, *, now: int) -> Iterator[_GateContext]:
    """Yield, for each configured channel, the inputs for deciding its notifications about the release gate."""
    scenarios = {one.scenario: one for one in history.known()}
    for channel in routing.channels:
        yield _GateContext(routing=routing, channel=channel, scenarios=scenarios, now=now)


def _drop_known(actions: Iterable[NotifyAction], deliveries: Iterable[Delivery]) -> tuple[NotifyAction, ...]:
    """Return the notifications whose keys are not among the existing deliveries."""
    known = {one.action.key for one in deliveries}
    return tuple(one for one in actions if one.key not in known)


def _select_threads(decision: Decision, existing: dict[str, Thread]) -> list[Thread]:
    """Return the notification threads in which to report a release gate decision.

    This is normally the one thread of its policy and release line (version and branch). A decision that opens the gate also
    goes to blocked threads that name the same line differently, such as without a branch, and to those of the
    branch's earlier versions, so that they end.
    """
    version, branch = (({"branch": decision.branch} | decision.subject).get(key, "") for key in RELEASE_LINE_KEYS)
    branches = dict.fromkeys((branch, *(("", decision.default_branch) if decision.default_branch else ())))
    lines = product(dict.fromkeys((version, "" if decision.open else version)), branches)
    policy = decision.policy.partition(" at ")[0]
    keys = [
        [f"gate:{short_hash(policy, list(zip(RELEASE_LINE_KEYS, (number, label), strict=True)))}" for label in _spellings(name)]
        for number, name in lines
    ]
    own = _newest_thread(keys[0], existing)
    others = [existing[key] for line in keys for key in line if key in existing]
    subjects = [decision.subject | ({"branch": label} if "branch" in decision.subject else {}) for label in _spellings(branch)]
    build_thread = _newest_thread(
        [f"{key}:{short_hash(subject, decision.digests)}" for key, subject in zip(keys[0], subjects, strict=True)], existing
    )
    if decision.unmerged and not branch:
        return [build_thread]
    if decision.open:  # an earlier decision on this build may not have known its branch
        others += (one for key, one in existing.items() if key.endswith(f":{short_hash(decision.subject, decision.digests)}"))
    if decision.open and (on_branch := _gate_branch_keys(decision)):
        others += (one for one in existing.values() if one.last is not None and one.last.gate_branch in on_branch)
    closed = [one for one in (own, *others) if _is_gate_closed(one) and not _is_of_older_build(decision, one)]
    default_thread = build_thread if _is_of_older_build(decision, own) else own
    return (
        list({one.key: one for one in (*closed, default_thread)}.values())
        if decision.open
        else [next(iter(closed), default_thread)]
    )


def _spellings(label: str) -> tuple[str, ...]:
    """Return a branch's short name, and then the other spellings from which earlier versions derived keys."""
    name = short_branch(label)
    return tuple(dict.fromkeys((name, *branch_spellings(name)))) if name else ("",)


def _newest_thread(keys: Sequence[str], existing: dict[str, Thread]) -> Thread:
    """Return the most recently used thread that has one of these keys, or else a new thread with the first key."""
    found = (existing[key] for key in keys if key in existing)
    return max(found, key=lambda one: one.deliveries[-1].action.at, default=Thread(keys[0], ()))


def _gate_branch_keys(decision: Decision) -> list[str]:
    """Return a hash of a gate decision's policy and each spelling of its git branch, if the branch is known."""
    branch = decision.subject.get("branch") or decision.branch or decision.default_branch
    return [short_hash(decision.policy.partition(" at ")[0], label) for label in _spellings(branch) if label]


def _is_gate_closed(thread: Thread) -> bool:
    """Return whether a thread's last notification reported that the release gate is closed (blocks the release)."""
    return thread.last is not None and thread.last.occasion == "gate-blocked"


def _routing_subject(decision: Decision) -> dict[str, str]:
    """Return the labels of a gate decision's build, against which notification routes are matched.

    They include the build's git branch, even if the command did not name it.
    """
    branch = decision.branch or decision.default_branch
    return decision.subject | ({"branch": branch} if branch else {})


def _build_times(decision: Decision) -> tuple[int, int]:
    """Return the commit time and the newest test time of a gate decision's build, by which builds are ordered."""
    return decision.committed, max((item.at or 0 for item in decision.items), default=0)


def _is_of_older_build(decision: Decision, thread: Thread) -> bool:
    """Return whether a gate decision is about an older build than the thread's last notification.

    Releasing yesterday's build proves nothing about today's, so such a decision gets its own thread.
    """
    if thread.last is None:
        return False
    (committed, tested), (last_committed, last_tested) = _build_times(decision), thread.last.build
    if committed and last_committed and committed != last_committed:
        return committed < last_committed
    return 0 < tested < (last_tested or max(one.action.build[1] for one in thread.deliveries))  # the last may be untested


def _decide_gate_change(context: _GateContext, thread: Thread, decision: Decision) -> Iterator[NotifyAction]:
    """Yield the notification that the gate has closed, is still closed or has reopened, if one is due in this thread."""
    if decision.at < max((one.action.as_of for one in thread.deliveries), default=0):
        return  # a newer decision was already reported
    closed = _is_gate_closed(thread)
    blocking = context.known(item.scenario for item in decision.items if item.blocks)
    occasion: Occasion = "gate-opened" if decision.open else "gate-blocked"
    why = context.reason(
        occasion, blocking or context.known(item.scenario for item in decision.items), _routing_subject(decision)
    )
    if not why or (decision.open and not closed):
        return
    causes = () if decision.open else _blocking_causes(decision)
    if closed and not decision.open and not _should_report_again(context, thread, causes):
        return
    message = (
        build_gate_opened_message(context.routing, decision)
        if decision.open
        else build_gate_blocked_message(context.routing, decision, mention=list_owners(blocking))
    )
    yield NotifyAction(
        key=f"{context.channel.id}/{thread.key}/{thread.turn}.{short_hash(decision.open, causes)}/{occasion}",
        channel=context.channel.id,
        thread=thread.key,
        occasion=occasion,
        message=message,
        reason=f"{_describe_gate_state(decision, was_closed=closed)}; {why}",
        at=context.now,
        loud=not decision.open,
        replaces=tuple(one.action.key for one in thread.deliveries if one.state == "pending" and not one.attempts),
        causes=causes,
        turn=thread.turn,
        as_of=decision.at,
        build=_build_times(decision),
        gate_branch=next(iter(_gate_branch_keys(decision)), ""),
    )


def _describe_gate_state(decision: Decision, *, was_closed: bool) -> str:
    """Return a phrase that states whether the gate closed, is still closed, or is open again."""
    if decision.open:
        return "the gate is open again"
    return "the gate is still closed, with new reasons or as a reminder" if was_closed else "the gate is closed"


def _blocking_causes(decision: Decision) -> tuple[Cause, ...]:
    """Convert the reasons for which the release gate blocks a build to failure signatures (causes).

    Signatures contain no measured values, so a reason that was already reported is recognised. A reason without a scenario or
    requirement, such as a damaged file, is identified only by its sentence.
    """
    return tuple(
        sorted(
            {
                Cause(
                    kind="gate",
                    environment_class=item.environment_class,
                    scenario=item.scenario,
                    objective=item.code,
                    shared=f"requirement {item.requirement}" if item.requirement or item.scenario else item.sentence,
                )
                for item in decision.items
                if item.blocks
            },
            key=lambda one: (one.shared, one.scenario, one.objective),
        )
    )


def _should_report_again(context: _GateContext, thread: Thread, causes: tuple[Cause, ...]) -> bool:
    """Return whether to notify again about a release gate that is still closed: for a new reason, or as a reminder.

    A blocking reason that went away is not reported. A message that the channel rejected counts as unreported, unless a user
    dropped it.
    """
    if thread.effective and thread.effective[-1].state == "dead" and thread.effective[-1].receipt is None:
        return True
    known: set[Cause] = set()
    for delivery in thread.effective:
        known = known | _without_class(delivery.action.causes) if delivery.action.occasion == "gate-blocked" else set()
    last = thread.last
    return last is None or not known >= _without_class(causes) or context.now >= last.at + context.routing.rules.digest_every.ns


def _without_class(causes: Iterable[Cause]) -> set[Cause]:
    """Drop the environment class, which is only that of the newest run, and changes with a retry elsewhere."""
    return {structs.replace(one, environment_class="") for one in causes}


def _decide_overrides_used(context: _GateContext, decision: Decision) -> Iterator[NotifyAction]:
    """Yield a notification for each override (approved exception) that the release gate used to let a build pass."""
    for use in decision.overrides if decision.open else ():  # a closed gate has let nothing through
        why = context.reason("override-used", context.known([use.scenario]), _routing_subject(decision))
        if not use.refusal and why:
            message = build_override_used_message(context.routing, decision, use)
            why = f"the override {use.id} was used; {why}"
            yield _build_override_action(context, (use.id, use.digest), "override-used", message=message, why=why)


def decide_earlier_override_uses(
    decisions: Sequence[Decision], *, history: HistoryReader, deliveries: Sequence[Delivery], routing: Routing, now: int
) -> tuple[NotifyAction, ...]:
    """Return new notifications about the overrides that a gate log's decisions used, unless they have expired.

    Only a log's newest decision gives the state of the gate, but a later check must not hide that an override was used.
    """
    current = [one for one in decisions if any(entry.expires > now for entry in one.accepted)]
    found: dict[str, NotifyAction] = {}
    for context, decision in product(_iter_contexts(history, routing, now=now) if current else (), current):
        for action in _decide_overrides_used(context, decision):
            found.setdefault(action.key, action)
    return _drop_known(found.values(), deliveries)


def decide_overrides(
    overrides: Overrides, *, history: HistoryReader, deliveries: Sequence[Delivery], routing: Routing, now: int
) -> tuple[NotifyAction, ...]:
    """Return new notifications about gate overrides (approved exceptions) that expire soon, one per override and channel."""
    in_force = [one for one in overrides.entries if one.id not in overrides.revoked]
    soon = [one for one in in_force if now < one.expires <= now + routing.rules.expiring_within.ns]
    soon = [one for one in soon if not any(_is_renewal(other, one) for other in in_force)]
    found: list[NotifyAction] = []
    for context in _iter_contexts(history, routing, now=now) if soon else ():
        for entry in soon:
            if why := context.reason("override-expiring", context.known([entry.scenario]), entry.subject):
                message = build_override_expiring_message(routing, entry, now=now)
                why = f"the override {entry.id} expires within {routing.rules.expiring_within}; {why}"
                found.append(
                    _build_override_action(context, (entry.id, entry.digest), "override-expiring", message=message, why=why)
                )
    return _drop_known(found, deliveries)


def _is_renewal(later: Override, earlier: Override) -> bool:
    """Return whether ``later`` extends the override ``earlier``: it covers the same failure and expires later."""
    same = all(getattr(later, key) == getattr(earlier, key) for key in ("scenario", "objective", "subject"))
    return same and later.expires > earlier.expires and later.accept.kind == earlier.accept.kind


def _build_override_action(
    context: _GateContext, override: tuple[str, str], occasion: Occasion, *, message: Message, why: str
) -> NotifyAction:
    """Build a notification about a release gate override, with a deterministic key so that it is sent only once.

    ``override`` is the override's id and digest.
    """
    thread = f"override:{override[0]}"
    return NotifyAction(
        key=f"{context.channel.id}/{thread}/{override[1][:16]}/{occasion}",
        channel=context.channel.id,
        thread=thread,
        occasion=occasion,
        message=message,
        reason=why,
        at=context.now,
    )
