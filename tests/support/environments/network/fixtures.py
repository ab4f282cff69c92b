"""Fixtures that create real isolated networks and check that nothing of them is left."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.commands.processes import kill_all
from meshkit_chaos.environments.kinds.process.launcher import marker_variables as marks
from meshkit_chaos.environments.network.isolated.client import IsolatedNetwork as Lab
from meshkit_chaos.environments.network.isolated.client import require_network_support as refuse_where_impossible
from meshkit_chaos.environments.network.isolated.messages import assign_addresses as addresses
from meshkit_chaos.faults import SWITCH, Unshape
from meshkit_chaos.scenario.environment.model import NetworkSettings as Network
from tests.support.environments.network.network_traces import NetworkTraces

NAMES = ("a", "b", "c")
type WithLab[T] = Callable[[Callable[[Lab], Awaitable[T]]], T]


@pytest.fixture(scope="session")
def possible() -> None:
    """Skip the test, with the reason, if this machine cannot create an isolated network."""
    try:
        refuse_where_impossible(Network())
    except CannotRun as error:
        pytest.skip(error.message)


@contextmanager
def isolated_network_in(folder: Path) -> Iterator[Lab]:
    """Start an isolated network of three members with its own marker, and check afterwards that nothing is left."""
    lab = Lab(folder, addresses(str(folder), NAMES))
    process, _ = asyncio.run(lab.start(Network(), variables=marks(str(folder), SWITCH)))
    traces = NetworkTraces.of(str(folder))
    try:
        yield lab
    finally:
        kill_all(str(folder), within_s=2)
        process.wait()
        traces.assert_gone()


@pytest.fixture
def with_new_lab[T](possible: None, tmp_path_factory: pytest.TempPathFactory) -> WithLab[T]:
    """Return a function that runs ``work`` on a new isolated network."""

    def execute(work: Callable[[Lab], Awaitable[T]]) -> T:
        with isolated_network_in(tmp_path_factory.mktemp("lab")) as lab:
            return asyncio.run(work(lab))

    return execute


@pytest.fixture(scope="module")
def shared_lab(possible: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with isolated_network_in(tmp_path_factory.mktemp("lab")) as lab:
        yield lab


@pytest.fixture
def with_lab[T](shared_lab: Lab) -> WithLab[T]:
    """Return a function that runs ``work`` on the shared network, cleared of layers.

    A test that may leave packets in flight must use ``with_new_lab`` instead.
    """

    async def unshaped(work: Callable[[Lab], Awaitable[T]]) -> T:
        for member, layers in (await shared_lab.active_layers()).items():
            for layer in layers:
                await shared_lab.change(Unshape(member=member, layer=layer))
        return await work(shared_lab)

    return lambda work: asyncio.run(unshaped(work))
