"""Generate the table in the notifications guide that counts the messages that each person of ``noise.py`` received."""

from collections import Counter
from pathlib import Path
from typing import Final

from meshkit_chaos.notify.model import NotifyAction
from scripts.docs.noise import Team, lived
from scripts.docs.parts import with_part

_PAGE: Final = Path(__file__).resolve().parents[2] / "docs/follow-up/notifications.md"
_INTRODUCTION: Final = "The table shows how many messages each recipient gets, next to two simpler ways of alerting:"


def notifications_page() -> str:
    """The page with the counts of today's rules."""
    return with_part(_PAGE.read_text(encoding="utf-8"), "scripts/docs/noise_page.py", _counted(lived()))


def _counted(team: Team) -> str:
    events = [f"* Night {night}: {what}" for night, what in team.happened]
    return "\n".join([*events, "", _INTRODUCTION, "", *_people(team)]) + "\n"


def _people(team: Team) -> list[str]:
    """Beside each other: a message on every failure, one for each red pipeline, and what was sent."""
    failures = Counter(one.owner for one in team.failures)
    chat = team.sent("chat")
    nights = {one.thread for one in chat if one.occasion == "summary"}
    told = [one for one in chat if one.occasion != "summary"]
    red = team.red["nightly"] + team.red["pipeline"]
    rows = [
        ("Team chat", len(team.failures), red, f"{len(told)}, plus {len(nights)} summaries"),
        *((f"{name.title()} (mentions)", failures[name], "", str(_named(told, name))) for name in ("ann", "bo")),
        ("Cy (email)", team.red["gate"], team.red["gate"], str(len(team.sent("cy")))),
        ("Dee (email)", "", "", str(len(team.sent("dee")))),
        ("Issue tracker", len(team.failures), red, f"{sum(map(len, team.tickets.values()))} tickets"),
    ]
    head = [
        "| Recipient | One message per failure | One message per failed pipeline or closed gate | With meshkit-chaos |",
        "|---|---|---|---|",
    ]
    return [*head, *(f"| {who} | {every} | {pipeline} | {here} |" for who, every, pipeline, here in rows)]


def _named(told: list[NotifyAction], name: str) -> int:
    return sum(name in one.message.mention for one in told)
