"""Records the counters of an environment's proxies during a run."""

import asyncio
from collections.abc import Callable
from typing import Final

from meshkit_chaos.environments.protocol import CountsRequests, Environment
from meshkit_chaos.plan import Plan
from meshkit_chaos.plan.proxy_checks import find_counted_filters
from meshkit_chaos.verdict.journal.events import RequestsCounted

_INTERVAL_S: Final = 0.25


async def record_request_counts(environment: Environment, plan: Plan, record: Callable[[RequestsCounted], object]) -> None:
    """Run until this is cancelled. A proxy that has died raises an error, which ends the run because its callers would fail."""
    if not isinstance(environment, CountsRequests):
        return
    filters = find_counted_filters(plan.scenario, plan.environment)
    # An older plug-in takes no filters.
    while counts := await (environment.count_requests(filters) if filters else environment.count_requests()):
        for count in counts:
            record(count)
        await asyncio.sleep(_INTERVAL_S)
