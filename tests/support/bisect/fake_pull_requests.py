"""A fake of GitHub's REST API for pull requests and their comments, as documented. It rejects any other request."""

import json
from dataclasses import dataclass, field
from typing import Any

from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request

TOKEN = "a-token-for-comments"


@dataclass
class FakePullRequests:
    """A fake pull request API. ``heads`` maps the number of each open pull request to its head commit."""

    heads: dict[int, str]
    comments: list[dict[str, Any]] = field(default_factory=list)

    def write(self, number: int, body: str, *, by: str) -> dict[str, Any]:
        self.comments.append({"id": len(self.comments), "pull": number, "body": body, "user": {"login": by}})
        return self.comments[-1]

    async def __call__(self, request: Request) -> HttpResponse:
        if request.headers.get("authorization") != f"Bearer {TOKEN}":
            return HttpResponse.from_json({"message": "Bad credentials"}, status=401)
        match request.method, request.path.removeprefix("/repos/acme/mesh/").split("/"), json.loads(request.body or "null"):
            case "GET", ["pulls"], None:
                pulls = [{"number": one, "head": {"sha": sha}, "html_url": f"/pull/{one}"} for one, sha in self.heads.items()]
                return _page(pulls, request)
            case "GET", ["issues", number, "comments"], None:
                return _page([one for one in self.comments if one["pull"] == int(number)], request)
            case "POST", ["issues", number, "comments"], {"body": str(body)} if len(body) <= 65_536:
                return HttpResponse.from_json(self.write(int(number), body, by="github-actions[bot]"), status=201)
            case "PATCH", ["issues", "comments", number], {"body": str(body)} if len(body) <= 65_536:
                self.comments[int(number)]["body"] = body
                return HttpResponse.from_json(self.comments[int(number)])
        return HttpResponse.from_json({"message": "Validation Failed"}, status=422)


def _page(items: list[Any], request: Request) -> HttpResponse:
    size, page = int(request.query.get("per_page", 30)), int(request.query.get("page", 1))
    return HttpResponse.from_json(items[(page - 1) * size : page * size])
