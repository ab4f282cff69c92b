"""The YAML schema and lint rule for a simulated leader lease: ``{for: 8s, renewed: 5s, in: store}``."""

from typing import Annotated

from pydantic import AfterValidator, ValidationInfo
from pydantic_core import PydanticCustomError

from meshkit_chaos.scenario.environment.model import LeaderLease
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.field_types import Line, PositiveDuration, optional_key, required_key
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.scenario.yaml.strict_model import StrictModel
from meshkit_chaos.slo import Duration


def _validate_renewal_interval(renewed: Duration, info: ValidationInfo) -> Duration:
    """Reject a leader lease's renewal interval that is not shorter than the lease itself."""
    lasting = info.data.get("lasting")
    if lasting is not None and renewed >= lasting:
        message = f"the lease lasts {lasting} and is renewed only after {renewed}, so it would expire first"
        raise PydanticCustomError("quantity", "{said}", {"said": message, "hint": f"write {Duration(lasting.ns // 2)}"})
    return renewed


class LeaseText(StrictModel):
    """A leader lease, which the leader renews before it expires. A crashed leader is replaced only after its lease expires."""

    lasting: PositiveDuration = required_key(
        "How long the leader's lease lasts after it is taken or renewed.", alias="for", examples=["8s"]
    )
    renewed: Annotated[PositiveDuration, AfterValidator(_validate_renewal_interval)] = required_key(
        "How often the leader renews its lease. This must be less than `for`.", examples=["5s"]
    )
    store: Line | None = optional_key(
        "The dependency that stores the lease. A member that cannot reach it cannot take or renew the lease. By default, a "
        "majority of the members grants the lease.",
        LeaderLease.store,
        alias="in",
        examples=["store"],
    )

    def value(self) -> LeaderLease:
        return build_value(LeaderLease, self, lasting=self.lasting, renewed=self.renewed)


def lint_lease(lease: LeaderLease | None, dependencies: tuple[str, ...], *, at: Location) -> None:
    """Report a simulated leader's lease whose store is not one of the environment's ``dependencies`` (backing services)."""
    if lease is not None and lease.store and lease.store not in dependencies:
        hint = at.suggest(lease.store, dependencies) or f"dependencies: {', '.join(dependencies) or 'none'}"
        at.child("in").report("MC110", f"there is no dependency {lease.store!r}", hint=hint)
