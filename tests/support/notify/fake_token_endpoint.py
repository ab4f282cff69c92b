"""An OAuth 2 token endpoint that checks requests against RFC 6749. Never compared with a live service."""

import secrets
from dataclasses import dataclass, field

from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request

CLIENT_ID = "chaos-client"
CLIENT_SECRET = "s3cret~with+odd&characters=/"
REFRESH_TOKEN = "1//refresh-token-value"
SCOPE = "https://outlook.office365.com/.default"


@dataclass(slots=True, kw_only=True)
class FakeTokenEndpoint:
    """A token endpoint that supports only ``grant``, and adds each token that it issues to ``valid``."""

    valid: set[str]
    grant: str = "client_credentials"
    token_length: int = 2000
    expires_in: object = 3599
    issued: list[str] = field(default_factory=list)

    async def __call__(self, request: Request) -> HttpResponse:
        if (request.method, request.path) != ("POST", "/token"):
            return HttpResponse(status=404)
        if error := self._error(request):
            status = 401 if error == "invalid_client" else 400
            return HttpResponse.from_json(
                {"error": error, "error_description": f"rejected {request.body.decode()}"}, status=status
            )
        token = f"header.{secrets.token_urlsafe(self.token_length)}"[: self.token_length]
        self.valid.add(token)
        self.issued.append(token)
        return HttpResponse.from_json({"access_token": token, "token_type": "Bearer", "expires_in": self.expires_in})

    def _error(self, request: Request) -> str:
        form = request.form
        if request.headers.get("content-type") != "application/x-www-form-urlencoded" or request.query:
            return "invalid_request"
        if form.get("grant_type") != self.grant:
            return "unsupported_grant_type"
        if (form.get("client_id"), form.get("client_secret")) != (CLIENT_ID, CLIENT_SECRET):
            return "invalid_client"
        if self.grant == "refresh_token":
            return "" if form.get("refresh_token") == REFRESH_TOKEN else "invalid_grant"
        return "" if form.get("scope") == SCOPE else "invalid_scope"
