"""The conformance kit on the simulated mesh, with every fault of the catalogue that can affect it."""

import pytest

from meshkit_chaos import conformance as kit
from meshkit_chaos.faults import CATALOGUE
from tests.support.conformance.conformance_cases import (
    run_in_new_virtual_loop,
    simulated,
    simulated_case,
)

NOT_SIMULATED = {"bandwidth", "dns-failure"}
"""Faults that cannot affect the simulated mesh, whose packets have no size and which resolves no names."""


SIMULATED = kit.Case(open=simulated, run=run_in_new_virtual_loop)


@pytest.mark.parametrize("check", kit.checks(SIMULATED), ids=str)
def test_simulated_mesh_passes_conformance_checks(check: kit.Check) -> None:
    """The public simulated environment meets the same contract as every other environment."""
    kit.hold(check, SIMULATED)


@pytest.mark.parametrize(
    ("kind", "check"),
    [
        pytest.param(kind, check, id=f"{kind}: {check}")
        for kind in CATALOGUE
        if kind not in NOT_SIMULATED and not CATALOGUE[kind].drains
        for check in kit.checks(simulated_case(kind))
    ],
)
def test_every_fault_passes_conformance_checks(kind: str, check: kit.Check) -> None:
    """Each kind of fault does what it declares, takes effect, and can be reverted from any state."""
    kit.hold(check, simulated_case(kind))
