"""Starts, stops and observes threads as members. Each thread's name starts with the environment's marker."""

import os
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx2

from meshkit_chaos.base.clock import boot_id
from meshkit_chaos.environments.kinds.driver import Driver
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.state import EnvironmentState, save_state
from meshkit_chaos.faults import Kill, MemberState
from meshkit_chaos.plan import capabilities_of
from meshkit_chaos.slo import CheckResult
from meshkit_chaos.verdict.journal.events import MemberUp

from .kind import ThreadSettings


class Answering(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(self.server.answer.encode())


class Member(threading.Thread):
    def __init__(self, name, answer):
        super().__init__(name=name, daemon=True)
        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Answering)
        self.server.answer = answer

    def run(self):
        with self.server:
            self.server.serve_forever(0.01)

    def end(self):
        self.server.shutdown()
        self.join()


def find_member_threads(marker):
    """Return the threads of one environment, by member name."""
    return {one.name.removeprefix(marker): one for one in threading.enumerate() if one.name.startswith(marker)}


def end_all(marker):
    for thread in find_member_threads(marker).values():
        thread.end()
    return tuple(f"thread {name} is still there" for name in find_member_threads(marker))


class ThreadMesh:
    data_folder = ""
    same_boot = True

    def __init__(self, state, folder):
        self.state, self.marker, self.secrets = state, state.marker, Secrets.from_description(state.description)
        self._folder = folder
        self._names = self.capabilities().members
        self._answer = state.description.settings_as(ThreadSettings).answer
        self._client = httpx2.AsyncClient(trust_env=False)

    def capabilities(self):
        return capabilities_of(self.state.description)

    async def deploy(self):
        save_state(self._folder, self.state)
        for name in self._names:
            Member(self.marker + name, self._answer).start()
        return await self.members()

    async def members(self):
        return tuple(MemberUp(name=name, pid=0, binary="", binary_digest="", configuration_digest="") for name in self._names)

    async def pull(self, call):
        thread = find_member_threads(self.marker).get(call.member)
        if isinstance(call, Kill) and thread is not None:
            thread.end()
        elif not isinstance(call, Kill) and thread is None:
            Member(self.marker + call.member, self._answer).start()

    async def observe(self):
        return {name: MemberState(up=name in find_member_threads(self.marker), paused=False) for name in self._names}

    async def check(self, member, check, within):
        """Run the only check that a thread supports, whichever check was requested."""
        try:
            port = find_member_threads(self.marker)[member].server.server_port
            answer = await self._client.get(f"http://127.0.0.1:{port}", timeout=within.seconds)
        except KeyError, httpx2.HTTPError:
            return CheckResult(ok=False, detail="no response")
        return CheckResult(ok=answer.text == self._answer, detail=answer.text)

    def scrape_targets(self):
        return {}

    def client(self):
        return self._client

    async def teardown(self):
        return end_all(self.marker)

    async def close(self):
        await self._client.aclose()


class ThreadDriver(Driver):
    watched = False

    def prepare_deployment(self, request):
        state = EnvironmentState(
            id=request.id,
            marker=request.marker,
            owner=os.getuid(),
            boot=boot_id(),
            data="",
            description=request.description,
            members=(),
        )
        return ThreadMesh(state, request.folder)

    def open(self, state, folder):
        return ThreadMesh(state, folder)

    async def sweep(self, description, *, marker, data):
        return end_all(marker)


DRIVER = ThreadDriver()
