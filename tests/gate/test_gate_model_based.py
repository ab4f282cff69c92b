"""Model-based tests that the gate never opens wrongly, that its advice opens it, and that a ticket's command reproduces."""

from __future__ import annotations

from pathlib import Path

import pytest
from digest_model import HELPERS, DigestRepository
from environments_model import EnvironmentsRepository
from life_model import FAST, MESH, SLOW, check_seeds
from policy_model import PolicyRepository

from meshkit_chaos.gate.candidate_build_matching import Subject

QUICK, IN_CI, IN_ALL, AT_A_TIME = 3, 13, 2000, 20


def seed_batches(start, stop, *marks):
    spans = (range(first, min(first + AT_A_TIME, stop)) for first in range(start, stop, AT_A_TIME))
    return [pytest.param(seeds, marks=marks, id=f"{seeds.start}-{seeds.stop}") for seeds in spans]


@pytest.mark.parametrize(
    "seeds",
    [*seed_batches(0, QUICK), *seed_batches(QUICK, IN_CI, pytest.mark.slow), *seed_batches(IN_CI, IN_ALL, pytest.mark.nightly)],
)
def test_the_gate_agrees_with_the_oracle_and_has_no_dead_end(seeds):
    """The gate agrees with the oracle for every seed, and each batch includes both decisions and advice that was followed."""
    findings = check_seeds(seeds)
    assert findings.wrong == []
    assert min(findings.counts[name] for name in ("open", "closed", "forbidden", "followed")) > 0, findings.counts


@pytest.mark.parametrize(
    "seeds", [*seed_batches(0, 2), *seed_batches(2, 6, pytest.mark.slow), *seed_batches(6, 306, pytest.mark.nightly)]
)
def test_matching_by_digest_agrees_with_its_oracle_and_has_no_dead_end(seeds):
    """The same holds for builds that are identified by their binaries."""
    findings = check_seeds(seeds, model=DigestRepository)
    assert findings.wrong == []
    assert min(findings.counts[name] for name in ("open", "closed", "forbidden", "followed")) > 0, findings.counts


@pytest.mark.parametrize("seeds", [*seed_batches(16, 22, pytest.mark.slow), *seed_batches(22, 322, pytest.mark.nightly)])
def test_several_environments_agree_with_the_oracle_and_have_no_dead_end(seeds):
    """The same holds for a project whose environments or clusters change."""
    findings = check_seeds(seeds, model=EnvironmentsRepository)
    assert findings.wrong == []
    assert min(findings.counts[name] for name in ("open", "closed", "forbidden", "followed")) > 0, findings.counts


@pytest.mark.parametrize("seeds", [*seed_batches(18, 24, pytest.mark.slow), *seed_batches(24, 224, pytest.mark.nightly)])
def test_combinations_of_policy_options_have_no_dead_end(seeds):
    """Overrides can release every slow, flaky or broken build, and nothing else does."""
    findings = check_seeds(seeds, model=PolicyRepository)
    assert findings.wrong == []
    assert min(findings.counts[name] for name in ("open", "closed", "forbidden", "followed")) > 0, findings.counts


@pytest.mark.parametrize("helper", HELPERS)
@pytest.mark.parametrize(
    ("strict", "weak"),
    [("within: 2s", "within: 5s"), ("2s}]", "2s, informational: true}, {id: loose, converge: one-leader, within: 5s}]")],
)
def test_a_weaker_pass_beside_other_programs_still_shows_a_missed_limit(helper, strict, weak):
    """A later, faster run of the binary alone does not open the gate."""

    class Scripted(DigestRepository):
        def live(self):
            build, file = self.build(), Path("chaos-scenarios.yaml")
            file.write_text(file.read_text().replace(strict, weak))
            Path("mesh.yaml").write_text(MESH % FAST + HELPERS[helper])
            self.deploy(build, SLOW, "run", "s0")
            self.check_out("main")
            self.deploy(build, FAST, "run", "--repeat", str(self.truth.runs_needed))
            subject = Subject(digests=tuple(build.binaries))
            self.take_advice(build, subject, self.decide(build, subject).items[0])
            assert self.decide(build, subject).open

    assert check_seeds(range(1), model=Scripted).wrong == []


@pytest.mark.slow
@pytest.mark.parametrize("seed", [808, 1210, 1903])
def test_sequences_that_had_a_dead_end(seed):
    """A release branch adds a scenario file after the build, or main makes a scenario stricter in two ways at once."""
    assert check_seeds(range(seed, seed + 1)).wrong == []


@pytest.mark.slow
def test_a_raised_limit_counts_after_two_renames_on_a_branch():
    """The branch's last id is required beside main's id, and only a run under the last id missed main's limit."""
    assert check_seeds(range(105, 106), model=DigestRepository).wrong == []
