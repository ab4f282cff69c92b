"""The tables that choose what CI runs and retries name tests that exist."""

import pytest

from ci_selection import ONE_CASE, ONE_TEST_IN, QUICK_SAMPLES, SAMPLES, TESTS, TIMED


@pytest.mark.parametrize("name", SAMPLES | QUICK_SAMPLES)
def test_a_sampled_test_exists(name: str) -> None:
    """After a rename, CI would silently run the whole matrix again."""
    file, _, function = name.partition("::")
    assert f"def {function}(" in (TESTS / file).read_text(encoding="utf-8")


@pytest.mark.parametrize("beginning", sorted({*TIMED, *ONE_CASE, *ONE_TEST_IN}))
def test_a_listed_path_exists(beginning: str) -> None:
    """After a rename, a test would lose its retry, or CI would run all its cases."""
    assert any(TESTS.glob(f"{beginning}*"))
