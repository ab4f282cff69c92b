"""Which cases of a matrix run, and how many examples a property test tries. ``make nightly`` runs all of both."""

import os
from collections.abc import Iterable, Sequence
from itertools import groupby
from typing import Final

import pytest

THOROUGH: Final = "MESHKIT_CHAOS_THOROUGH"
"""Set it to 1 for all cases and examples."""
SWEEP: Final = "MESHKIT_CHAOS_SWEEP"
"""A number that chooses which tenth of each long sweep of seeds ``make nightly`` runs."""
SAMPLE_PROBLEM: Final = pytest.StashKey[str]()
_LEAST: Final = 3


def thorough() -> bool:
    return os.environ.get(THOROUGH, "") not in ("", "0")


def examples(full_count: int) -> int:
    """Return a tenth of a property test's examples, or all of them in a thorough run. They are the same each time."""
    return full_count if thorough() else min(full_count, max(_LEAST, full_count // 10))


def sample_cases[T](cases: Iterable[T]) -> list[T]:
    """Return every third case of a table of similar, expensive cases, or all cases in a thorough run."""
    return list(cases)[:: 1 if thorough() else 3]


def sweep_batches[T](batches: Sequence[T]) -> Sequence[T]:
    """Return the tenth of a sweep that ``SWEEP`` chooses. Any ten consecutive numbers cover the whole sweep."""
    return batches[int(os.environ.get(SWEEP) or 0) % 10 :: 10]


def omitted_cases(items: Iterable[pytest.Item]) -> set[pytest.Item]:
    """Return the cases that are marked ``nightly`` or are outside their ``sample``. A wrong choice makes its test fail."""
    omitted = set()
    for _, group in groupby(sorted(items, key=_test_of), key=_test_of):
        cases = list(group)
        if problem := _find_problem(cases):
            kept, cases[0].stash[SAMPLE_PROBLEM] = cases[:1], problem
        else:
            kept = _sample([case for case in cases if not case.get_closest_marker("nightly")])
        omitted |= set(cases) - set(kept)
    return omitted


def _find_problem(cases: Sequence[pytest.Item]) -> str:
    ids = [_id_of(case) for case in cases if not case.get_closest_marker("nightly")]
    if not ids:
        return "every case is marked nightly, so CI would never run this test: unmark one, or move it to tests/soak"
    marker = cases[0].get_closest_marker("sample")
    unknown = [name for name in (marker.args if marker else ()) if isinstance(name, str) and name not in ids]
    is_complete = not cases[0].config.getoption("lf", default=False)  # --last-failed collects only some cases
    return f"the sample names {unknown}, but the cases are {ids}" if unknown and is_complete else ""


def _id_of(case: pytest.Item) -> str:
    return case.callspec.id if hasattr(case, "callspec") else ""


def _test_of(case: pytest.Item) -> str:
    return case.nodeid.partition("[")[0]


def _sample(cases: Sequence[pytest.Item]) -> Sequence[pytest.Item]:
    """Apply ``sample(3)``, which means three evenly spaced cases, or ``sample("an-id", "another-id")``."""
    marker = cases[0].get_closest_marker("sample") if cases else None
    match marker and marker.args:
        case None:
            return cases
        case [int(count)]:
            return [cases[number * len(cases) // count] for number in range(count)]
        case ids:
            return [case for case in cases if _id_of(case) in ids]
