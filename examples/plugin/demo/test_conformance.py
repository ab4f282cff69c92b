"""The example's fault and environment kind pass the conformance kit. Run this with pytest, after installing the package."""

from pathlib import Path

import pytest
from chaos_example.fault import HUNG_RESTART

from meshkit_chaos import conformance as kit

OPEN = kit.deploying(Path(__file__).with_name("web.yaml"))
ENVIRONMENT = kit.Case(open=OPEN, within_s=20)
FAULT = kit.Case(open=OPEN, fault=HUNG_RESTART, targets=("a",), within_s=20)


@pytest.mark.parametrize("check", kit.checks(ENVIRONMENT), ids=str)
def test_the_environment_conforms(check: kit.Check) -> None:
    """Each rule of the kit holds for the plug-in's environment."""
    kit.hold(check, ENVIRONMENT)


@pytest.mark.parametrize("check", kit.checks(FAULT), ids=str)
def test_the_fault_conforms(check: kit.Check) -> None:
    """Each rule of the kit holds for the plug-in's fault on the plug-in's environment."""
    kit.hold(check, FAULT)
