"""A receiver for the generic webhook, as a user would write it: it verifies signatures and deduplicates messages."""

import json
from dataclasses import dataclass, field
from typing import Any

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request
from meshkit_chaos.notify.signing import HEADER, verified


@dataclass(slots=True, kw_only=True)
class Receiver:
    """A webhook handler. ``messages`` is keyed by idempotency key, and ``again`` lists the keys that arrived more than once."""

    secret: str
    clock: Clock
    messages: dict[str, Any] = field(default_factory=dict)
    again: list[str] = field(default_factory=list)

    async def __call__(self, request: Request) -> HttpResponse:
        signed = request.headers.get(HEADER.lower(), "")
        if not verified(self.secret, request.body, signed, now_s=self.clock.wall_ns() // 10**9):
            return HttpResponse.from_json({"message": "the signature is invalid"}, status=401)
        key = request.headers["idempotency-key"]
        if key in self.messages:
            self.again.append(key)
        self.messages[key] = json.loads(request.body)
        return HttpResponse(status=204)
