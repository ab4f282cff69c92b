"""Look up the system users that members run as, and check that this process may switch to them.

CannotRun is raised for a user that does not exist, that this process may not become, or that cannot reach the data directory.
Members name a user because some servers refuse to run as root. If the tool is not root, it therefore starts all members as
itself, except members that must be root.
"""

import os
import pwd
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.environments.commands.processes import has_capability
from meshkit_chaos.environments.commands.tools import user_install_hint
from meshkit_chaos.environments.kinds.process.directory import Owner
from meshkit_chaos.scenario.environment.model import EnvironmentDescription

_REQUIRED_CAPABILITIES: Final = {0: "CAP_CHOWN", 5: "CAP_KILL", 6: "CAP_SETGID", 7: "CAP_SETUID"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Account:
    """A system user that a member runs as. ``groups`` are its supplementary groups."""

    name: str
    uid: int
    gid: int
    groups: tuple[int, ...]
    home: str

    @property
    def variables(self) -> dict[str, str]:
        """The environment variables that a login sets for this user."""
        return {"HOME": self.home, "USER": self.name, "LOGNAME": self.name}

    @property
    def owner(self) -> Owner:
        """The user id and group id that own this user's files."""
        return self.uid, self.gid

    @property
    def ids(self) -> str:
        """The ids as one argument for the launcher that switches to this user: ``UID:GID:GROUP,GROUP``."""
        return f"{self.uid}:{self.gid}:{','.join(map(str, self.groups))}"


def look_up_account(name: str) -> Account:
    """Return the system user with this name. Raises CannotRun if there is none."""
    try:
        found = pwd.getpwnam(name)
    except KeyError:
        hint = f"{user_install_hint(name)}, or set `user` to another account"
        raise CannotRun(f"there is no user {name!r} on this machine", hint=hint) from None
    groups = tuple(os.getgrouplist(found.pw_name, found.pw_gid))
    return Account(name=found.pw_name, uid=found.pw_uid, gid=found.pw_gid, groups=groups, home=found.pw_dir)


def account_to_switch_to(name: str) -> Account | None:
    """Return the account that a member with this user name must be started as, or None if no switch is needed."""
    account = look_up_account(name) if name and (os.geteuid() == 0 or _is_root(name)) else None
    return None if account is None or account.uid == os.geteuid() else account


def _is_root(name: str) -> bool:
    return any(found.pw_name == name and found.pw_uid == 0 for found in pwd.getpwall())


def require_usable_accounts(names: Iterable[str], *, data: Path) -> None:
    """Raise CannotRun if this process cannot switch to one of these users, or a user cannot reach ``data``."""
    for name in dict.fromkeys(names):
        account = account_to_switch_to(name)
        if account is None:
            continue
        if reason := user_switch_unavailable_reason():
            hint = f"run as root, or as that user: sudo -H -u {name} meshkit-chaos …"
            raise CannotRun(f"members cannot be started as user {name!r}: {reason}", hint=hint)
        if blocked := _first_blocked_directory(account, data):
            hint = "choose a directory that all users can access: TMPDIR=/path"
            raise CannotRun(f"user {name!r} cannot reach its data in {data}, because it has no access to {blocked}", hint=hint)


def members_with_other_user(description: EnvironmentDescription) -> frozenset[str]:
    """Return the members that run as a different user, as far as that is known before variables are filled in."""
    own_names = {""} | {found.pw_name for found in pwd.getpwall() if found.pw_uid == os.geteuid()}
    others = {entry.name: entry.user for entry in description.all_programs if entry.user not in own_names}
    return frozenset(name for name, user in others.items() if os.geteuid() == 0 or _is_root(user))


def user_switch_unavailable_reason() -> str:
    """Return why this process cannot start programs as another user, or an empty string if it can."""
    if os.geteuid() != 0:
        return f"meshkit-chaos runs as user {os.geteuid()}, and only root can switch users"
    missing = [name for number, name in _REQUIRED_CAPABILITIES.items() if not has_capability(number)]
    return f"root lacks {', '.join(missing)} here" if missing else ""


def require_access(account: Account, program: Path) -> None:
    """Raise EnvironmentProblem if a user may not execute a program."""
    if blocked := _first_blocked_directory(account, program) or (not _may_execute(account, program) and program.resolve()):
        raise EnvironmentProblem(
            f"{program} cannot be started, because user {account.name!r} has no access to {blocked}",
            hint="move the program to a directory that all users can access and run `chmod a+rx` on it, or change `user`",
        )


def require_reachable_files(account: Account, arguments: Iterable[str]) -> None:
    """Raise EnvironmentProblem if an argument names an existing file, such as a script, that the user cannot reach."""
    for file in (Path(word) for word in arguments if word.startswith(os.sep) and os.path.isfile(word)):  # noqa: PTH113  # never raises
        if blocked := _first_blocked_directory(account, file):
            raise EnvironmentProblem(
                f"{file} cannot be read, because user {account.name!r} has no access to {blocked}",
                hint="move the file to a directory that all users can access, or change `user`",
            )


def can_reach_path(account: Account | None, file: str) -> bool:
    """Return whether a user can traverse all directories above a file. Always true without an account."""
    return account is None or _first_blocked_directory(account, Path(file)) is None


def _first_blocked_directory(account: Account, path: Path) -> Path | None:
    """Return the first directory on the way to a path that the user may not traverse, following links as the kernel does."""
    path = path.absolute()
    for step in (*reversed(path.parents), path):
        is_link = step.is_symlink() and step.exists()  # a loop of links does not exist
        if is_link and (blocked := _first_blocked_directory(account, step.parent / step.readlink())):
            return blocked
        if step != path and not _may_execute(account, step):
            return step
    return None


def _may_execute(account: Account, path: Path) -> bool:
    found = path.stat()
    return bool(found.st_mode & (0o100 if found.st_uid == account.uid else 0o010 if found.st_gid in account.groups else 0o001))
