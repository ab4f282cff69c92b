"""Link policies, which describe what happens to packets from one member to another, and their packet counts.

Impossible policies are rejected, such as a negative rate, or bursts that are too short for the share of lost packets.
"""

from typing import Final, Literal

from msgspec import Struct, structs

from meshkit_chaos.slo.quantities import Duration, Ratio

UNLISTED: Final = "unlisted services"
"""The one name for all services of a system that its environment file does not list. No member can have this name."""
SWITCH: Final = "network-switch"
"""The name under which the process that runs the members' virtual network appears among the member states."""
Distribution = Literal["uniform", "normal", "pareto"]
"""How the delay varies around its mean: uniformly within the jitter, or with the jitter as the standard deviation."""
Packets = Literal["all", "udp", "tcp", "dns", "port"]
"""The packets that a policy affects. ``dns`` is UDP and TCP on port 53, and ``port`` is a named port of the environment."""


class LinkPolicy(Struct, frozen=True, kw_only=True):
    """What happens to the packets on a link, in one direction. By default, packets pass unchanged.

    ``jitter`` varies ``delay`` according to ``distribution``, never below zero. ``loss_burst`` is the mean number of
    consecutive lost packets (Gilbert model); 1 means that losses are independent. ``duplicate``, ``reorder`` and ``corrupt``
    are shares of packets. A reordered packet skips the ``delay``, which must be set, and so overtakes other packets. ``rate``
    is in bits of IP packets per second, or 0 for no limit. ``only`` selects the packets that the policy applies to. If it
    selects a port, ``port`` is the name of that port, and ``port_of`` lists the members that own it. With ``in_order``, a
    delayed packet is never overtaken. ``seed`` makes the random choice of packets repeatable.
    """

    cut: bool = False
    delay: Duration = Duration(0)
    jitter: Duration = Duration(0)
    distribution: Distribution = "uniform"
    loss: Ratio = Ratio(0)
    loss_burst: float = 1.0
    duplicate: Ratio = Ratio(0)
    reorder: Ratio = Ratio(0)
    corrupt: Ratio = Ratio(0)
    rate: int = 0
    only: Packets = "all"
    seed: int = 0
    port: str = ""
    port_of: tuple[str, ...] = ()
    in_order: bool = False

    def __post_init__(self) -> None:
        """Raise ValueError if the settings are impossible or inconsistent."""
        if min(self.delay.ns, self.jitter.ns) < 0:
            raise ValueError(f"the delay is {self.delay} with a jitter of {self.jitter}; neither may be negative")
        if self.rate < 0:
            raise ValueError(f"the rate is {self.rate} bit/s; expected 0 (no limit) or more")
        if (self.only == "port") != bool(self.port):
            raise ValueError(
                f"the port is {self.port!r} for {self.only} packets; a port name is required exactly when the policy applies "
                "to one port"
            )
        if self.reorder.value and not self.delay.ns:
            raise ValueError(f"reordering {self.reorder} of packets needs a delay for the other packets")
        min_burst = self.loss.value / (1 - self.loss.value) if self.loss.value < 1 else 1.0
        if self.loss_burst != 1 and self.loss_burst < max(1.0, min_burst):
            raise ValueError(
                f"a burst of {self.loss_burst:g} packets is too short for a loss of {self.loss}; expected 1 (independent "
                f"losses) or at least {max(1.0, min_burst):.3g}"
            )


def beyond_netem(policy: LinkPolicy) -> str:
    """Return why Linux netem cannot apply a network fault's packet rules (``policy``), or "" if it can."""
    if policy.loss_burst != 1:
        return "loss in bursts is not supported with netem"
    if policy.jitter.ns and policy.distribution != "uniform":
        return f"{policy.distribution} jitter is not supported with netem"
    if policy.jitter.ns and policy.in_order:
        return "jitter that keeps the packet order is not supported with netem"
    if policy.only == "port":
        return "selecting the packets of one port is not supported with netem"
    return ""


def container_policy_limitation(policy: LinkPolicy) -> str:
    """Return why a network fault's packet rules cannot be applied between containers, or an empty string if they can.

    Packet selection and loss bursts do not use netem there, so netem's limits do not apply to them.
    """
    return beyond_netem(structs.replace(policy, only="all", port="", loss_burst=1.0))


class PacketCounts(Struct, frozen=True, kw_only=True):
    """Counts of a member's packets since a link policy (the rules of a network fault) was applied. A count is null if the
    environment cannot measure it.

    ``seen``: packets that the policy applied to. ``dropped``: packets that were cut off, lost, or over the rate limit.
    ``delayed``: packets that were held back by the delay or by the rate limit.
    """

    seen: int
    dropped: int
    delayed: int | None = None
    duplicated: int | None = None
    reordered: int | None = None
    corrupted: int | None = None
