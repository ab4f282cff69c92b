"""Faults that destroy a member's stored data: a power loss, and a damaged file."""

import hashlib
from collections.abc import Callable
from typing import Final, cast, get_args

from meshkit_chaos.faults.actions import Impose, Kill, LeverCall
from meshkit_chaos.faults.builders import ReadingCheck, make_condition_effect, make_condition_revert
from meshkit_chaos.faults.builtin.processes import KILL
from meshkit_chaos.faults.conditions import (
    Condition,
    ConditionName,
    Damage,
    Figure,
    FileDamage,
    PowerLoss,
    Reading,
)
from meshkit_chaos.faults.kind import Aim, Calls, Effect, Fault, States
from meshkit_chaos.faults.parameters import Parameter


def _kill_and_impose(condition: Callable[[Aim, str], Condition]) -> Calls:
    """Return an ``inject`` function that kills all targets first, so that none can sync while another's data is destroyed."""

    def calls(aim: Aim) -> tuple[LeverCall, ...]:
        imposed = (
            Impose(member=target, condition=condition(aim, target), layer=aim.node, lasting=aim.lasting)
            for target in aim.targets
        )
        return (*map(Kill, aim.targets), *imposed)

    return calls


def _killed_and(name: ConditionName, check: ReadingCheck) -> Effect:
    """Return an effect that requires the member to be down, and the measurements of its data to pass ``check``."""
    measured = make_condition_effect(name, check, unless_dead=False)

    def effect(aim: Aim, member: str, before: States, after: States) -> str | None:
        return KILL.effect(aim, member, before, after) or measured(aim, member, before, after)

    return effect


def _check_markers(_aim: Aim, reading: Reading) -> str | None:
    if not reading.measured[Figure.SYNCED_MARKER]:
        return "a marker that was synced to its disk is gone"
    return "a marker that was not synced is still on its disk" if reading.measured[Figure.UNSYNCED_MARKER] else None


def _check_disk_used(_aim: Aim, reading: Reading) -> str | None:
    if reading.measured[Figure.FILES_WRITTEN]:
        return None
    return "it had written no file to its disk; make it keep its data in ${member.dir}"


def _check_file_damaged(_aim: Aim, reading: Reading) -> str | None:
    return None if reading.measured[Figure.FILES_DAMAGED] else reading.outcome or "no file was damaged"


def _choose_damage(aim: Aim, member: str) -> FileDamage:
    """Return the damage to one target. Each target and each injection gets its own seed."""
    seed = int.from_bytes(hashlib.sha256(f"{aim.seed}/{aim.node}/{member}".encode()).digest()[:6])
    kinds = ("flip-bits",) if "bits" in aim.parameters else get_args(Damage)
    damage = cast("Damage", aim.parameters.get("damage", kinds[seed % len(kinds)]))
    return FileDamage(path=aim.text("path"), damage=damage, bits=int(aim.parameters.get("bits", 1)), seed=seed)


def _reject_unused_bits(aim: Aim) -> None:
    if "bits" in aim.parameters and aim.parameters.get("damage", "flip-bits") != "flip-bits":
        raise ValueError(f"`bits` does not apply to `damage: {aim.text('damage')}`; remove it, or use `damage: flip-bits`")


POWER_LOSS: Final = Fault(
    kind="power-loss",
    summary="Kill the member and discard what it had not synced to its `disk`, as a power cut would. Several targets lose "
    "power together. The revert restarts the member with the data that is left.",
    inject=_kill_and_impose(lambda _aim, _member: PowerLoss()),
    revert=make_condition_revert("discard-unsynced", restart=True),
    pulls=("kill", "discard-unsynced"),
    undone_by=("lift", "start"),
    effect=_killed_and("discard-unsynced", _check_markers),
    effect_doc="the member's process and an unsynced marker are gone, and a synced marker is still on its disk",
    toll=_killed_and("discard-unsynced", _check_disk_used),
    toll_doc="the member had written files to that disk",
    toll_may_be_missed=True,
    example="- fault: power-loss\n  target: {role: leader}\n  hold: 5s",
)
CORRUPT_FILE: Final = Fault(
    kind="corrupt-file",
    summary="Kill the member, and truncate or delete one of its files, or flip bits in it. The seed chooses the file and the "
    "position. The revert restarts the member, and does not repair the file.",
    inject=_kill_and_impose(_choose_damage),
    revert=make_condition_revert("damage-file", restart=True),
    pulls=("kill", "damage-file"),
    undone_by=("lift", "start"),
    effect=_killed_and("damage-file", _check_file_damaged),
    effect_doc="the member's process is gone, and one of its files has changed",
    example='- fault: corrupt-file\n  target: {count: 1}\n  with: {path: "**/*", damage: truncate}\n  hold: 5s',
    parameters=(
        Parameter(
            name="path",
            type="glob",
            doc="The files to choose from, relative to `${member.dir}`. `*` matches within a name, and `**` any directories.",
        ),
        Parameter(
            name="damage",
            type="choice",
            choices=get_args(Damage),
            optional=True,
            doc="What happens to the file. By default, the seed chooses.",
        ),
        Parameter(
            name="bits", type="integer", minimum=1, maximum=10_000, optional=True, doc="How many bits to flip; 1 by default."
        ),
    ),
    check=_reject_unused_bits,
)

STORAGE_FAULTS: Final = (POWER_LOSS, CORRUPT_FILE)
