"""Compares the states of members before a run and after its rollback."""

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import UNSET, structs

from meshkit_chaos.faults import MemberState
from meshkit_chaos.faults.link_policy import UNLISTED

ANY_DIGEST: Final = "any"
"""A wildcard digest that matches every other digest."""
BUILD_DIFFERENCES: Final = ("runs another binary", "was started with other arguments or variables")
"""The messages for a member that has changed, but may work as well as before."""
SETTING_DIFFERENCE: Final = "before the run"
"""The end of the message for a changed setting, such as an address."""


def diff_fingerprints(before: dict[str, MemberState], after: dict[str, MemberState]) -> tuple[str, ...]:
    """Describe how two snapshots of the members' states differ.

    Process identities are ignored, so a restart is no difference.
    """
    nothing = {UNLISTED: MemberState(up=True, paused=False)}
    before, after = nothing | before, nothing | after
    out = [f"{name} is missing" for name in before if name not in after]
    out += [f"{name} was not there before" for name in after if name not in before]
    for name in before.keys() & after.keys():
        was, now = before[name], after[name]
        if was.up != now.up:
            out.append(f"{name} is {'up' if now.up else 'down'}")
        elif was.paused != now.paused:
            out.append(f"{name} is {'paused' if now.paused else 'not paused'}")
        if was.up and now.up and was.binary_digest not in {ANY_DIGEST, now.binary_digest}:
            out.append(f"{name} {BUILD_DIFFERENCES[0]}")
        if was.up and now.up and was.configuration_digest not in {ANY_DIGEST, now.configuration_digest}:
            out.append(f"{name} {BUILD_DIFFERENCES[1]}")
        if now.membership == "unknown":
            out.append(f"it is unknown whether {name} is still a member")
        elif was.membership != now.membership:
            out.append(f"{name} is {'a member' if now.membership == 'in' else 'not a member'}")
        out += [f"the links of {name} are still affected by {layer}" for layer in now.layers if layer not in was.layers]
        out += [f"the links of {name} are no longer affected by {layer}" for layer in was.layers if layer not in now.layers]
        out += [f"{name} is still affected by {layer}" for layer in now.conditions if layer not in was.conditions]
        out += [
            f"{name} is no longer affected by {layer}" for layer in was.conditions if now.up and layer not in now.conditions
        ]
        out += _diff_settings(was.settings or {}, now.settings or {}) if now.up else ()
    return tuple(sorted(out))


def _diff_settings(before: Mapping[str, str], after: Mapping[str, str]) -> Iterable[str]:
    for name, value in before.items():
        if name not in after:
            yield f"{name} is no longer {value}, although it was {SETTING_DIFFERENCE}"
        elif after[name] != value:
            yield f"{name} is {after[name]}, but was {value} {SETTING_DIFFERENCE}"


def ignore_digests(before: Mapping[str, MemberState]) -> dict[str, MemberState]:
    """Return a copy of the member states whose digests match any binary and configuration.

    This is for comparisons after the system was redeployed from outside.
    """
    return {
        name: structs.replace(state, binary_digest=ANY_DIGEST, configuration_digest=ANY_DIGEST, settings=UNSET)
        for name, state in before.items()
    }
