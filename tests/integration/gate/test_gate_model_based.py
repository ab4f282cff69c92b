"""Model-based tests that the gate follows its ten rules, and that its advice opens it."""

import pytest

from tests.support.gate.life_model import BUTTONS, check_seeds
from tests.support.gate.policy_model import PolicyRepository
from tests.support.thoroughness import sweep_batches

IN_ALL, AT_A_TIME = 2000, 20
IN_CI = (17, 25, 34, 41, 71)
"""Together, these lives use every merge button and a void, and close the gate by rules 3 to 6. Each takes seconds, so the
other seeds run at night.
"""


def seed_batches(start, stop, *marks):
    spans = (range(first, min(first + AT_A_TIME, stop)) for first in range(start, stop, AT_A_TIME))
    return [pytest.param(seeds, marks=marks, id=f"{seeds.start}-{seeds.stop}") for seeds in spans]


@pytest.mark.parametrize(
    "seeds", [pytest.param(IN_CI, id="chosen"), *sweep_batches(seed_batches(0, IN_ALL, pytest.mark.nightly))]
)
def test_the_gate_agrees_with_the_oracle_and_has_no_dead_end(seeds):
    """The gate agrees with the oracle for every seed, and each batch includes both decisions and advice that was followed."""
    findings = check_seeds(seeds)
    assert findings.wrong == []
    assert min(findings.counts[name] for name in ("open", "closed", "followed")) > 0, findings.counts
    assert seeds != IN_CI or findings.counts.keys() >= {*BUTTONS, "voided", "rule 3", "rule 4", "rule 5", "rule 6"}


@pytest.mark.parametrize("seeds", [*seed_batches(18, 20), *seed_batches(20, 220, pytest.mark.nightly)])
def test_combinations_of_policy_options_have_no_dead_end(seeds):
    """Overrides can release every slow, flaky or broken build, and nothing else does."""
    findings = check_seeds(seeds, model=PolicyRepository)
    assert findings.wrong == []
    assert min(findings.counts[name] for name in ("open", "closed", "forbidden", "followed")) > 0, findings.counts
