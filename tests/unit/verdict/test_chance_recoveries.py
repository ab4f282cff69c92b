"""Tests that requests which happen to miss a broken member do not count as a recovery."""

import random
from dataclasses import replace
from types import SimpleNamespace

import pytest

from meshkit_chaos.slo import CommandCheck, HttpCheck, TcpCheck
from meshkit_chaos.verdict.model import Finding
from meshkit_chaos.verdict.objectives.estimator import estimate_recovery
from meshkit_chaos.verdict.objectives.false_recoveries import account_for_chance
from meshkit_chaos.verdict.objectives.recovery import compare_with_limit
from tests.support.verdict.readings import BASE_QUERY, parse_readings

SERVICE = HttpCheck(url="http://api.shop.svc/")


def verdict_of(text: str, *, flaps_allowed: bool, check=SERVICE) -> str:
    """Evaluate the samples after a revert, with a limit of 20 samples and a stabilisation time of 2."""
    query = replace(BASE_QUERY, since=-30, limit=200, watched=220, flaps_allowed=flaps_allowed)
    readings = parse_readings("XXX" + text)
    measured = estimate_recovery(readings, query).measurement
    found = Finding(about="objective", id="it", verdict=compare_with_limit(measured), sentence="", measured=measured)
    return account_for_chance(found, SimpleNamespace(name="up", probe=SimpleNamespace(check=check)), readings, query).verdict


@pytest.mark.parametrize("flaps_allowed", [True, False])
@pytest.mark.parametrize("rate", [0.1, 0.25, 0.37, 0.5, 0.67])
def test_a_lasting_partial_outage_hardly_ever_passes(rate: float, flaps_allowed: bool) -> None:
    """With one broken member and one request per member, between 25% and 37% of the samples are good.

    At a higher rate, a short run can have so few failures that it looks like a real recovery.
    """
    rng = random.Random(1)
    texts = ("".join(rng.choices(".X", (rate, 1 - rate), k=25)) for _ in range(1000))
    assert sum(verdict_of(text, flaps_allowed=flaps_allowed) == "pass" for text in texts) <= (10 if rate <= 0.5 else 20)


@pytest.mark.parametrize(
    ("text", "flaps_allowed"),
    [
        ("X.XX.XXX.X...............", False),
        ("X.XX.XXX.X...............", True),
        ("X....XX.XX...............", True),
        ("XXXXXXXXXXXXXXXXXXX......", False),
        ("XX.........X.............", False),
        ("XXX......XXXXXXXXXXXXXXXX", True),
    ],
)
def test_a_real_recovery_passes(text: str, flaps_allowed: bool) -> None:
    """The good period is long, or the failures were not intermittent."""
    assert verdict_of(text, flaps_allowed=flaps_allowed) == "pass"


@pytest.mark.parametrize(
    ("check", "flaps_allowed", "verdict"),
    [
        (TcpCheck(address="proxy:5432"), False, "inconclusive"),
        (CommandCheck(argv=("curl", "proxy")), True, "inconclusive"),
        (HttpCheck(url="http://${member.host}/"), False, "pass"),
    ],
)
def test_the_rule_depends_on_the_probe(check, flaps_allowed: bool, verdict: str) -> None:
    """A probe of each member cannot miss a broken one."""
    assert verdict_of("X.XX..X.XX.X..XX.X.......", flaps_allowed=flaps_allowed, check=check) == verdict
