"""The definition of a fault kind: the actions that inject and revert it, and the effect that proves it worked.

A ``Fault`` is only a description. Given an ``Aim`` (the targets, the other members and the parameters), it returns typed action
calls. It knows no environment, changes nothing, and raises ValueError for an aim that it cannot be applied to.
"""

import hashlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

from meshkit_chaos.faults.actions import LeverCall, LeverName, MemberState
from meshkit_chaos.faults.conditions import DrainScope
from meshkit_chaos.faults.parameters import Parameter, ParameterValue, names_in, parse_rate, parse_size
from meshkit_chaos.slo import Duration, Ratio

NO_LIMIT: Final = Duration(0)


@dataclass(frozen=True, slots=True, kw_only=True)
class Aim:
    """The inputs of one injection of a fault: its targets, its parameters and the rest of the system under test.

    ``node`` is the injection's name, which is unique in the run. ``targets`` are the affected members or dependencies, in
    declared order. ``members``, ``clients`` and ``dependencies`` list the whole system. ``roles`` gives the holders of each
    role that the parameters name. ``parameters`` include the defaults. ``seed`` determines random choices. ``lasting`` is how
    long actions that can expire by themselves may stay in effect.
    """

    node: str
    targets: tuple[str, ...]
    members: tuple[str, ...]
    clients: tuple[str, ...] = ()
    dependencies: tuple[str, ...] = ()
    unlisted: tuple[str, ...] = ()
    """Holds ``UNLISTED`` if the system has services that its environment file does not list."""
    parameters: Mapping[str, ParameterValue] = field(default_factory=dict)
    roles: Mapping[str, frozenset[str]] = field(default_factory=dict)
    seed: int = 0
    lasting: Duration = NO_LIMIT

    @property
    def everyone(self) -> tuple[str, ...]:
        """The names of everything that has network links."""
        return (*self.members, *self.clients, *self.dependencies, *self.unlisted)

    def duration(self, name: str) -> Duration:
        """Return this injection's fault parameter ``name``, such as ``5s``, as a duration."""
        return Duration.parse(str(self.parameters[name]))

    def ratio(self, name: str) -> Ratio:
        """Return this injection's fault parameter ``name``, such as ``5%``, as a ratio."""
        return Ratio.parse(str(self.parameters[name]))

    def rate(self, name: str) -> int:
        """Return this injection's fault parameter ``name``, a bandwidth such as ``10mbit``, in bits per second."""
        return parse_rate(str(self.parameters[name]))

    def size(self, name: str) -> int:
        """Return this injection's fault parameter ``name``, a size such as ``64mb``, in bytes."""
        return parse_size(str(self.parameters[name]))

    def number(self, name: str) -> float:
        """Return this injection's fault parameter ``name`` as a float."""
        return float(self.parameters[name])

    def integer(self, name: str) -> int:
        """Return this injection's fault parameter ``name`` as an integer."""
        return int(self.number(name))

    def flag(self, name: str) -> bool:
        """Return whether this injection's boolean fault parameter ``name`` is true."""
        return self.parameters[name] is True

    def text(self, name: str) -> str:
        """Return this injection's fault parameter ``name`` as a string."""
        return str(self.parameters[name])

    def named(self, name: str) -> tuple[str, ...]:
        """Return the members, clients and dependencies that the fault parameter ``name`` lists, directly or by role.

        Empty if the parameter is not set. Raises ValueError for an unknown name.
        """
        if name not in self.parameters:
            return ()
        found: set[str] = set()
        for listed_name in names_in(self.text(name)):
            if listed_name not in self.roles and listed_name not in self.everyone:
                raise ValueError(f"{name}: {listed_name!r} is not a member, client, dependency or role")
            found |= self.roles.get(listed_name, frozenset({listed_name}))
        return tuple(listed_name for listed_name in self.everyone if listed_name in found)

    def drawn(self, among: tuple[str, ...], count: int) -> tuple[str, ...]:
        """Choose ``count`` of the member names in ``among`` at random, and return them in their original order.

        The same seed and fault injection give the same choice on every machine.
        """

        def rank(member: str) -> bytes:
            """Return a member's pseudo-random sort key for this seed and injection."""
            return hashlib.sha256(f"{self.seed}/{self.node}/{member}".encode()).digest()

        chosen = set(sorted(among, key=rank)[:count])
        return tuple(member for member in among if member in chosen)


