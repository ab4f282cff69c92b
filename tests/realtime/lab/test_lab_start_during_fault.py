"""Tests that starting an etcd member does not prolong another fault, which keeps that member from becoming ready."""

import pytest

from tests.support.lab.start_during_fault import STEPS, assert_passes


@pytest.mark.sample(1)
@pytest.mark.parametrize("steps", STEPS)
def test_a_process_starts_during_another_fault(sandbox, steps):
    """A wait for the member's readiness would time out and abort the run."""
    assert_passes(sandbox, "src/meshkit_chaos/packs/etcd/etcd-network.yaml", steps)
