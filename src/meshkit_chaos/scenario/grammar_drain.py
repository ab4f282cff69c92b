"""The YAML schema of an environment's ``drain`` key: the request that drains a member before a graceful stop."""

from __future__ import annotations

from meshkit_chaos.scenario.environment import Drain
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.grammar_checks import CheckText
from meshkit_chaos.scenario.grammar_values import Span, key


class DrainText(CheckText):
    """The request that drains a member, and the check that draining has finished."""

    until: CheckText | None = key(
        "A check that succeeds once the member is drained. Without it, a successful response to the drain request is enough."
    )
    within: Span | None = key("The timeout for draining a member.", Drain.within)

    def drain(self) -> Drain:
        return filled(Drain, self, check=self.value(), until=self.until.value() if self.until else None)