Calls = Callable[[Aim], tuple[LeverCall, ...]]
States = Mapping[str, MemberState]
"""The observed state of every member at one time, by name."""
Effect = Callable[[Aim, str, States, States], str | None]
"""Compares one target before and after an injection. Returns None if the fault took effect, or else what was seen."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    """The definition of one fault kind: how to inject it, revert it and verify its effect.

    ``inject`` and ``revert`` return the action calls for an aim. ``pulls`` and ``undone_by`` declare which actions those may
    be. A revert must also work after a partial injection, and when it is repeated.

    * ``effect`` must be observed on every target soon after the injection.
    * ``toll``, if set, is the fault's impact, such as a reached limit or a lost packet. It must be observed at some time before
      the revert. ``InjectionProof`` collects both.
    * ``toll_may_be_missed``: nothing counts the impact, so it may have occurred unobserved.
    * ``asks_member``: the effect is visible only in the member's responses, which another fault may suppress.
    * ``check`` raises ValueError for parameters that are incompatible in any environment.
    * ``momentary``: the fault is over once injected, like a restart, so a hold has no meaning.
    * ``by_identity``: the effect is a new process, which only an environment that identifies processes can observe.
    * ``in_turn``: the targets are affected one at a time, and each is reverted before the next.
    * ``silences``: the targets are down or frozen during the fault, so they are expected not to respond. Two such faults cannot
      share a member. A fault that does not silence its targets may be combined with any other.
    * ``instead``: the fault to use in place of this one if a given parameter is set, such as for a single process.
    * ``may_end``: the fault may be combined with others, but may still crash its targets or make them unresponsive.
    * ``harmless``: despite ``may_end``, an exit of a target while the fault is in effect is a crash.
    * ``strains``: the fault slows a member more often than it crashes it, so a timeout does not show that the member is down.
    * ``starves``: requests queue up in the member, so extra probes would delay its recovery.
    * ``drains``: the fault cordons its targets' nodes or zones, so all other members there become targets too.
    * ``only_members``: the reason why the fault cannot target a dependency. Empty if it can.
    """

    kind: str
    summary: str
    inject: Calls
    revert: Calls
    pulls: tuple[LeverName, ...]
    undone_by: tuple[LeverName, ...]
    effect: Effect
    effect_doc: str
    example: str
    parameters: tuple[Parameter, ...] = ()
    check: Callable[[Aim], object] | None = None
    toll: Effect | None = None
    toll_doc: str = ""
    toll_may_be_missed: bool = False
    asks_member: bool = False
    momentary: bool = False
    by_identity: bool = False
    in_turn: bool = False
    silences: bool = True
    may_end: bool = False
    harmless: bool = False
    strains: bool = False
    starves: bool = False
    only_members: str = ""
    instead: tuple[tuple[str, Fault], ...] = ()
    drains: DrainScope | None = None

    @property
    def levers(self) -> frozenset[LeverName]:
        """The actions (levers), such as kill and start, that an environment must support to inject and revert this fault."""
        return frozenset((*self.pulls, *self.undone_by))

    def given(self, parameters: Mapping[str, ParameterValue]) -> Fault:
        """Return the variant of this fault that a step's parameters select, or else the fault itself.

        For example, the parameter ``process`` selects the variant of ``kill`` that affects only one process of a member.
        """
        return next((other for name, other in self.instead if name in parameters), self)

    @property
    def lasts(self) -> bool:
        """Whether the fault stays active until a hold, a step or the rollback reverts it."""
        return not (self.momentary or self.in_turn)

    @property
    def excuses(self) -> bool:
        """Whether this fault may take its target down or make it unresponsive, so that such a state is expected."""
        return self.silences or self.may_end

    def excludes(self, other: Fault) -> bool:
        """Return whether this fault cannot be injected into a member on which ``other`` is active.

        A member can be taken down only once, and can present only one certificate.
        """
        takes_down = self.silences or self.drains is not None
        return (takes_down and other.silences) or "replace-certificate" in {*self.pulls} & {*other.pulls}

    def completed(self, given: Mapping[str, ParameterValue]) -> dict[str, ParameterValue]:
        """Return the ``given`` parameter values for this fault, with its defaults added for the missing ones."""
        defaults = {parameter.name: parameter.default for parameter in self.parameters if parameter.default is not None}
        return {**defaults, **given}

    def aim_parameters(self, given: Mapping[str, ParameterValue]) -> dict[str, ParameterValue]:
        """Return the values for an ``Aim``: with defaults, and with integers that a file or a ramp gave as floats converted."""
        integers = {parameter.name for parameter in self.parameters if parameter.type == "integer"}
        return {name: int(value) if name in integers else value for name, value in self.completed(given).items()}
