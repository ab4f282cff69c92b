"""The pytest plug-in: fixtures that start an environment and run scenarios as tests.

pytest loads this module in every project that has the package installed, so the API is imported only when a fixture is used.
"""

import itertools
import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from meshkit_chaos.api import Environment, Result


@pytest.fixture
def chaos_environment() -> Iterator[Callable[..., Environment]]:
    """Start environments for one test: ``chaos_environment("etcd-lab.yaml")``. They are torn down when the test ends.

    Takes the arguments of ``meshkit_chaos.api.start_environment``.
    """
    from meshkit_chaos import api  # noqa: PLC0415  # see the module docstring

    with ExitStack() as running:

        def start(file: str | os.PathLike[str], **options: Any) -> Environment:
            __tracebackhide__ = True
            try:
                return running.enter_context(api.start_environment(file, **options))
            except api.ChaosError as error:
                raise pytest.fail.Exception(error.with_hint, pytrace=False) from None

        yield start


@pytest.fixture
def chaos_run(request: pytest.FixtureRequest, tmp_path: Path) -> Callable[..., Result]:
    """Run scenarios and fail the test unless all of them pass: ``chaos_run("leader-killed")``.

    Takes the arguments of ``meshkit_chaos.api.run``. A failure shows the verdict table and the path of the HTML report. The
    path is also in the test's JUnit properties, as ``chaos_report``.
    """
    from meshkit_chaos import api  # noqa: PLC0415  # see the module docstring

    numbers = itertools.count(1)

    def run(*scenarios: str, **options: Any) -> Result:
        """Run the given scenarios and return their result, failing the current pytest test unless all of them pass."""
        __tracebackhide__ = True
        options.setdefault("out", tmp_path / f"chaos-results-{next(numbers)}")
        try:
            result = api.run(*scenarios, **options)
        except api.ChaosError as error:
            raise pytest.fail.Exception(error.with_hint, pytrace=False) from None
        if result.report is not None:
            request.node.user_properties.append(("chaos_report", str(result.report)))
        if not result.passed:
            dirty = ", and the environment was left dirty" if result.exit_code == api.EnvironmentDirty.exit_code else ""
            pytest.fail(f"the chaos verdict is {result.verdict}{dirty}\n\n{result.summary}", pytrace=False)
        return result

    return run
