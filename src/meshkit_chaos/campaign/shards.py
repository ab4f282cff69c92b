"""Split the selected scenarios among parallel CI jobs. ``I/N`` is the I-th of N shards.

A shard has every N-th scenario in file order, starting with the I-th. Each scenario is therefore in exactly one shard, and
shard sizes differ by at most one. More shards than scenarios are rejected, because an empty shard evaluates nothing and must
neither fail the nightly run nor count as evidence.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.errors import UsageError
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.text_formatting import format_count

_SHARD_PATTERN: Final = re.compile(r"([1-9]\d{0,3})/([1-9]\d{0,3})")


@dataclass(frozen=True, slots=True)
class Shard:
    """One of several equal parts of the selected scenarios, for one CI job. ``number`` counts from 1."""

    number: int
    total: int

    @classmethod
    def parse(cls, text: str) -> Shard:
        """Parse ``I/N``. Raises UsageError if the text is invalid."""
        found = _SHARD_PATTERN.fullmatch(text)
        if found is None or int(found[1]) > int(found[2]):
            raise UsageError(
                f"--shard {text!r} is invalid; expected I/N, with I from 1 to N",
                hint="for example, --shard 1/2 in one job and --shard 2/2 in the other",
            )
        return cls(int(found[1]), int(found[2]))

    def __str__(self) -> str:
        return f"{self.number}/{self.total}"

    def part(self, scenarios: tuple[Scenario, ...]) -> tuple[Scenario, ...]:
        """Return the scenarios that belong to this shard. Raises UsageError if there are fewer scenarios than shards."""
        if self.total > len(scenarios):
            raise UsageError(
                f"--shard {self}: only {format_count(len(scenarios), 'scenario')} selected, so a shard would be empty",
                hint=f"split the scenarios into at most {format_count(len(scenarios), 'shard')}, and use the same total "
                "in every "
                "CI job",
            )
        return scenarios[self.number - 1 :: self.total]
