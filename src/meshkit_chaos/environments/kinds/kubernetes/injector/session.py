"""Requests to a running helper container, through its standard input and output.

A request takes milliseconds, whereas starting a container takes seconds. Several processes can be attached to one helper, so
each request has a unique id.
"""

import asyncio
import contextlib
import math
import re
import uuid
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.context import ActionContext, fail_after
from meshkit_chaos.environments.kinds.kubernetes.client.resources import PODS
from meshkit_chaos.environments.kinds.kubernetes.client.streams import ChannelSocket
from meshkit_chaos.environments.kinds.kubernetes.injector.manifests import IDLE_S

_STDIN: Final = b"\0"
_STDOUT: Final = b"\1"
_RESPONSE: Final = re.compile(rb"([0-9a-f]{32}) begins\n(.*?)\1 ends with ([0-9]+)\n", re.DOTALL)


class HelperGone(EnvironmentProblem):
    """The connection to a helper ended before its response, or could not be opened."""


class HelperSession:
    """A connection to one helper container, which keeps it from exiting. Every method raises EnvironmentProblem."""

    def __init__(self, scope: ActionContext, *, namespace: str, pod: str, container: str) -> None:
        self.label, self.address = f"the helper {container} in pod {pod}", (namespace, pod, container)
        self._scope, self._loop = scope, asyncio.get_running_loop()
        self._target = f"{PODS.path(namespace, pod, 'attach')}?container={container}&stdin=true&stdout=true"
        self._outgoing = asyncio.Queue[bytes]()
        self._pending: dict[bytes, tuple[float, asyncio.Future[tuple[bytes, bytes]]]] = {}
        self.has_responded = False
        self._needed_until = 0.0
        self.problem = f"{self.label} has exited, or the connection to it broke"
        self._serving = asyncio.create_task(self._serve())

    @property
    def connected(self) -> bool:
        return not self._serving.done()

    @property
    def silent_for_s(self) -> float:
        """The age of the oldest request without a response."""
        return max((self._loop.time() - sent for sent, _ in self._pending.values() if self.connected), default=0)

    def keep_for(self, seconds: float) -> None:
        """Keep the helper running for this long, even if this process dies."""
        self._needed_until = self._loop.time() + seconds
        self._extend_lifetime()

    async def request(self, line: str) -> str:
        """Send a request, and return the helper's output. Requests are carried out in order, even if they are cancelled."""
        response = self._send(line)
        try:
            async with fail_after(self._scope.action_timeout, f"{self.label} did not respond", hint="check the node's kubelet"):
                await asyncio.wait((response, self._serving), return_when=asyncio.FIRST_COMPLETED)
        except EnvironmentProblem:
            await self.close()
            raise
        if not response.done():
            raise HelperGone(self.problem)
        output, code = (part.decode(errors="replace").strip() for part in response.result())
        if code != "0":
            lines = output.splitlines() or ["nothing"]
            reason = next((line for line in lines if "Error" in line), lines[-1])  # nft goes on to quote all its input
            raise EnvironmentProblem(f"{self.label} reported: {reason[:200]}")
        return output

    async def wait_until_closed(self, seconds: float) -> None:
        await asyncio.wait((self._serving,), timeout=seconds)

    async def close(self) -> None:
        self._serving.cancel()
        await asyncio.gather(self._serving, return_exceptions=True)

    def _send(self, line: str) -> asyncio.Future[tuple[bytes, bytes]]:
        request = uuid.uuid4().hex.encode()
        self._pending[request] = (self._loop.time(), self._loop.create_future())
        self._outgoing.put_nowait(b"%s %s\n" % (request, line.encode()))
        return self._pending[request][1]

    def _extend_lifetime(self) -> None:
        self._send(f"end_in {max(IDLE_S, math.ceil(self._needed_until - self._loop.time()))}")

    async def _serve(self) -> None:
        """Attach to the helper, and carry requests and responses until the connection ends."""
        try:
            websocket = await ChannelSocket.open(self._scope.api.connection, self._target, what=f"attaching to {self.label}")
        except EnvironmentProblem as error:
            self.problem = error.with_hint
            return
        async with contextlib.aclosing(websocket):
            tasks = [asyncio.create_task(one) for one in (self._write(websocket), self._read(websocket), self._keep_alive())]
            try:
                await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for task in tasks:
                    task.cancel()
                await asyncio.gather(*tasks, return_exceptions=True)

    async def _write(self, websocket: ChannelSocket) -> None:
        while True:
            await websocket.send(_STDIN, await self._outgoing.get())

    async def _read(self, websocket: ChannelSocket) -> None:
        received = b""
        async for channel, data in websocket.messages():
            received += data if channel == _STDOUT else b""
            while b" ends with " in received and (found := _RESPONSE.search(received)):
                received, self.has_responded = received[found.end() :], True
                if found[1] in self._pending:
                    self._pending.pop(found[1])[1].set_result((found[2], found[3]))

    async def _keep_alive(self) -> None:
        while True:
            self._extend_lifetime()
            await asyncio.sleep(IDLE_S / 6)
