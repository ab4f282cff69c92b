"""Which failures the gate accepted, by whom and until when. Pure.

Takes the gate's log, its current decision and the overrides; gives waivers by commit and scenario. An override that was
refused, has expired, is gone, or was revoked or edited since it was used gives no waiver. Nor does a log that was
tampered with.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from msgspec import Struct

from meshkit_chaos.dashboard.shared.wording import day, minute
from meshkit_chaos.gate.decision import GOOD, Decision
from meshkit_chaos.gate.log import Chain, LogEntry
from meshkit_chaos.gate.overrides import Override, Overrides
from meshkit_chaos.report.escape import one_line

Of = tuple[str, str]
"""A commit and a scenario."""
_Item = tuple[str, object, tuple[str, ...]]
"""An item of a decision: the scenario, a code, and the overrides that were used."""


class Waiver(Struct, frozen=True, kw_only=True):
    """``decided``: when the gate used the override, wall-clock ns. It had not seen later results."""

    id: str
    who: str
    why: str
    accepts: str
    ticket: str
    until: str
    decided: int

    @property
    def sentence(self) -> str:
        return f"accepted {self.accepts} until {self.until}: {self.why} ({self.ticket}); {self.who}"


class Waivers(Struct, frozen=True, kw_only=True):
    """``in_force``: what is accepted now. ``ended``: why something is not accepted any more."""

    in_force: dict[Of, Waiver] = {}
    ended: dict[Of, str] = {}


NO_WAIVERS: Final = Waivers()


class _Used(Struct, frozen=True, kw_only=True):
    """The overrides that a decision needed for one scenario: digests by id."""

    digests: dict[str, str]
    decided: int


def waivers(chain: Chain | None, decision: Decision | None, overrides: Overrides, *, now: int) -> Waivers:
    """``decision``: the current one, on the newest build. An override that it refuses gives no waiver, whatever the log says.

    The refusal ``unprotected`` is ignored: it says only that the dashboard did not read the file from a protected branch. The
    gate did, and the digest shows that the override is the same.
    """
    used = _in_log(chain.entries) if chain is not None and not chain.problems else {}
    if decision is not None and (commit := decision.subject.get("commit", "")):
        refused = {one.id for one in decision.overrides if one.refusal not in ("", "unprotected")}
        used = {of: one for of, one in used.items() if of[0] != commit or refused.isdisjoint(one.digests)}
        items = [(item.scenario, item.code, item.overrides) for item in decision.items]
        digests = {one.id: one.digest for one in decision.overrides if one.refusal == ""}
        used |= {(commit, name): one for name, one in _used(items, digests, at=decision.at)}
    granted = {one.id: one for one in overrides.entries}
    in_force, ended = {}, {}
    for of, one in used.items():
        problems = (_problem(granted.get(name), name, one, now=now, revoked=overrides.revoked) for name in one.digests)
        if problem := next(filter(None, problems), ""):
            ended[of] = problem
        else:
            first_to_end = min((granted[name] for name in one.digests), key=lambda entry: entry.expires)
            in_force[of] = _waiver(first_to_end, one)
    return Waivers(in_force=in_force, ended=ended)


def _in_log(entries: Iterable[LogEntry]) -> dict[Of, _Used]:
    """What the last decision on each commit used."""
    found: dict[str, dict[Of, _Used]] = {}
    for entry in entries:
        subject = entry.body.get("subject")
        commit = subject.get("commit") if isinstance(subject, dict) else None
        if entry.kind == "decision" and isinstance(commit, str) and commit:
            found[commit] = {(commit, name): one for name, one in _used_in(entry)}
    return {of: one for ones in found.values() for of, one in ones.items()}


def _used_in(entry: LogEntry) -> Iterator[tuple[str, _Used]]:
    items = [
        (str(item.get("scenario", "")), item.get("code"), _names(item.get("overrides"))) for item in entry.mappings("items")
    ]
    uses = [one for one in entry.mappings("overrides") if one.get("refusal") == ""]
    return _used(items, {str(one.get("id")): str(one.get("digest")) for one in uses}, at=entry.at)


def _names(several: object) -> tuple[str, ...]:
    """Ids of overrides; none if the log has something else than a list."""
    return tuple(map(str, several)) if isinstance(several, list | tuple) else ()


def _used(items: Iterable[_Item], digests: Mapping[str, str], *, at: int) -> Iterator[tuple[str, _Used]]:
    """Scenarios that met every requirement, at least one of them only by overrides."""
    by_scenario: dict[str, list[_Item]] = {}
    for one in items:
        by_scenario.setdefault(one[0], []).append(one)
    for scenario, ones in by_scenario.items():
        names = [name for _, code, several in ones if code == "waived" for name in several]
        if scenario and names and all(code in GOOD for _, code, _ in ones) and all(name in digests for name in names):
            yield scenario, _Used(digests={name: digests[name] for name in names}, decided=at)


def _waiver(entry: Override, used: _Used) -> Waiver:
    return Waiver(
        id=one_line(entry.id),
        who=one_line(f"requested by {entry.author}, approved by {entry.approver}"),
        why=one_line(entry.reason),
        accepts=str(entry.accept),
        ticket=one_line(entry.ticket),
        until=minute(entry.expires),
        decided=used.decided,
    )


def _problem(found: Override | None, name: str, used: _Used, *, now: int, revoked: Mapping[str, str]) -> str:
    """Why an override that was used is not valid any more; empty if it is."""
    accepted = f"the gate accepted it on {day(used.decided)} with the override {one_line(name)}"
    if name in revoked:
        return f"{accepted}, which was revoked by {one_line(revoked[name])}"
    if found is None:
        return f"{accepted}, which is not in the overrides file, so it may no longer apply"
    if found.digest != used.digests[name]:
        return f"{accepted}, which has been edited since"
    if found.expires <= now:
        return f"{accepted}, which expired on {day(found.expires)}"
    return f"{accepted}, which is not active yet" if found.created > now else ""
