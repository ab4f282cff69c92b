"""Tests that the gate, the pages and bisect all report one failing cluster, even if other clusters pass after it."""

import re

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.bisect.recorded_failures import find_recorded_failures
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.latest import load_latest_results
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.gate.decision.recent_failures import REQUIRED_PASSES
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.verdict.model import VerdictName
from tests.support.gate.gate_builders import NOW, SECOND, make_decision, make_history, make_policy, make_result, make_run

COMMITS = ("900d", "bad", "c0ffee")
POLICY = "version: 1\nmatch: commit\nrequirements: [{id: all, scenarios: [leader-killed], clusters: [eu-0, eu-1]}]"


def make_cluster_history(signs: str, *, clusters: int = 3, strikes: int = 1, name: str = "eu-{cluster}") -> MemoryHistory:
    """Return three nightly runs across several clusters.

    ``signs`` has one character per night for the first cluster, where x is a failure. That cluster has ``strikes`` injections
    per night.
    """

    def one(night: int, cluster: int) -> PastScenario:
        verdict: VerdictName = "fail" if signs[night] == "x" and not cluster else "pass"
        injection = {"prefix": f"N{night}C{cluster}x", "spread": 10 * SECOND, "binaries": {"node-1": "cba"[night] * 3}}
        runs = tuple(
            make_run(verdict, number, moment=SECOND + number, **injection) for number in range(1 if cluster else strikes)
        )
        subject = {"commit": COMMITS[night], "branch": "main", "cluster": name.format(night=night, cluster=cluster)}
        return make_result(verdict, hours=50 - 24 * night - cluster / 1000, runs=runs, subject=subject)

    return make_history(*(one(night, cluster) for night in range(3) for cluster in range(clusters)))


def render_page_text(path: str, reader: MemoryHistory) -> str:
    site = Site(DataSources(reader=reader, settings=DashboardSettings(project="mesh"), clock=ManualClock(wall_ns=NOW)))
    return " ".join(re.sub(r"<[^>]*>", " ", site.page(path) or "").split())


def test_passes_in_other_clusters_do_not_prove_a_fix(golden) -> None:
    """Otherwise one lucky night would be enough with a dozen clusters. The suggested command names the failing cluster."""
    decision = make_decision(make_cluster_history(".x.", clusters=REQUIRED_PASSES + 1), make_policy(POLICY))
    assert not decision.open
    assert decision.items[0].sentence == golden
    assert "--subject cluster=eu-0" in decision.items[0].remedy
    assert make_decision(make_cluster_history(".x.", strikes=REQUIRED_PASSES), make_policy(POLICY)).open


@pytest.mark.parametrize(("clusters", "name"), [(3, "eu-{cluster}"), (100, "eu-{cluster}"), (1, "kind-{night}")])
def test_gate_and_bisect_find_first_bad_commit(clusters: int, name: str) -> None:
    """Both find the last good and first bad commit behind a hundred passes. Bisect does so with a new cluster every night."""
    reader = make_cluster_history(".xx", clusters=clusters, name=name)
    (item,) = make_decision(reader, make_policy(POLICY)).items
    if clusters > 1:  # the gate reads only the cluster that failed
        assert [one and one.subject["commit"] for one in (item.last_good, item.first_bad)] == ["900d", "bad"]
    assert item.sentence.startswith(f"cluster {name.format(night=2, cluster=0)}: ")
    (red,) = find_recorded_failures(reader, scenarios=["leader-killed"], environment_class="lab-1", branch=None)
    assert (red.good, red.bad, red.current, red.first) == ("900d", "bad", True, False)


def test_misspelt_cluster_is_named_in_the_remedy() -> None:
    """The remedy shows the spelling that the policy requires."""
    (item,) = make_decision(make_cluster_history("..."), make_policy(POLICY.replace("eu-0", "EU-0"))).items
    assert item.code == "missing"
    assert "cluster=EU-0" in item.remedy


@pytest.mark.parametrize("clusters", [3, 100])
def test_the_pages_name_the_cluster_and_its_last_good_build(clusters: int) -> None:
    """Neither the pages nor the metrics use whichever cluster finished last."""
    reader = make_cluster_history(".xx", clusters=clusters)
    sources = DataSources(reader=reader, settings=DashboardSettings(project="mesh"), clock=ManualClock(wall_ns=NOW))
    assert [one.verdict for one in load_latest_results(sources)] == ["fail"]
    for path in (urls.scenario_page("leader-killed"), urls.READINESS):
        assert re.search(
            r"Failed .*cluster eu-0: .*First bad commit bad in eu-0 last good 900d", render_page_text(path, reader)
        )
    assert f"c0ffee eu-{clusters - 1}" in render_page_text(urls.GRID, reader)
