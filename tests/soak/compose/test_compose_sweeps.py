"""A whole pack on containers, and many seeded runs with a slow Docker Engine."""

import re
from pathlib import Path

import pytest

from tests.support.environments.compose.compose_runs import ForkingSandbox
from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.environments.compose.truth_compose import check_case, compose_case_of
from tests.support.ground_truth.truth_laws import Tally
from tests.support.paths import ROOT

IN_ALL, AT_A_TIME = 48, 24
PACK = ROOT / "src/meshkit_chaos/packs/etcd"
FILES = {
    text.split()[0]: file
    for file in (PACK / "chaos-scenarios.yaml", PACK / "chaos-scenarios-network.yaml")
    for text in file.read_text("utf-8").split("\n  - id: ")[1:]
    if not re.search("fault: (latency|corruption|duplication|reordering)", text)
}


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("first", range(0, IN_ALL, AT_A_TIME))
def test_seeded_runs_have_no_wrong_verdict(tmp_path: Path, engine: PrivateEngine, first: int) -> None:
    """Enough runs must be decided too. About a third are on an overloaded machine, so the minimum is well below that."""
    tally = Tally()
    for seed in range(first, first + AT_A_TIME):
        check_case(compose_case_of(seed), tmp_path / str(seed), engine, tally)
    assert not tally.wrong, str(tally)
    assert tally.counts["confirmed"] >= AT_A_TIME / 8, str(tally)


@pytest.mark.parametrize("scenario", FILES)
def test_the_etcd_pack_gets_its_documented_verdicts(corner: ForkingSandbox, engine: PrivateEngine, scenario: str) -> None:
    """The scenarios that need no netem get the verdicts in the pack's README, even in an image without a shell."""
    engine.image_of("etcd")
    fails = re.search(rf"^\| `{scenario}` \| \**fail", (PACK / "README.md").read_text("utf-8"), re.MULTILINE)
    files = (f"--file={FILES[scenario]}", f"--env={ROOT / 'examples/etcd/etcd-compose.yaml'}")
    code, printed, stderr = corner.command("run", scenario, *files, "--out=out", "--seed=7", within=300)
    assert code == (1 if fails else 0), stderr + printed
