"""On seeded lives of a real repository, no page disagrees with ``gate check`` or with another page."""

import html
import json
import os
import re
from pathlib import Path

import pytest

from meshkit_chaos.dashboard.live_sources import LiveSources, build_sources, fingerprint_inputs
from meshkit_chaos.dashboard.monitoring.feeds import StatusFeeds
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.history.views.renames import current_ids, without_renames
from tests.support.gate.gate_commands import REFS
from tests.support.gate.life_model import CLUSTERS, FILES, Repository, check_seeds
from tests.support.gate.sample_project import FAST, MESH, SLOW

SHADOW = 'requirements: [{id: first, scenarios: [s0]}, {id: others, scenarios: ["*"], mode: shadow}]\n'
OPTIONS = {"policy_ref": "origin/main", "overrides_ref": "origin/main", "overrides": None, "log": None, "compare": ""}
SECTION = re.compile(r'(?s)<section class="answer" [^>]*data-answer="([^"]*)"(.*?)</section>')


class WatchedRepository(Repository):
    """The gate's model, with shadow scenarios and feature branches, watched by a dashboard that keeps its cache."""

    def first_commit(self):
        commit, policy = super().first_commit(), Path("chaos-gate.yaml")
        if self.seed % 2:
            policy.write_text(re.sub(r"requirements: .*\n", SHADOW, policy.read_text()))
        return commit

    def run_feature_branch(self):
        self.git("checkout", "-q", "-B", "topic")
        Path("code").write_text(f"proposal {next(self.numbers)}")
        self.git("add", "code")
        self.git("commit", "-qm", "a proposal")
        Path(FILES[CLUSTERS[0]]).write_text(MESH % self.rng.choice([FAST, SLOW]))
        labels = [f"--subject=commit={self.git('rev-parse', 'HEAD')}", "--subject=branch=topic", "--subject=cluster=eu"]
        self.tool("run", *labels, "--out", out := f"chaos-results/{next(self.numbers)}")
        self.tool("history", "import", out)
        self.git("checkout", "-qf", self.branch)

    def live(self):
        self.run_feature_branch()
        with open_history(os.environ["MESHKIT_CHAOS_HISTORY"]) as history:
            policy = Path("chaos-gate.yaml")
            live = LiveSources(
                lambda: build_sources(history, policy=policy, project="mesh", **OPTIONS),
                lambda: fingerprint_inputs(history, policy),
            )
            changes = [self.change_code, self.change_code, self.change_scenarios, self.switch]
            for _ in range(3):
                for event in (*self.rng.choices(changes, k=2), self.test):
                    event()
                self.compare(live.current())
                self.rng.choice([self.override, self.override, self.run_feature_branch, self.change_scenarios])()
                self.clock.offset += self.rng.choice([0, 0, 0, 2 * 86400, 8 * 86400]) + 1
                self.compare(live.current())

    def compare(self, sources):
        site, renamed = Site(sources), current_ids(without_renames(sources.reader).known())
        sections = dict(SECTION.findall(site.page("index.html")))
        # The model slows a cluster by editing its file, and the pages skip a commit that has only such runs.
        clean = [result for result in self.life.results if not result.edited and result.took == FAST]
        for branch, commit in {self.life.commits[result.commit].branch: result.commit for result in clean}.items():
            options = ["--subject", f"commit={commit}", "--subject", f"branch={branch}", "--format", "json"]
            decision = json.loads(self.tool("gate", "check", *REFS, *options)[1])
            for item in decision["items"]:  # the pages use a scenario's current id, on every branch
                item["scenario"] = renamed.get(item["scenario"], item["scenario"])
            assert "topic" not in sections
            assert f"{'You can' if decision['open'] else 'Do not'} release {commit[:7]} on {branch}" in sections[branch], branch
            self.compare_rows(site, StatusFeeds(sources), sections[branch], branch, decision)
            if branch == "main":
                assert decision["sentence"] in html.unescape(site.page("gate.html"))
                assert f"meshkit_chaos_gate_open {int(decision['open'])}" in StatusFeeds(sources).metrics()
                assert ("blocked" not in StatusFeeds(sources).render_badge_at("release.svg")) == decision["open"]
            self.findings.counts.update(item["code"] for item in decision["items"])

    def compare_rows(self, site, feeds, section, branch, decision):
        bad = [item for item in decision["items"] if item["code"] != "passed" and item["scenario"]]
        for item in {item["scenario"]: item for item in reversed(bad)}.values():
            row = read_row(section, item["scenario"])
            assert f'data-code="{item["code"]}"' in row, (item, row)
            for key in ("first_bad", "last_good") if item["first_bad"] and item["first_bad"]["verdict"] == "fail" else ():
                shown = re.findall(rf"data-{key.replace('_', '-')}>.*?<code>(\w+)", row)
                assert shown == ([item[key]["subject"]["commit"][:7]] if item[key] else []), (item, row)
            if page := site.page(f"scenario/{item['scenario']}.html"):
                own = read_row(page.partition(f'data-answer="{branch}"')[2], item["scenario"])
                assert own.replace("../", "").partition("</dl>")[0] == row.partition("</dl>")[0]
            if item["verdict"] == "fail" and "under the id" not in item["sentence"]:  # the history may not know that rename
                measured, limit = map(float, re.search(r"<strong>([\d.]+).*?limit ([\d.]+)", row).groups())
                assert measured > limit, (item, row)
            if branch == "main" and item["scenario"] in feeds.metrics():
                assert "✓" not in feeds.render_badge_at(f"scenario/{item['scenario']}.svg"), item
            if good := item["last_good"]:
                self.check_last_good(item, good["subject"]["commit"])
            if item["code"] == "waived" and item["verdict"] == "fail":
                assert ">overridden<" in site.page("grid.html")
                assert "in use until" in site.page(f"invocation/{item['invocation'] or item['evidence']}.html")

    def check_last_good(self, item, commit):
        """The last good commit never failed in the cluster for which it is named."""
        clusters = [item["last_good"]["subject"]["cluster"]]
        own = [one for one in self.life.results if one.commit == commit and one.scenario.id == item["scenario"]]
        assert not [one for one in own if one.cluster in clusters and not one.edited and one.took > one.scenario.limit], item


def read_row(markup, scenario):
    found = re.search(rf'(?s)data-scenario="{scenario}".*?</li>', markup)
    assert found, (scenario, markup)
    return found[0]


@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.nightly) for seed in range(2, 60))])
def test_no_page_disagrees_with_the_gate(seed):
    """The first page, the scenarios' pages, the grid, a night's page, the badge and the metrics show the gate's decision."""
    findings = check_seeds(range(seed, seed + 1), model=WatchedRepository)
    assert findings.wrong == []
    assert findings.counts
