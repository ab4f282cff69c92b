"""Tests for adding and removing members through a mesh's API: any live member is queried, and rejections are retried."""

import asyncio
import json
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx2
import pytest

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualTimeLoop, run_in_virtual_time
from meshkit_chaos.environments.members.membership import MembershipClient
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.scenario.environment.model import MembershipCall, MembershipDescription, MembershipList
from meshkit_chaos.slo import Duration

MEMBERSHIP = MembershipDescription(
    list=MembershipList(
        call=MembershipCall(url="http://${member.name}/list"), entries="all", id="id", key="at.0", equals="${member.name}:1"
    ),
    add=MembershipCall(url="http://${member.name}/add", body="${member.name}:1"),
    remove=MembershipCall(url="http://${member.name}/remove", body="${member.id}"),
    within=Duration(10**10),
)
NAMES = ("node-1", "node-10", "node-2")


@dataclass
class FakeMembershipApi(httpx2.AsyncBaseTransport):
    """A membership API with numeric ids. It rejects the first ``refusals`` changes, and ``silent`` members hang."""

    entries: dict[str, int] = field(default_factory=lambda: {f"{name}:1": number for number, name in enumerate(NAMES)})
    refusals: int = 0
    silent: set[str] = field(default_factory=set)
    changes: list[str] = field(default_factory=list)
    answer: str | None = None

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        body = (await request.aread()).decode()
        if request.url.host in self.silent:
            await asyncio.Event().wait()
        if request.url.path == "/list":
            listing = {"all": [{"id": number, "at": [where]} for where, number in self.entries.items()]}
            return httpx2.Response(200, text=self.answer if self.answer is not None else json.dumps(listing))
        self.changes.append(f"{request.url.host}{request.url.path} {body}")
        if self.refusals:
            self.refusals -= 1
            return httpx2.Response(503, text="unhealthy cluster")
        if request.url.path == "/add":
            self.entries[body] = 77
        else:
            self.entries = {where: number for where, number in self.entries.items() if str(number) != body}
        return httpx2.Response(200, text="{}")


def make_membership_client(book: FakeMembershipApi, *up: str) -> MembershipClient:
    values = {name: {"member.name": name} for name in NAMES}
    client = httpx2.AsyncClient(transport=book, trust_env=False)
    return MembershipClient(MEMBERSHIP, values=values, up=lambda: up, secrets=Secrets({}, folder=Path()), client=client)


def run_virtually(work: Coroutine[Any, Any, Any]) -> Any:
    return run_in_virtual_time(VirtualTimeLoop(), work)


def test_only_the_named_member_is_removed() -> None:
    """``node-1`` is not confused with ``node-10``, and the id to remove is read from the membership list."""
    book = FakeMembershipApi()
    run_virtually(make_membership_client(book, "node-2").remove("node-1"))
    assert book.changes == ["node-2/remove 0"]
    assert set(book.entries) == {"node-10:1", "node-2:1"}


@pytest.mark.parametrize("change", [lambda of: of.add("node-1"), lambda of: of.remove("node-3")], ids=["add", "remove"])
def test_redundant_change_sends_no_request(change: Callable[[MembershipClient], Coroutine[Any, Any, None]]) -> None:
    """Adding a listed member or removing an unlisted one changes nothing."""
    book = FakeMembershipApi()
    run_virtually(change(make_membership_client(book, "node-2")))
    assert book.changes == []


def test_rejected_change_is_retried_until_accepted() -> None:
    """A change is retried until the mesh is ready to accept it."""
    book = FakeMembershipApi(refusals=5)
    run_virtually(make_membership_client(book, "node-2").remove("node-1"))
    assert len(book.changes) == 6


def test_timeout_reports_the_last_rejection(golden) -> None:
    """If the mesh rejects a change until the timeout, the error quotes its last response."""
    with pytest.raises(EnvironmentProblem) as raised:
        run_virtually(make_membership_client(FakeMembershipApi(refusals=10**6), "node-2").remove("node-1"))
    assert str(raised.value) == golden


def test_one_responding_member_is_enough() -> None:
    """An unresponsive member does not block the change."""
    book = FakeMembershipApi(silent={"node-1"})
    run_virtually(make_membership_client(book, "node-1", "node-2").remove("node-10"))
    assert "node-10:1" not in book.entries


@pytest.mark.parametrize("answer", ["", "null", "[]", '{"all": {}}', '{"other": []}'])
def test_response_without_a_list_gives_unknown_membership(answer: str) -> None:
    """An unreadable response means unknown and never out, which would hide a member that is still listed."""
    assert set(run_virtually(make_membership_client(FakeMembershipApi(answer=answer), "node-2").membership()).values()) == {
        "unknown"
    }


def test_membership_is_unknown_when_no_member_is_up(golden) -> None:
    """With no member to query, membership is unknown, and removing or looking up a member is an error."""
    assert set(run_virtually(make_membership_client(FakeMembershipApi()).membership()).values()) == {"unknown"}
    with pytest.raises(EnvironmentProblem) as raised:
        run_virtually(make_membership_client(FakeMembershipApi()).remove("node-1"))
    assert str(raised.value) == golden
    with pytest.raises(EnvironmentProblem) as raised:
        run_virtually(make_membership_client(FakeMembershipApi()).is_listed("node-1"))
    assert str(raised.value) == golden


def test_members_are_reported_as_in_or_out() -> None:
    """Each member of the environment is reported as either in or out of the list."""
    book = FakeMembershipApi()
    del book.entries["node-10:1"]
    assert run_virtually(make_membership_client(book, "node-2").membership()) == {
        "node-1": "in",
        "node-10": "out",
        "node-2": "in",
    }
