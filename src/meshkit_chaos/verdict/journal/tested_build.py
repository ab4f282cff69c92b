"""Determines the build to which a run's result is credited."""

import re
from collections.abc import Iterable

from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record


def members_under_test(record: Record) -> tuple[ev.MemberUp, ...] | None:
    """Return the members as deployed or, for an upgrade, in the new version. Return None if the record has neither."""
    if (versions := record.last(ev.VersionsIdentified)) is not None:
        return versions[1].new
    deployed = record.last(ev.DeployDone)
    return deployed[1].members if deployed is not None else None


def describe_versions(event: ev.VersionsIdentified) -> str:
    """Describe the builds that differ between the versions of an upgrade, as in ``from node 1a2b… to node 3c4d…``."""

    def name(member: ev.MemberUp) -> str:
        several = "+".join(executable.name for executable in member.executables) if member.other_executables else ""
        return several or re.sub(":[0-9a-f]{64}$", "", member.binary)

    def builds(members: Iterable[ev.MemberUp]) -> str:
        return " and ".join(
            dict.fromkeys(f"{name(one)} ({one.binary_digest[:12] or 'digest not known yet'})" for one in members)
        )

    pairs = list(zip(event.old, event.new, strict=True))
    changed = [(old, new) for old, new in pairs if old.binary_digest != new.binary_digest] or pairs[:1]
    release = f" of release {event.release}" if event.release else ""
    return f"from {builds(old for old, _ in changed)}{release} to {builds(new for _, new in changed)}"
