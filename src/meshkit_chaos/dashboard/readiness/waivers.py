"""Determines which failures the gate has waived, who approved each waiver, and when it expires.

The inputs are the gate log, the current decision and the overrides. The output is the waivers by commit and scenario. An
override gives no waiver if it was rejected, has expired, was deleted, or was revoked or edited after its use. A log that was
tampered with gives no waivers either.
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
"""An item of a gate decision: the scenario, the result code, and the ids of the overrides that were used."""


class Waiver(Struct, frozen=True, kw_only=True):
    """An override that the gate used to accept a failure, prepared for display.

    ``decided`` is when the gate used the override, in wall-clock nanoseconds. The waiver does not cover later results.
    """

    id: str
    who: str
    why: str
    accepts: str
    ticket: str
    until: str
    decided: int

    @property
    def sentence(self) -> str:
        """A sentence with the accepted value, the expiry time, the reason, the ticket and the approver."""
        return f"accepted {self.accepts} until {self.until}: {self.why} ({self.ticket}); {self.who}"


class Waivers(Struct, frozen=True, kw_only=True):
    """The waivers by commit and scenario: those ``in_force``, and the reason for each one that has ``ended``."""

    in_force: dict[Of, Waiver] = {}
    ended: dict[Of, str] = {}


NO_WAIVERS: Final = Waivers()


class _Used(Struct, frozen=True, kw_only=True):
    """The overrides that a gate decision needed for one scenario, as digests by id, with the time of the decision."""

    digests: dict[str, str]
    decided: int


def waivers(chain: Chain | None, decision: Decision | None, overrides: Overrides, *, now: int) -> Waivers:
    """Return the active and the ended waivers, from the gate log and the current decision on the newest build.

    An override that the current decision rejects gives no waiver, whatever the log contains. The rejection reason
    ``unprotected`` is ignored, because it only means that the dashboard did not read the file from a protected branch. The gate
    did, and the digest shows that the override is the same.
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
    """Return the overrides that the last logged decision on each commit used, by commit and scenario."""
    found: dict[str, dict[Of, _Used]] = {}
    for entry in entries:
        subject = entry.body.get("subject")
        commit = subject.get("commit") if isinstance(subject, dict) else None
        if entry.kind == "decision" and isinstance(commit, str) and commit:
            found[commit] = {(commit, name): one for name, one in _used_in(entry)}
    return {of: one for ones in found.values() for of, one in ones.items()}


def _used_in(entry: LogEntry) -> Iterator[tuple[str, _Used]]:
    """Yield each scenario that a logged decision waived, with the overrides that it used."""
    items = [
        (str(item.get("scenario", "")), item.get("code"), _names(item.get("overrides"))) for item in entry.mappings("items")
    ]
    uses = [one for one in entry.mappings("overrides") if one.get("refusal") == ""]
    return _used(items, {str(one.get("id")): str(one.get("digest")) for one in uses}, at=entry.at)


def _names(several: object) -> tuple[str, ...]:
    """Return a logged value as a tuple of override ids, which is empty if the value is not a list."""
    return tuple(map(str, several)) if isinstance(several, list | tuple) else ()


def _used(items: Iterable[_Item], digests: Mapping[str, str], *, at: int) -> Iterator[tuple[str, _Used]]:
    """Yield the scenarios that met every requirement but needed overrides for at least one, with those overrides."""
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
    """Explain why an override that the gate used is no longer valid, or return an empty string if it still is."""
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
