"""Tests 300 synthetic outages on a real Prometheus: every reported interval must contain the true value."""

from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import httpx2
import pytest

from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.model import Finding
from tests.support.environments.sampling.backfilled_prometheus import replay_outage, serve_backfilled
from tests.support.environments.sampling.metric_servers import HOW_TO_INSTALL, is_installed
from tests.support.environments.sampling.synthetic_outage_record import record_of
from tests.support.environments.sampling.synthetic_outages import SyntheticOutage, generate_outage

pytestmark = pytest.mark.timeout(300)

OUTAGES = 300
BATCH_SIZE = 60


def find_time_errors(outage: SyntheticOutage, found: Finding) -> Iterator[str]:
    """Yield the ways in which a finding about the recovery time contradicts the ground truth."""
    measured = found.measured
    if measured is not None and not measured.lo <= outage.truth <= (outage.truth if measured.hi is None else measured.hi):
        yield f"the truth is {outage.truth}, and not from {measured.lo} to {measured.hi}"
    if found.verdict in {"pass", "fail"} and (found.verdict == "pass") != (outage.truth <= outage.limit):
        yield f"a {found.verdict}, and the truth is {outage.truth} of {outage.limit}"


def find_share_errors(outage: SyntheticOutage, found: Finding) -> Iterator[str]:
    """Yield the ways in which a finding about the bad time during the hold contradicts the ground truth.

    An outage between two scrapes may go unseen.
    """
    share = found.share
    seen = share is not None and share.most > 0
    between = outage.spacing + outage.longest + (outage.rule_every if outage.shape in {"rule", "kept"} else 0)
    if not seen and outage.bad > between:
        yield f"it was bad for {outage.bad}, and nobody saw it"
    # A rule can skip the whole outage, while an unknown sample elsewhere makes `most` positive.
    skipped = share is not None and outage.shape in {"rule", "kept"} and not share.bad and outage.bad <= between
    if share is not None and seen and not skipped and outage.shape != "errors" and not share.least <= outage.bad <= share.most:
        yield f"it was bad for {outage.bad}, and not from {share.least} to {share.most}"
    if found.verdict == "pass" and not outage.looked:
        yield "a pass, and nobody looked"
    if found.verdict == "fail" and not outage.bad:
        yield "a fail, and it was never bad"


@pytest.mark.sample(2)
@pytest.mark.parametrize("first", range(0, OUTAGES, BATCH_SIZE))
def test_every_reported_interval_contains_the_true_value(first: int, tmp_path: Path) -> None:
    """For any real and configured scrape settings, no interval and no verdict contradicts what happened."""
    if not is_installed("prometheus"):
        pytest.skip(f"prometheus is not installed: {HOW_TO_INSTALL}")
    outages = [generate_outage(seed) for seed in range(first, first + BATCH_SIZE)]
    wrong: list[str] = []
    seen: Counter[str] = Counter()
    with serve_backfilled(outages, tmp_path) as url, httpx2.Client(trust_env=False) as client:
        for outage in outages:
            findings = {found.id: found for found in judge(record_of(outage, replay_outage(outage, url, client))).findings}
            seen.update(f"{name} {findings[name].verdict}" for name in ("soon", "stays"))
            errors = [*find_time_errors(outage, findings["soon"]), *find_share_errors(outage, findings["stays"])]
            wrong += [f"{outage.told}: {one}" for one in errors]
    assert not wrong, f"{len(wrong)} wrong of {BATCH_SIZE}:\n" + "\n".join(wrong[:20])
    assert min(seen["soon pass"], seen["stays fail"]) > BATCH_SIZE // 5, seen
