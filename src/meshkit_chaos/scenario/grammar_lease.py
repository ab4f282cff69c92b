"""The YAML schema and lint rule for a simulated leader lease: ``{for: 8s, renewed: 5s, in: store}``."""

from __future__ import annotations

from typing import Annotated, Any

from pydantic_core import PydanticCustomError

from meshkit_chaos.scenario.environment import LeaseTerms
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_marks import BesideValidator
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_values import Line, Span, key, needed
from meshkit_chaos.slo import Duration


def _renewed_in_time(renewed: Duration, beside: dict[str, Any]) -> Duration:
    """Reject a renewal interval that is not shorter than the lease."""
    lasting = beside.get("lasting")
    if lasting is not None and renewed >= lasting:
        said = f"the lease lasts {lasting} and is renewed only after {renewed}, so it would expire first"
        raise PydanticCustomError("quantity", "{said}", {"said": said, "hint": f"write {Duration(lasting.ns // 2)}"})
    return renewed


class LeaseText(Strict):
    """A leader lease, which the leader renews before it expires. A crashed leader is replaced only after its lease expires."""

    lasting: Span = needed("How long the leader's lease lasts after it is taken or renewed.", alias="for", examples=["8s"])
    renewed: Annotated[Span, BesideValidator(_renewed_in_time)] = needed(
        "How often the leader renews its lease. This must be less than `for`.", examples=["5s"]
    )
    store: Line | None = key(
        "The dependency that stores the lease. A member that cannot reach it cannot take or renew the lease. By default, a "
        "majority of the members grants the lease.",
        LeaseTerms.store,
        alias="in",
        examples=["store"],
    )

    def value(self) -> LeaseTerms:
        return filled(LeaseTerms, self, lasting=self.lasting, renewed=self.renewed)


def lint_lease(lease: LeaseTerms | None, services: tuple[str, ...], *, at: At) -> None:
    """Report a leader lease that is stored in an unknown dependency."""
    if lease is not None and lease.store and lease.store not in services:
        hint = at.meant(lease.store, services) or f"dependencies: {', '.join(services) or 'none'}"
        at.below("in").say("MC110", f"there is no dependency {lease.store!r}", hint=hint)
