"""Turn the request for an override into entries of the overrides file."""

import hashlib
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

from meshkit_chaos.base.clock import SystemClock, format_iso
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.gate.overrides.model import Override
from meshkit_chaos.gate.overrides.writer import append_entries, log_override, require_second_approver
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import encode

DEFAULT_LIFETIME: Final = Duration.parse("7d")


@dataclass(frozen=True, kw_only=True)
class AcceptedResult:
    """The worst result that an override accepts. ``within`` is a duration as the user wrote it."""

    within: str | None = None
    failing_runs: int | None = None
    failing_nights: int | None = None


@dataclass(frozen=True, kw_only=True)
class OverrideDraft:
    """An override that is not yet validated. It becomes one entry for each objective."""

    subject: dict[str, str]
    scenario: str
    objectives: tuple[str, ...]
    accept: AcceptedResult
    reason: str | None
    ticket: str | None
    author: str | None
    approver: str | None
    second_approver: str | None = None
    expires_in: Duration = DEFAULT_LIFETIME
    review: str | None = None
    approval_record: str | None = None
    id: str | None = None


def split_objectives(texts: Iterable[str]) -> tuple[str, ...]:
    """Return the distinct ids in lists that are separated by commas or spaces. Raises UsageError if there are none."""
    objectives = tuple(dict.fromkeys(word for text in texts for word in text.replace(",", " ").split()))
    if not objectives:
        raise UsageError(
            "an override needs an OBJECTIVE",
            hint="`gate check` prints a `gate override` command that lists the missed objectives",
        )
    return objectives


def add_override(file: Path, draft: OverrideDraft, log: Path | None) -> tuple[Override, ...]:
    """Append the draft to the overrides file and to the gate log, and return the new entries. Raises ChaosError."""
    now = SystemClock().wall_ns() // 10**9 * 10**9
    accepted = _without_none(asdict(draft.accept))
    entry: dict[str, Any] = {
        "id": draft.id or _generate_override_id(draft.scenario, now, (draft.objectives, draft.subject, accepted)),
        "subject": draft.subject,
        "scenario": draft.scenario,
        "objective": draft.objectives[0],
        "accept": accepted,
        "reason": draft.reason,
        "ticket": draft.ticket,
        "author": draft.author,
        "approver": draft.approver,
        "second_approver": draft.second_approver,
        "created": f"{format_iso(now)[:19]}Z",
        "expires": f"{format_iso(now + draft.expires_in.ns)[:19]}Z",
        "proof": _without_none({"review": draft.review, "environment": draft.approval_record}) or None,
    }
    if missing := [key for key in ("reason", "ticket", "author", "approver", "subject", "accept") if not entry[key]]:
        options = {"accept": "--within, --failing-runs or --failing-nights", "subject": "--subject commit=…"}
        raise UsageError(f"an override needs {', '.join(options.get(key, f'--{key}') for key in missing)}")
    given = _without_none(entry)
    numbered = [given | {"objective": name, "id": f"{given['id']}-{number}"} for number, name in enumerate(draft.objectives, 1)]
    entries = numbered if len(numbered) > 1 else [given]
    content = append_entries(file, "overrides", *entries, check=lambda overrides: require_second_approver(overrides, file, log))
    written = content.entries[-len(entries) :]
    for override in written:
        log_override(override, log, now)
    return written


def _without_none(values: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in values.items() if value is not None}


def _generate_override_id(scenario: str, now: int, content: object) -> str:
    """The hash of ``content`` is needed because two commands that are pasted together run in the same second."""
    timestamp = format_iso(now)[:19].replace(":", "").replace("T", "-")
    return f"{scenario[:34].rstrip('-')}-{timestamp}-{hashlib.sha256(encode(content)).hexdigest()[:4]}".lower()
