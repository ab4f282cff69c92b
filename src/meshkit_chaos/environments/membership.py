"""Read and change the member list that the system under test keeps, through any member that is up.

A rejected change is retried until it is accepted, and raises EnvironmentProblem on timeout. No state is kept: member ids are
read from the list each time, so another process can continue after a crash.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import httpx2

from meshkit_chaos.environments.secrets import Secrets
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.environments.templates import render
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import Membership
from meshkit_chaos.scenario.environment import EnvironmentDescription, MembershipCall, MembershipDescription
from meshkit_chaos.slo.json_path import value_at

_LOOK_S: Final = 0.5
_CHANGE_S: Final = 3.0
_AGAIN_S: Final = 0.1
_QUOTED: Final = 200
Listed = Mapping[str, str]
"""The id by which the system under test knows each member, by member name."""


class _Refused(Exception):
    """A member gave no usable response to a membership request."""


class Roster:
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
        self._how = description
        self._values = values
        self._up = up
        self._secrets = secrets
        self._client = client

    @classmethod
    def of(
        cls,
        environment: EnvironmentDescription,
        specs: Mapping[str, MemberSpec],
        *,
        up: Callable[[], Sequence[str]],
        secrets: Secrets,
        client: httpx2.AsyncClient,
    ) -> Roster:
        """Create a client for an environment's members, excluding its clients and dependencies.

        Raises EnvironmentProblem if the environment file has no ``membership`` section.
        """
        if environment.membership is None:
            raise EnvironmentProblem(
                f"environment {environment.name} does not define how members join and leave",
                hint="add `membership:` to the environment file",
            )
        values = {name: spec.values for name, spec in specs.items() if spec.of_mesh}

        def asked() -> tuple[str, ...]:
            return tuple(name for name in up() if name in values)

        return cls(environment.membership, values=values, up=asked, secrets=secrets, client=client)

    async def membership(self) -> dict[str, Membership]:
        """Return for each member whether it is in the cluster's member list, out of it, or unknown."""
        listed = await self.listed()
        return {member: "unknown" if listed is None else "in" if member in listed else "out" for member in self._values}

    async def listed(self) -> Listed | None:
        """Query all running members for the member list and return the first response, or None if none responds."""
        asking = [asyncio.ensure_future(self._list(member)) for member in self._up()]
        try:
            for answer in asyncio.as_completed(asking):
                try:
                    return await answer
                except _Refused:
                    continue
            return None
        finally:
            for task in asking:
                task.cancel()
            await asyncio.gather(*asking, return_exceptions=True)

    async def has(self, member: str) -> bool:
        """Return whether a member is in the cluster's member list.

        Raises EnvironmentProblem if no member responds in time.
        """
        try:
            async with asyncio.timeout(self._how.within.seconds):
                while True:
                    listed = await self.listed()
                    if listed is not None:
                        return member in listed
                    await asyncio.sleep(_AGAIN_S)
        except TimeoutError:
            said = f"no other running member reported within {self._how.within} whether {member} is a member"
            raise EnvironmentProblem(said) from None

    async def add(self, member: str) -> None:
        """Add a member to the cluster's member list, retrying until it is listed."""
        await self._change(member, self._how.add, wanted=True)

    async def remove(self, member: str) -> None:
        """Remove a member from the cluster's member list, retrying until it is no longer listed."""
        await self._change(member, self._how.remove, wanted=False)

    async def _change(self, member: str, call: MembershipCall, *, wanted: bool) -> None:
        """Repeat a join or leave request until the member's presence in the list equals ``present``.

        The list is read before each request, because a request from a process that has died may have completed meanwhile.
        Raises EnvironmentProblem on timeout.
        """
        last = "no running member returned the member list"
        try:
            async with asyncio.timeout(self._how.within.seconds):
                while True:
                    listed = await self.listed()
                    if listed is not None and (member in listed) == wanted:
                        return
                    if listed is not None:
                        last = await self._ask(member, call, listed.get(member, "")) or last
                    await asyncio.sleep(_AGAIN_S)
        except TimeoutError:
            what = "join" if wanted else "leave"
            said = f"the cluster did not let {member} {what} within {self._how.within}: {last}"
            raise EnvironmentProblem(
                said, hint="check that the other members still form a majority, which most systems require"
            ) from None

    async def _ask(self, member: str, call: MembershipCall, known_by: str) -> str:
        """Send a membership change to each running member in turn until one accepts it.

        Returns the last error, or an empty string on success.
        """
        last = "no member is up"
        for asked in self._up():
            try:
                await self._send(call, asked, {**self._values[member], "member.id": known_by}, within=_CHANGE_S)
            except _Refused as refusal:
                last = f"{asked}: {refusal}"
            else:
                return ""
        return last

    async def _list(self, asked: str) -> Listed:
        """Query one member for the member list. Raises _RequestFailed."""
        how = self._how.list
        answer = await self._send(how.call, asked, self._values[asked], within=_LOOK_S)
        entries = value_at(answer, how.entries)
        if not isinstance(entries, list):
            raise _Refused(f"the response has no list {how.entries}")
        found = {str(value_at(entry, how.key)): str(value_at(entry, how.id)) for entry in entries}
        whose = {member: self._secrets.reveal(render(how.equals, values)) for member, values in self._values.items()}
        return {member: found[text] for member, text in whose.items() if text in found}

    async def _send(self, call: MembershipCall, asked: str, about: Mapping[str, str], *, within: float) -> Any:
        """Send a membership request to ``peer`` and return the parsed JSON response. Raises _RequestFailed."""
        url = self._secrets.reveal(render(call.url, self._values[asked]))
        body = self._secrets.reveal(render(call.body, about))
        try:
            async with asyncio.timeout(within):
                answer = await self._client.request(call.method, url, content=body)
        except TimeoutError:
            raise _Refused(f"no response within {within:g} s") from None
        except (httpx2.HTTPError, httpx2.InvalidURL, OSError, ExceptionGroup) as error:
            raise _Refused(self._secrets.redactor.text(str(error) or type(error).__name__)) from None
        if not answer.is_success:
            said = self._secrets.redactor.text(answer.text[:_QUOTED])
            raise _Refused(f"status {answer.status_code}: {said}")
        try:
            return json.loads(answer.content)
        except (ValueError, RecursionError):
            raise _Refused("the response is not JSON") from None
