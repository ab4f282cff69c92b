"""The rule of this tier: a test starts no process."""

import contextlib
import sys
from collections.abc import Generator, Iterator

import pytest

_STARTS_A_PROCESS = {"subprocess.Popen", "os.fork", "os.forkpty", "os.posix_spawn", "os.system"}
_running: list[pytest.Item] = []


def _reject_processes(event: str, arguments: tuple[object, ...]) -> None:
    if _running and event in _STARTS_A_PROCESS:
        pytest.fail(f"a unit test started a process, {arguments[:2]}: pass values instead, or move it to tests/integration")


sys.addaudithook(_reject_processes)


@pytest.fixture(scope="module", autouse=True)
def outside_the_checkout(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Work in an empty directory. In this project's checkout, commands would read its project file and run git."""
    with contextlib.chdir(tmp_path_factory.mktemp("empty")):
        yield


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None]:
    _running.append(item)
    return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown() -> Generator[None]:
    try:
        return (yield)
    finally:
        _running.clear()
