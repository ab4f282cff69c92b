"""Whole packs and many seeded runs on the real cluster."""

from pathlib import Path

import pytest

from tests.support.environments.cluster.cluster_access import Namespace
from tests.support.environments.cluster.pack_projects import deploy_and_init
from tests.support.environments.cluster.pack_verdicts import check_file
from tests.support.environments.cluster.truth_kubernetes import REACHES, check_case, kubernetes_case_of
from tests.support.ground_truth.truth_laws import Tally

pytestmark = [pytest.mark.usefixtures("whole_cluster"), pytest.mark.timeout(3600, func_only=True)]

IN_ALL, AT_A_TIME = 24, 12
FILES = {"etcd": ("", "-data", "-network"), "redis-sentinel": ("", "-network"), "meshkit": ("", "-fencing", "-network")}


@pytest.mark.parametrize(("pack", "suffix"), [(pack, suffix) for pack, suffixes in FILES.items() for suffix in suffixes])
def test_verdicts_agree_with_the_truth(namespace: Namespace, tmp_path: Path, pack: str, suffix: str) -> None:
    """Each scenario ends clean with the verdict that a direct client measures, or is rejected if the kernel lacks netem."""
    deploy_and_init(namespace, tmp_path, pack)
    check_file(namespace, tmp_path / f"chaos-scenarios{suffix}.yaml")


@pytest.mark.parametrize("first", range(0, IN_ALL, AT_A_TIME))
def test_seeded_runs_have_no_wrong_verdict(tmp_path: Path, namespace: Namespace, first: int) -> None:
    """Enough runs must also get a verdict that the oracle confirms."""
    tally = Tally()
    for seed in range(first, first + AT_A_TIME):
        check_case(kubernetes_case_of(seed), tmp_path / str(seed), namespace, tally, reach=REACHES[seed % len(REACHES)])
    assert not tally.wrong, str(tally)
    assert tally.counts["confirmed"] >= AT_A_TIME / 6, str(tally)
