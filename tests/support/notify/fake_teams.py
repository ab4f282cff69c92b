"""A fake Microsoft Teams workflow that validates cards and, like the real one, responds with 202 even to invalid ones.

It is written from Microsoft's documentation of Workflows webhooks and has never been compared with the live service. Problems
that would keep a card from being displayed are recorded in ``not_shown``: a missing envelope, an unknown element, or a message
that is too large after expansion.
"""

import json
from dataclasses import dataclass, field
from typing import Any

from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request
from tests.support.notify.chat_contract import TEAMS_LIMIT, envelope_problems, expanded_size, walk_objects


@dataclass(slots=True, kw_only=True)
class FakeTeams:
    """The request handler and state of the fake Teams. ``pinged`` holds the ids that displayed cards mention."""

    path: str = "/workflows/0123456789abcdef/triggers/manual/paths/invoke"
    sig: str = "teams-signature-secret"
    cards: list[dict[str, Any]] = field(default_factory=list)
    not_shown: list[str] = field(default_factory=list)
    pinged: list[str] = field(default_factory=list)

    async def __call__(self, request: Request) -> HttpResponse:
        if request.path != self.path:
            return HttpResponse.from_json(
                {"error": {"code": "WorkflowNotFound", "message": "The workflow could not be found."}}, status=404
            )
        if request.query.get("sig") != self.sig:
            said = {"code": "DirectApiAuthorizationRequired", "message": "The request must be authenticated."}
            return HttpResponse.from_json({"error": said}, status=401)
        envelope = json.loads(request.body)
        problems = envelope_problems(envelope)
        if expanded_size(envelope) > TEAMS_LIMIT:
            problems.append(f"{expanded_size(envelope)} bytes; at most {TEAMS_LIMIT}")
        if problems:
            self.not_shown += problems
        else:
            card = envelope["attachments"][0]["content"]
            self.cards.append(card)
            self._ping(card)
        return HttpResponse(status=202)

    def _ping(self, card: dict[str, Any]) -> None:
        texts = " ".join(one["text"] for one in walk_objects(card["body"]) if one.get("type") == "TextBlock")
        for entity in card.get("msteams", {}).get("entities", []):
            if entity["text"] in texts:
                self.pinged.append(entity["mentioned"]["id"])
