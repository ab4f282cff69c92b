"""Fits the CPU and memory of helper pods to a namespace's LimitRanges.

The bounds are read from the API server's rejection, so that no role has to allow listing LimitRanges.
"""

import re
from collections.abc import Mapping
from copy import deepcopy
from decimal import ROUND_CEILING, Decimal
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.client.api import ApiRefusal, KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import KubeObject, parse_quantity

_BOUND: Final = re.compile(r"(minimum|maximum) (cpu|memory) usage per \w+ is ([\w.]+), but")
_RATIO: Final = re.compile(r"(cpu|memory) max limit to request ratio per \w+ is ([\w.]+), but")
_PRECISION: Final = {"cpu": Decimal("0.001"), "memory": Decimal(1)}
_MAX_ADJUSTMENTS: Final = 5
"""A rejection names the bounds of only one LimitRange."""


async def create_within_limits(api: KubeApi, path: str, body: KubeObject, query: Mapping[str, str] | None = None) -> KubeObject:
    """Create an object. If it is a helper pod that a LimitRange rejects, use the nearest resources that are allowed."""
    for _ in range(_MAX_ADJUSTMENTS):
        try:
            return await api.create(path, body, query)
        except ApiRefusal as error:
            if not (_BOUND.search(error.said) or _RATIO.search(error.said)):
                raise
            body = deepcopy(body)
            _adjust(body["spec"]["containers"][0]["resources"], error.said)
    return await api.create(path, body, query)


def _adjust(resources: dict[str, dict[str, str]], rejection: str) -> None:
    for kind, name, bound in _BOUND.findall(rejection):
        for amounts in resources.values():
            amounts[name] = (max if kind == "minimum" else min)(amounts[name], bound, key=parse_quantity)
    for name, ratio in _RATIO.findall(rejection):
        least = (parse_quantity(resources["limits"][name]) / parse_quantity(ratio)).quantize(_PRECISION[name], ROUND_CEILING)
        resources["requests"][name] = max(resources["requests"][name], str(least), key=parse_quantity)
