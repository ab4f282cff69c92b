"""The requests that change the system's member list, or drain a member before it stops.

A rejected change is retried until it is accepted, and raises EnvironmentProblem on timeout. No state is kept: member ids are
read from the list each time, so another process can continue after a crash.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Final

import httpx2

from meshkit_chaos.base.clock import Clock, SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.environments.templates import render
from meshkit_chaos.faults import Membership
from meshkit_chaos.scenario.environment.model import (
    DrainSettings,
    EnvironmentDescription,
    MembershipCall,
    MembershipDescription,
)
from meshkit_chaos.slo import Check, CheckResult, Duration
from meshkit_chaos.slo.json_path import value_at

# Drain a member before a graceful stop, so that it hands over its work while it still responds.
#
# Raises EnvironmentProblem if the member rejects the request or is not drained in time, because stopping it then would not test
# a graceful stop.

_POLL_INTERVAL_S: Final = 0.05
_RESPONSE_TIMEOUT: Final = Duration(2 * 10**9)
RunCheck = Callable[[str, Check, Duration], Awaitable[CheckResult]]


async def drain(member: str, settings: DrainSettings | None, check_member: RunCheck, clock: Clock | None = None) -> None:
    """Send a member the drain request and, if the settings have an ``until`` check, wait until it passes.

    Returns at once if ``settings`` is None. Raises EnvironmentProblem if the request is rejected or draining times out.
    """
    if settings is None:
        return
    response = await check_member(member, settings.check, settings.within)
    if not response.ok:
        raise EnvironmentProblem(
            f"member {member} rejected the request to drain: {response.detail}",
            hint="check the `drain` settings in the environment file",
        )
    clock = clock or SystemClock()
    deadline = clock.monotonic_ns() + settings.within.ns
    while (
        settings.until is not None
        and not (result := await check_member(member, settings.until, min(settings.within, _RESPONSE_TIMEOUT))).ok
    ):
        if clock.monotonic_ns() >= deadline:
            raise EnvironmentProblem(
                f"member {member} was not drained within {settings.within}: {result.detail}",
                hint="increase `drain.within` in the environment file",
            )
        await asyncio.sleep(_POLL_INTERVAL_S)


_LIST_TIMEOUT_S: Final = 0.5
_CHANGE_TIMEOUT_S: Final = 3.0
"""The limits of one request. They grow in proportion if ``membership.within`` exceeds its default."""
_USUAL_WITHIN_S: Final = 30
_RETRY_INTERVAL_S: Final = 0.1
_MAX_QUOTED_LENGTH: Final = 200
MemberIds = Mapping[str, str]
"""The id by which the system under test knows each member, by member name."""


class _RequestFailed(Exception):
    """A member gave no usable response to a membership request."""


class MembershipClient:
    """An HTTP client that lists, adds and removes members in the cluster's own member list.

    ``up`` returns the members that can be queried now, with the one most likely to respond first.
    """

    def __init__(
        self,
        description: MembershipDescription,
        *,
        values: Mapping[str, Mapping[str, str]],
        up: Callable[[], Sequence[str]],
        secrets: Secrets,
        client: httpx2.AsyncClient,
    ) -> None:
        self._settings = description
        self._patience = max(1, description.within.seconds / _USUAL_WITHIN_S)
        self._values = values
        self._up = up
        self._secrets = secrets
        self._client = client

    @classmethod
    def from_description(
        cls,
        environment: EnvironmentDescription,
        specs: Mapping[str, MemberSpec],
        *,
        up: Callable[[], Sequence[str]],
        secrets: Secrets,
        client: httpx2.AsyncClient,
    ) -> MembershipClient:
        """Create a client for an environment's members, excluding its clients and dependencies.

        Raises EnvironmentProblem if the environment file has no ``membership`` section.
        """
        if environment.membership is None:
            raise EnvironmentProblem(
                f"environment {environment.name} does not define how members join and leave",
                hint="add `membership:` to the environment file",
            )
        values = {name: spec.values for name, spec in specs.items() if spec.is_mesh_member}

        def running_members() -> tuple[str, ...]:
            return tuple(name for name in up() if name in values)

        return cls(environment.membership, values=values, up=running_members, secrets=secrets, client=client)

    async def membership(self) -> dict[str, Membership]:
        """Return for each member whether it is in the cluster's member list, out of it, or unknown."""
        listed = await self.listed()
        return {member: "unknown" if listed is None else "in" if member in listed else "out" for member in self._values}

    async def listed(self) -> MemberIds | None:
        """Query all running members for the member list and return the first response, or None if none responds."""
        tasks = [asyncio.ensure_future(self._fetch_list_from(member)) for member in self._up()]
        try:
            for response in asyncio.as_completed(tasks):
                try:
                    return await response
                except _RequestFailed:
                    continue
            return None
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def is_listed(self, member: str) -> bool:
        """Return whether a member is in the cluster's member list.

        Raises EnvironmentProblem if no member responds in time.
        """
        try:
            async with asyncio.timeout(self._settings.within.seconds):
                while True:
                    listed = await self.listed()
                    if listed is not None:
                        return member in listed
                    await asyncio.sleep(_RETRY_INTERVAL_S)
        except TimeoutError:
            message = f"no other running member reported within {self._settings.within} whether {member} is a member"
            raise EnvironmentProblem(message) from None

    async def add(self, member: str) -> None:
        """Add a member to the cluster's member list, retrying until it is listed."""
        await self._change_membership(member, self._settings.add, present=True)

    async def remove(self, member: str) -> None:
        """Remove a member from the cluster's member list, retrying until it is no longer listed."""
        await self._change_membership(member, self._settings.remove, present=False)

    async def _change_membership(self, member: str, call: MembershipCall, *, present: bool) -> None:
        """Repeat a join or leave request until the member's presence in the list equals ``present``.

        The list is read before each request, because a request from a process that has died may have completed meanwhile.
        Raises EnvironmentProblem on timeout.
        """
        last_error = "no running member returned the member list"
        try:
            async with asyncio.timeout(self._settings.within.seconds):
                while True:
                    listed = await self.listed()
                    if listed is not None and (member in listed) == present:
                        return
                    if listed is not None:
                        last_error = await self._request_change(member, call, listed.get(member, "")) or last_error
                    await asyncio.sleep(_RETRY_INTERVAL_S)
        except TimeoutError:
            what = "join" if present else "leave"
            message = f"the cluster did not let {member} {what} within {self._settings.within}: {last_error}"
            raise EnvironmentProblem(
                message, hint="check that the other members still form a majority, which most systems require"
            ) from None

    async def _request_change(self, member: str, call: MembershipCall, member_id: str) -> str:
        """Send a membership change to each running member in turn until one accepts it.

        Returns the last error, or an empty string on success.
        """
        last_error = "no member is up"
        for peer in self._up():
            try:
                await self._send(
                    call, peer, {**self._values[member], "member.id": member_id}, within=_CHANGE_TIMEOUT_S * self._patience
                )
            except _RequestFailed as error:
                last_error = f"{peer}: {error}"
            else:
                return ""
        return last_error

    async def _fetch_list_from(self, peer: str) -> MemberIds:
        """Query one member for the member list. Raises _RequestFailed."""
        settings = self._settings.list
        response = await self._send(settings.call, peer, self._values[peer], within=_LIST_TIMEOUT_S * self._patience)
        entries = value_at(response, settings.entries)
        if not isinstance(entries, list):
            raise _RequestFailed(f"the response has no list {settings.entries}")
        found = {str(value_at(entry, settings.key)): str(value_at(entry, settings.id)) for entry in entries}
        keys = {member: self._secrets.reveal(render(settings.equals, values)) for member, values in self._values.items()}
        return {member: found[text] for member, text in keys.items() if text in found}

    async def _send(self, call: MembershipCall, peer: str, body_values: Mapping[str, str], *, within: float) -> Any:
        """Send a membership request to ``peer`` and return the parsed JSON response. Raises _RequestFailed."""
        url = self._secrets.reveal(render(call.url, self._values[peer]))
        body = self._secrets.reveal(render(call.body, body_values))
        try:
            async with asyncio.timeout(within):
                response = await self._client.request(call.method, url, content=body)
        except TimeoutError:
            raise _RequestFailed(f"no response within {within:g} s") from None
        except (httpx2.HTTPError, httpx2.InvalidURL, OSError, ExceptionGroup) as error:
            raise _RequestFailed(self._secrets.redactor.text(str(error) or type(error).__name__)) from None
        if not response.is_success:
            excerpt = self._secrets.redactor.text(response.text)[:_MAX_QUOTED_LENGTH]
            raise _RequestFailed(f"status {response.status_code}: {excerpt}")
        try:
            return json.loads(response.content)
        except ValueError, RecursionError:
            raise _RequestFailed("the response is not JSON") from None
