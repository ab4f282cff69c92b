"""Find the user's Docker installation, and call the Engine's HTTP API.

A local socket is opened directly. Any other Engine (TLS, SSH, a context) is reached through ``docker system dial-stdio``, so
that keys and certificates work exactly as they do for the user's own ``docker``.
"""

import asyncio
import contextlib
import json
import os
import re
import shutil
import socket
import ssl
from collections.abc import AsyncIterator, Collection, Mapping
from http import HTTPStatus
from typing import Any, Final

import httpcore2
import httpx2

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands.tools import capture_output
from meshkit_chaos.environments.network.http_clients import MemberTransport
from meshkit_chaos.environments.network.isolated.client import Streams

_ENGINE_VARIABLES: Final = ("DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_TLS", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH")
_INSTALL_HINT: Final = "see https://docs.docker.com/compose/install/"


async def detect_engine() -> dict[str, str]:
    """Return environment variables, such as ``DOCKER_HOST``, that select the Docker Engine which is currently in use.

    The variables keep selecting that Docker Engine after a later ``docker context use``.
    """
    chosen = {name: os.environ[name] for name in _ENGINE_VARIABLES if os.environ.get(name)}
    if "DOCKER_HOST" in chosen:
        return {name: text for name, text in chosen.items() if name != "DOCKER_CONTEXT"}
    name, address = await _inspect_context(chosen)
    return {"DOCKER_HOST": address} if address.startswith("unix://") else {"DOCKER_CONTEXT": name}


async def find_engine_address(engine: Mapping[str, str]) -> str:
    """Return the address of the Docker Engine that the variables in ``engine`` select, in ``DOCKER_HOST`` format."""
    return engine.get("DOCKER_HOST") or (await _inspect_context(engine))[1]


async def _inspect_context(engine: Mapping[str, str]) -> tuple[str, str]:
    """Return the name and the daemon address of the Docker context that the variables in ``engine`` select."""
    output = await capture_output(
        ("docker", "context", "inspect"), what="`docker context inspect`", env=build_docker_env(engine)
    )
    try:
        context = json.loads(output)[0]
        return context["Name"], context["Endpoints"]["docker"]["Host"]
    except (ValueError, LookupError) as error:
        raise EnvironmentProblem("`docker context inspect` did not return an Engine address", hint="set DOCKER_HOST") from error


def build_docker_env(engine: Mapping[str, str]) -> dict[str, str]:
    """Return this process's environment variables, with those that select a Docker Engine replaced by ``engine``."""
    return {name: text for name, text in os.environ.items() if name not in _ENGINE_VARIABLES} | dict(engine)


async def find_compose(env: Mapping[str, str]) -> tuple[str, ...]:
    """Return the command that runs Compose: the Docker plugin, or else the standalone program.

    Raises EnvironmentProblem if Compose is missing or older than version 2.
    """
    for command in (("docker", "compose"), ("docker-compose",)):
        if shutil.which(command[0], path=env.get("PATH")) is None:
            continue
        try:
            version = (await capture_output((*command, "version", "--short"), what="Compose", env=env)).decode().strip()
        except EnvironmentProblem:
            continue
        if re.match(r"v?[01]\.", version):  # some distributions' newer builds report "dev"
            message = (
                f"{' '.join(command)} is version {version}, which cannot print a project as JSON; expected version 2 or later"
            )
            raise EnvironmentProblem(message, hint=_INSTALL_HINT)
        return command
    raise EnvironmentProblem("neither `docker compose` nor `docker-compose` is installed", hint=_INSTALL_HINT)


GONE: Final = (HTTPStatus.NOT_FOUND,)
GONE_OR_BUSY: Final = (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT)
API_VERSION: Final = "1.41"
"""The version of Docker Engine 20.10. Without a version, a newer Engine would respond in its newest format."""
_LIMITS: Final = httpx2.Limits(max_connections=32, max_keepalive_connections=16, keepalive_expiry=60)
_TIMEOUT_S: Final = 30
_MAX_OUTPUT_BYTES: Final = 2**20
_FRAME_HEADER_BYTES: Final = 8


class DockerEngine:
    """An HTTP API client for one Docker Engine. Every method raises EnvironmentProblem.

    ``variables`` are the environment variables that select the Docker Engine, as ``detect_engine`` returns them.
    """

    def __init__(self, variables: Mapping[str, str]) -> None:
        self.variables = dict(variables)
        self.name = variables.get("DOCKER_HOST") or f"context {variables.get('DOCKER_CONTEXT')}"
        self._version = ""
        self._is_podman = False
        self._dialers: list[asyncio.subprocess.Process] = []
        unused = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        transport = MemberTransport(tls=unused, limits=_LIMITS, connect=lambda _host, _port: self._connect())
        self._client = httpx2.AsyncClient(transport=transport, base_url="http://docker", trust_env=False, timeout=_TIMEOUT_S)

    async def request(
        self, method: str, path: str, /, *, body: object = None, allow: Collection[int] = (), **query: str | int
    ) -> httpx2.Response:
        """Send an API request to the Docker Engine and return the response.

        ``allow`` lists the error statuses that do not raise.
        """
        try:
            response = await self._client.request(method, await self._versioned(path), params=query, json=body)
        except httpx2.HTTPError as error:
            raise await self._unreachable_error(error) from error
        if response.is_error and response.status_code not in allow:
            raise EnvironmentProblem(f"Docker rejected {method} {path}: {_error_message(response)}")
        return response

    @contextlib.asynccontextmanager
    async def stream(
        self, method: str, path: str, /, *, content: AsyncIterator[bytes] | None = None, body: object = None, **query: str | int
    ) -> AsyncIterator[httpx2.Response]:
        """Send a request without a timeout, and yield the unread response. Both may be large."""
        try:
            path = await self._versioned(path)
            async with self._client.stream(method, path, params=query, content=content, json=body, timeout=None) as response:
                if response.is_error:
                    await response.aread()
                    raise EnvironmentProblem(f"Docker rejected {method} {path}: {_error_message(response)}")
                yield response
        except httpx2.HTTPError as error:
            raise await self._unreachable_error(error) from error

    async def _versioned(self, path: str) -> str:
        """Prefix a path with the API version. Raises httpx2.HTTPError."""
        if not self._version:
            response = (await self._client.get("/version")).raise_for_status()
            self._is_podman = "Libpod-Api-Version" in response.headers
            try:
                self._version = choose_api_version(response.json())
            except (ValueError, LookupError) as error:
                raise EnvironmentProblem(f"{self.name} is not a Docker Engine", hint="check DOCKER_HOST") from error
        return f"/v{self._version}{path}"

    async def is_podman(self) -> bool:
        """Return whether the Engine is Podman, behind its Docker-compatible socket."""
        if not self._version:
            await self.request("GET", "/_ping")
        return self._is_podman

    async def get(self, path: str, **query: str | int) -> Any:
        """Send a GET request and return the decoded JSON, or None if the resource does not exist."""
        response = await self.request("GET", path, body=None, allow=GONE, **query)
        return None if response.is_error else response.json()

    async def list_by_label(self, kind: str, label: str) -> list[dict[str, Any]]:
        """List the ``containers``, ``networks`` or ``volumes`` that have a label, given as NAME=VALUE."""
        filters = json.dumps({"label": [label]})
        if kind == "containers":
            return list(await self.get("/containers/json", all=1, filters=filters))
        found = await self.get(f"/{kind}", filters=filters)
        return list((found["Volumes"] if kind == "volumes" else found) or ())

    async def remove_container(self, container: str) -> None:
        """Remove a container with its anonymous volumes, and wait until it is gone.

        This also waits if another client had already started the removal.
        """
        path = f"/containers/{container}"
        if await self.is_podman():  # its Docker API waits for the grace period, and keeps a container that has helpers
            response = await self.request(
                "DELETE", f"/libpod{path}", allow=GONE_OR_BUSY, force=1, volumes=1, timeout=0, depend=1
            )
        else:
            response = await self.request("DELETE", path, allow=GONE_OR_BUSY, force=1, v=1)
        if response.status_code == HTTPStatus.CONFLICT:
            for _ in range(100):
                if await self.get(f"{path}/json") is None:
                    return
                await asyncio.sleep(0.05)
            raise EnvironmentProblem(f"Docker could not remove a container: {_error_message(response)}")

    @contextlib.asynccontextmanager
    async def attach(self, container: str) -> AsyncIterator[httpcore2.AsyncNetworkStream]:
        """Attach to a running container, and yield a stream to its stdin and from its multiplexed stdout."""
        path = f"/containers/{container}/attach?stream=1&stdin=1&stdout=1"
        try:
            async with self._client.stream(
                "POST", await self._versioned(path), headers={"Connection": "Upgrade", "Upgrade": "tcp"}
            ) as response:
                if response.status_code != HTTPStatus.SWITCHING_PROTOCOLS:
                    raise EnvironmentProblem(f"Docker could not attach to {container}: status {response.status_code}")
                yield response.extensions["network_stream"]
        except (httpx2.HTTPError, httpcore2.NetworkError) as error:
            raise await self._unreachable_error(error) from error

    async def execute(self, container: str, command: Mapping[str, object], output: bytearray) -> int:
        """Run a command in a container, append its multiplexed output to ``output``, and return its exit code."""
        body = {**command, "AttachStdout": True, "AttachStderr": True}
        path = f"/exec/{(await self.request('POST', f'/containers/{container}/exec', body=body)).json()['Id']}"
        async with self.stream("POST", f"{path}/start", body={}) as response:
            async for chunk in response.aiter_bytes():
                output += chunk[: _MAX_OUTPUT_BYTES - len(output)]
        while (code := (await self.request("GET", f"{path}/json")).json()["ExitCode"]) is None:  # noqa: ASYNC110  # no event
            await asyncio.sleep(0.05)
        return int(code)

    async def aclose(self) -> None:
        await self._client.aclose()
        for dialer in self._dialers:
            with contextlib.suppress(ProcessLookupError):
                dialer.kill()
            await dialer.communicate()
        self._dialers.clear()

    async def _connect(self) -> Streams:
        """Open a connection to the Docker Engine, by its Unix socket or through ``docker system dial-stdio``."""
        if self.name.startswith("unix://"):
            return await asyncio.open_unix_connection(self.name.removeprefix("unix://"))
        our_end, child_end = socket.socketpair()
        with our_end, child_end:
            dialer = await asyncio.create_subprocess_exec(
                *("docker", "system", "dial-stdio"),
                env=build_docker_env(self.variables),
                stdin=child_end.fileno(),
                stdout=child_end.fileno(),
                stderr=asyncio.subprocess.PIPE,
                start_new_session=True,  # Ctrl-C must not close the connection needed for rollback
            )
            self._dialers = [*(process for process in self._dialers if process.returncode is None), dialer]
            return await asyncio.open_unix_connection(sock=our_end.dup())

    async def _unreachable_error(self, error: Exception) -> EnvironmentProblem:
        """Build the error for an unresponsive Docker Engine, preferring the stderr of ``dial-stdio`` as the reason."""
        reason = str(error) or type(error).__name__
        if self._dialers and (errors := self._dialers[-1].stderr) is not None:
            with contextlib.suppress(TimeoutError, RuntimeError):  # still running, or another request is reading it
                reason = (await asyncio.wait_for(errors.read(), 0.5)).decode(errors="replace").strip() or reason
        hint = "start Docker, or select another Engine with DOCKER_HOST; `docker info` must work for this user"
        return EnvironmentProblem(f"the Docker Engine at {self.name} does not respond: {reason}", hint=hint)


def choose_api_version(engine: Mapping[str, str]) -> str:
    """Return the pinned API version, or the nearest one that an Engine with this response to ``/version`` accepts."""
    versions = (engine.get("MinAPIVersion", "1.0"), API_VERSION, engine["ApiVersion"])
    return sorted(versions, key=lambda version: tuple(map(int, version.split("."))))[1]


def _error_message(response: httpx2.Response) -> str:
    """Return the message in an error response of the Docker Engine, or else its status code."""
    try:
        return str(response.json()["message"])
    except ValueError, LookupError, TypeError:
        return f"status {response.status_code}"


def strip_frame_headers(data: bytes) -> bytes:
    """Return the payload of Docker's multiplexed output stream, which containers without a terminal produce.

    Each frame starts with an eight-byte header, whose last four bytes are the frame's length.
    """
    pieces, offset = [], 0
    while offset + _FRAME_HEADER_BYTES <= len(data):
        end = offset + _FRAME_HEADER_BYTES + int.from_bytes(data[offset + 4 : offset + _FRAME_HEADER_BYTES], "big")
        pieces.append(data[offset + _FRAME_HEADER_BYTES : end])
        offset = end
    return b"".join(pieces)
