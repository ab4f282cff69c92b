"""A fake three-member system on loopback whose outage times are known to the millisecond.

The kill and start actions touch files. A member's responses are computed from the modification times of those files, so no
state needs synchronising and an outage lasts exactly as long as the test specifies.
"""

import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request, serve_on_loopback

MEMBERS = ("n1", "n2", "n3")
_ENVIRONMENT = """version: 1
name: {name}
kind: attached
host: 127.0.0.1
members: [{members}]
levers:
  kill: {{do: [touch, "${{member.name}}.killed"], undo_with: start}}
  start: {{do: [touch, "${{member.name}}.started"]}}
observe:
  up: {{command: [test, "${{member.name}}.started", -nt, "${{member.name}}.killed"]}}
  identity: {{command: [stat, -c, "%y", "${{member.name}}.started"]}}
ready: {{http: {{url: "http://${{member.host}}:${{member.port.http}}/ready"}}, within: 20s}}
roles:
  leader: {{http: {{url: "http://${{member.host}}:${{member.port.http}}/role", path: role, equals: leader}}}}
metrics:
  prometheus: {prometheus}
"""


@dataclass(kw_only=True)
class KnownMesh:
    """A fake system that has no leader for ``leaderless`` seconds after a kill, and omits the ``hidden`` metrics."""

    folder: Path
    leaderless: float
    hidden: tuple[str, ...] = ()
    addresses: dict[str, str] = field(default_factory=dict)
    together: str = ""

    def __post_init__(self) -> None:
        self.folder.mkdir()
        for member in MEMBERS:
            (self.folder / f"{member}.started").touch()

    def _touched(self, member: str, what: str) -> float:
        try:
            return (self.folder / f"{member}.{what}").stat().st_mtime
        except FileNotFoundError:
            return 0.0

    def is_up(self, member: str) -> bool:
        return self._touched(member, "started") > self._touched(member, "killed")

    def leads(self, member: str) -> bool:
        """Return whether a member is the leader: n1 until it is first killed, and n2 after the election."""
        killed = self._touched("n1", "killed")
        return member == ("n1" if not killed else "n2" if SystemClock().wall_ns() / 10**9 >= killed + self.leaderless else "")

    def page(self, member: str, **labels: str) -> str:
        """Return the metrics page of a member."""
        given = "{" + ",".join(f'{name}="{value}"' for name, value in labels.items()) + "}" if labels else ""
        values = {"known_leads": int(self.leads(member)), "known_synced": 1}
        return "".join(f"{name}{given} {value}\n" for name, value in values.items() if name not in self.hidden)

    def of_member(self, member: str) -> Callable[[Request], Awaitable[HttpResponse]]:
        async def answer(request: Request) -> HttpResponse:
            if not self.is_up(member):
                return HttpResponse(status=503)
            if request.path == "/metrics":
                return _text(self.page(member))
            return HttpResponse(body=json.dumps({"role": "leader" if self.leads(member) else "follower"}).encode())

        return answer

    async def of_all(self, request: Request) -> HttpResponse:
        """Serve one metrics page for all members that are up, like a shared exporter."""
        del request
        return _text("".join(self.page(member, node=member) for member in MEMBERS if self.is_up(member)))

    def describe(self, prometheus: str) -> None:
        """Write the environment file, with ``prometheus`` as the value of its ``prometheus`` key."""
        members = ", ".join(f"{{name: {name}, ports: {{http: {self.addresses[name].rpartition(':')[2]}}}}}" for name in MEMBERS)
        text = _ENVIRONMENT.format(name=self.folder.name, members=members, prometheus=prometheus)
        (self.folder / "mesh.yaml").write_text(text, encoding="utf-8")


def _text(page: str) -> HttpResponse:
    return HttpResponse(body=page.encode(), headers={"Content-Type": "text/plain; version=0.0.4"})


@asynccontextmanager
async def known_mesh(folder: Path, *, leaderless: float, hidden: tuple[str, ...] = ()) -> AsyncIterator[KnownMesh]:
    """Serve a ``KnownMesh`` for the duration of the context."""
    mesh = KnownMesh(folder=folder, leaderless=leaderless, hidden=hidden)
    async with AsyncExitStack() as stack:
        for member in MEMBERS:
            url = await stack.enter_async_context(serve_on_loopback(mesh.of_member(member)))
            mesh.addresses[member] = url.removeprefix("http://")
        mesh.together = (await stack.enter_async_context(serve_on_loopback(mesh.of_all))).removeprefix("http://")
        yield mesh
