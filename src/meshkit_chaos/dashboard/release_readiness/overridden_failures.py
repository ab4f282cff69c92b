"""Determines which failures the gate has waived, who approved each waiver, and when it expires.

The inputs are the gate log, the current decision and the overrides. The output is the waivers by commit and scenario. An
override gives no waiver if it was rejected, has expired, was deleted, or was revoked or edited after its use. A log that was
tampered with gives no waivers either.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from msgspec import Struct

from meshkit_chaos.gate.audit_log import LogEntry, VerifiedLog
from meshkit_chaos.gate.decision_data_model import PASSING_CODES, Decision
from meshkit_chaos.gate.override_data_model import Override, Overrides
from meshkit_chaos.report.text_escaping import one_line
from meshkit_chaos.trends.display_formats import format_day, format_minute

WaiverKey = tuple[str, str]
"""A commit and a scenario."""
_DecisionItem = tuple[str, object, tuple[str, ...]]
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
    """The failures that the release gate accepted through an override (waivers), by commit and scenario.

    ``in_force`` holds the waivers that still apply, and ``ended`` the reason why each other one no longer does.
    """

    in_force: dict[WaiverKey, Waiver] = {}
    ended: dict[WaiverKey, str] = {}


NO_WAIVERS: Final = Waivers()


class _UsedOverrides(Struct, frozen=True, kw_only=True):
    """The overrides that a gate decision needed for one scenario, as digests by id, with the time of the decision."""

    digests: dict[str, str]
    decided: int


def find_waivers(chain: VerifiedLog | None, decision: Decision | None, overrides: Overrides, *, now: int) -> Waivers:
    """Return the failures that the release gate accepted through an override (waivers), both active and ended.

    The inputs are the gate's verified audit log (``chain``) and the current decision on the newest build. An override that the
    current decision rejects gives no waiver, whatever the log contains. The rejection reason ``unprotected`` is ignored,
    because it only means that the dashboard did not read the file from a protected branch. The gate did, and the digest shows
    that the override is the same.
    """
    used = _overrides_used_in_log(chain.entries) if chain is not None and not chain.problems else {}
    if decision is not None and (commit := decision.subject.get("commit", "")):
        rejected = {use.id for use in decision.overrides if use.refusal not in ("", "unprotected")}
        used = {key: use for key, use in used.items() if key[0] != commit or rejected.isdisjoint(use.digests)}
        items = [(item.scenario, item.code, item.overrides) for item in decision.items]
        digests = {use.id: use.digest for use in decision.overrides if use.refusal == ""}
        used |= {(commit, name): use for name, use in _find_waived(items, digests, decided_at=decision.at)}
    granted = {use.id: use for use in overrides.entries}
    in_force, ended = {}, {}
    for key, use in used.items():
        problems = (
            _explain_invalid_override(granted.get(name), name, use, now=now, revoked=overrides.revoked) for name in use.digests
        )
        if problem := next(filter(None, problems), ""):
            ended[key] = problem
        else:
            earliest = min((granted[name] for name in use.digests), key=lambda entry: entry.expires)
            in_force[key] = _build_waiver(earliest, use)
    return Waivers(in_force=in_force, ended=ended)


def _overrides_used_in_log(entries: Iterable[LogEntry]) -> dict[WaiverKey, _UsedOverrides]:
    """Return the overrides that the last logged decision on each commit used, by commit and scenario."""
    by_commit: dict[str, dict[WaiverKey, _UsedOverrides]] = {}
    for entry in entries:
        subject = entry.body.get("subject")
        commit = subject.get("commit") if isinstance(subject, dict) else None
        if entry.kind == "decision" and isinstance(commit, str) and commit:
            by_commit[commit] = {(commit, name): one for name, one in _overrides_used_in_entry(entry)}
    return {key: one for uses in by_commit.values() for key, one in uses.items()}


def _overrides_used_in_entry(entry: LogEntry) -> Iterator[tuple[str, _UsedOverrides]]:
    """Yield each scenario that a logged decision waived, with the overrides that it used."""
    items = [
        (str(item.get("scenario", "")), item.get("code"), _parse_override_ids(item.get("overrides")))
        for item in entry.mappings("items")
    ]
    uses = [one for one in entry.mappings("overrides") if one.get("refusal") == ""]
    return _find_waived(items, {str(one.get("id")): str(one.get("digest")) for one in uses}, decided_at=entry.at)


def _parse_override_ids(value: object) -> tuple[str, ...]:
    """Return a logged value as a tuple of override ids, which is empty if the value is not a list."""
    return tuple(map(str, value)) if isinstance(value, list | tuple) else ()


def _find_waived(
    items: Iterable[_DecisionItem], digests: Mapping[str, str], *, decided_at: int
) -> Iterator[tuple[str, _UsedOverrides]]:
    """Yield each scenario that passed the release gate only thanks to overrides, together with those overrides.

    ``items`` holds the checks of one gate decision, and ``digests`` the digests of its accepted overrides by id.
    """
    by_scenario: dict[str, list[_DecisionItem]] = {}
    for item in items:
        by_scenario.setdefault(item[0], []).append(item)
    for scenario, group in by_scenario.items():
        names = [name for _, code, ids in group if code == "waived" for name in ids]
        if scenario and names and all(code in PASSING_CODES for _, code, _ in group) and all(name in digests for name in names):
            yield scenario, _UsedOverrides(digests={name: digests[name] for name in names}, decided=decided_at)


def _build_waiver(override: Override, used: _UsedOverrides) -> Waiver:
    """Convert an override that the release gate used to accept a failure to its display form."""
    return Waiver(
        id=one_line(override.id),
        who=one_line(f"requested by {override.author}, approved by {override.approver}"),
        why=one_line(override.reason),
        accepts=str(override.accept),
        ticket=one_line(override.ticket),
        until=format_minute(override.expires),
        decided=used.decided,
    )


def _explain_invalid_override(
    override: Override | None, name: str, used: _UsedOverrides, *, now: int, revoked: Mapping[str, str]
) -> str:
    """Explain why an override that the gate used is no longer valid, or return an empty string if it still is."""
    accepted = f"the gate accepted it on {format_day(used.decided)} with the override {one_line(name)}"
    if name in revoked:
        return f"{accepted}, which was revoked by {one_line(revoked[name])}"
    if override is None:
        return f"{accepted}, which is not in the overrides file, so it may no longer apply"
    if override.digest != used.digests[name]:
        return f"{accepted}, which has been edited since"
    if override.expires <= now:
        return f"{accepted}, which expired on {format_day(override.expires)}"
    return f"{accepted}, which is not active yet" if override.created > now else ""
