"""Tests that a new binary counts as a new build, and not as a changed setting."""

import pytest
from msgspec import structs

from meshkit_chaos.history.importing.values import plan_digest
from meshkit_chaos.scenario.environment.model import BinaryDescription
from tests.support.verdict.synthetic_run import SyntheticRun


def plan_and_settings_digests(digest, **changes):
    """Return the digest of the whole plan and the digest of its settings, for the given binary digest."""
    record = SyntheticRun().record()
    first, started = record.entries[0], record.started
    binaries = {"meshd": BinaryDescription(name="meshd", path="meshd", digest=digest)}
    plan = structs.replace(started.plan, environment=structs.replace(started.plan.environment, binaries=binaries, **changes))
    changed = type(record)(
        entries=(structs.replace(first, event=structs.replace(started, plan=plan)),), samples=record.samples, digest=""
    )
    return plan_digest(changed), plan_digest(changed, binaries=False)


@pytest.mark.parametrize(("changes", "same"), [({}, True), ({"vars": {"lease": "9s"}}, False), ({"env": {"GOGC": "5"}}, False)])
def test_settings_digest_ignores_only_the_binary(changes, same):
    """A new binary does not change the settings digest, but a setting that changes together with it does."""
    (plan, settings), (other_plan, other_settings) = (
        plan_and_settings_digests("a" * 64),
        plan_and_settings_digests("b" * 64, **changes),
    )
    assert (plan == other_plan, settings == other_settings) == (False, same)
