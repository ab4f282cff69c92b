"""The example's fault and environment kind pass the conformance kit. Run this with pytest, after installing the package."""

from pathlib import Path

import pytest
from chaos_example.fault import HUNG_RESTART

from meshkit_chaos import conformance as kit

CASE = kit.Case(open=kit.deploying(Path(__file__).with_name("web.yaml")), fault=HUNG_RESTART, targets=("a",), within_s=20)


@pytest.mark.parametrize("check", kit.checks(CASE), ids=str)
def test_the_fault_and_the_environment_conform(check: kit.Check) -> None:
    """Each rule of the kit holds for the plug-in's fault on the plug-in's environment."""
    kit.hold(check, CASE)
