"""The data sources and the token of the fake Grafana."""

from meshkit_chaos.environments.network.loopback_server import Handler, HttpResponse, Request
from tests.support.environments.sampling.fake_grafana import Datasource

TOKEN = "glsa_a-service-account"
SOURCES = (Datasource(uid="abc", name="Prometheus"), Datasource(uid="pg", name="Postgres", type="postgres"))


def with_token(handler: Handler, token: str = TOKEN) -> Handler:
    """Return a handler that adds the bearer token, because the test client sends no headers of its own."""

    async def handle(request: Request) -> HttpResponse:
        headers = {**request.headers, "authorization": f"Bearer {token}"}
        return await handler(
            Request(method=request.method, path=request.path, query=request.query, headers=headers, body=request.body)
        )

    return handle
