"""Selects the links that a network fault affects, and defines the parameters that control the selection.

The result pairs each sender with its receivers. Raises ValueError if there is nothing at the other end of the targets' links.
"""

from collections.abc import Iterable
from typing import Final

from meshkit_chaos.faults.kind import Aim
from meshkit_chaos.faults.parameters import Parameter

Links = Iterable[tuple[str, tuple[str, ...]]]
"""Pairs of a sender and its receivers."""

WAY: Final = Parameter(
    name="way",
    type="choice",
    choices=("both", "out", "in"),
    default="both",
    doc="Whether the fault applies to packets that the target sends (`out`), receives (`in`), or both.",
)
OUT_WAY: Final = Parameter(name=WAY.name, type="choice", choices=WAY.choices, default="out", doc=WAY.doc)
LINKS: Final = Parameter(
    name="links",
    type="choice",
    choices=("members", "clients", "dependencies", "everyone"),
    default="members",
    doc="Which of the target's links are affected: those to other members, to clients, to dependencies, or all of them. "
    "In a Compose project, `everyone` includes the services that the environment file does not list.",
)
ALL_LINKS: Final = Parameter(name=LINKS.name, type="choice", choices=LINKS.choices, default="everyone", doc=LINKS.doc)
PEERS: Final = Parameter(
    name="peers",
    type="names",
    optional=True,
    doc="Affect only the links to these members, clients, dependencies or roles, such as `node-3` or `node-3, leader`. This "
    "overrides `links`. These peers are not chosen as targets, unless the target lists them in `names`.",
)


def _select_peers(aim: Aim) -> tuple[str, ...]:
    """Return the members, clients or dependencies at the far end of the links that a network fault affects.

    They come from the parameter ``peers`` or ``links`` of the injection (``aim``). Raises ValueError if there are none.
    """
    if "peers" in aim.parameters:
        peers = aim.named("peers")
        if not _has_link(aim, peers):
            raise ValueError(f"there is no link to affect, because {aim.text('peers')} is the target itself")
        return peers
    match aim.text("links"):
        case "members":
            peers = aim.members
        case "clients":
            peers = aim.clients
        case "dependencies":
            peers = aim.dependencies
        case _:
            peers = aim.everyone
    if not _has_link(aim, peers):
        raise ValueError(f"there is no link to affect: the target has no links to {aim.text('links')}")
    return peers


def _has_link(aim: Aim, peers: tuple[str, ...]) -> bool:
    return any(peer != target for peer in peers for target in aim.targets)


def _directed_links(aim: Aim, inside: tuple[str, ...], outside: tuple[str, ...]) -> Links:
    """Yield each sender with its receivers, for the traffic between two groups that a network fault affects.

    The parameter ``way`` of the injection (``aim``) selects the direction: from ``inside`` to ``outside``, the reverse, or
    both.
    """
    if aim.text("way") in {"both", "out"}:
        yield from ((member, tuple(peer for peer in outside if peer != member)) for member in inside)
    if aim.text("way") in {"both", "in"}:
        yield from ((peer, tuple(member for member in inside if member != peer)) for peer in outside)


def links_of_targets(aim: Aim) -> Links:
    """Return the (sender, receivers) pairs that a network fault's injection (``aim``) affects.

    These are the links between each target and its selected peers, including the other targets.
    """
    peers = _select_peers(aim)
    receivers_of: dict[str, set[str]] = {}
    for sender, receivers in _directed_links(aim, aim.targets, peers):
        receivers_of.setdefault(sender, set()).update(receivers)
    return [
        (sender, tuple(peer for peer in aim.everyone if peer in receivers_of[sender]))
        for sender in aim.everyone
        if receivers_of.get(sender)
    ]


def links_across_partition(aim: Aim) -> Links:
    """Return the (sender, receivers) pairs that one injection (``aim``) of a network partition cuts.

    These are the links between the targets and the other side. Bridges, the members that both sides can still reach, are left
    out.
    """
    peers = _select_peers(aim)
    rest = tuple(peer for peer in peers if peer not in aim.targets)
    named = aim.named("bridge")
    if conflicting := sorted(set(named) & set(aim.targets)):
        raise ValueError(f"{', '.join(conflicting)} is a target, so it cannot also be the bridge")
    chosen = aim.drawn(
        tuple(member for member in rest if member in aim.members and member not in named), aim.integer("bridges")
    )
    bridges = {*named, *chosen}
    other = tuple(peer for peer in rest if peer not in bridges)
    if not other and not (aim.text("sides") == "each" and len(aim.targets) > 1):
        raise ValueError(
            f"no member is left on the other side of the partition (targets: {len(aim.targets)}, bridges: {len(bridges)})"
        )
    across = dict(_directed_links(aim, aim.targets, other))
    if aim.text("sides") == "each":
        for member in aim.targets:
            other_targets = tuple(target for target in aim.targets if target != member)
            across[member] = (*other_targets, *across.get(member, ()))
    return [(sender, receivers) for sender, receivers in across.items() if receivers]
