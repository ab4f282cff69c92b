"""The process that holds an isolated network's namespaces and forwards its packets.

An environment starts it; users do not. It takes its settings as its argument, and prints one line when the network is up or
cannot be created. It ignores terminal signals, and is ended by SIGKILL with its environment. Everything that it created
disappears with it.
"""

from __future__ import annotations

import contextlib
import errno
import gc
import os
import select
import shutil
import signal
import sys
import threading
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Literal

from meshkit_chaos.clock import Clock, SystemClock
from meshkit_chaos.faults import PacketCounts, Shape, Unshape
from meshkit_chaos.network import messages as say
from meshkit_chaos.network.keeper import Keeper, Shaper
from meshkit_chaos.network.kernel import (
    CLONE_NEWNET,
    OWN_NETWORK,
    OWN_USER,
    TUN,
    be_punctual,
    become_own_administrator,
    leave_for_new,
)
from meshkit_chaos.network.namespaces import make_places
from meshkit_chaos.network.netem import NetemShaper, has_netem, make_bridged_places
from meshkit_chaos.network.switch import Switch
from meshkit_chaos.slo.codec import decode, encode

_BEFORE_OTHERS: Final = -10
_NOT_PERMITTED: Final = frozenset({errno.EPERM, errno.EACCES})


@dataclass(frozen=True, slots=True, kw_only=True)
class _Built:
    """An isolated network that is up. ``serve`` runs forever, given the control descriptor and its request handler."""

    backend: Literal["userspace", "netem"]
    namespaces: dict[str, int]
    shaper: Shaper
    serve: Callable[[int, Callable[[], None]], None]


class _Userspace:
    """A ``Shaper`` that applies link policies in the userspace switch."""

    def __init__(self, switch: Switch, clock: Clock) -> None:
        self._switch = switch
        self._clock = clock

    def change(self, call: Shape | Unshape) -> None:
        self._switch.fabric.change(call, self._clock.monotonic_ns())

    def in_force(self) -> dict[str, dict[str, PacketCounts]]:
        return self._switch.fabric.in_force(self._clock.monotonic_ns())


def _build(settings: say.LabSettings, clock: Clock, *, home: int) -> _Built:
    """Create the network with the configured backend. Raises OSError.

    ``auto`` uses the userspace switch, and falls back to netem only if TUN devices are unavailable.
    """
    if settings.backend != "netem":
        try:
            return _with_switch(settings, clock, home=home)
        except OSError as error:
            if settings.backend != "auto" or error.filename != str(TUN) or not has_netem():
                raise
    elif not has_netem():
        raise OSError(errno.ENOSYS, "this kernel has no netem (the module sch_netem)")
    return _with_netem(settings, clock, home=home)


def _with_switch(settings: say.LabSettings, clock: Clock, *, home: int) -> _Built:
    places = make_places(settings.addresses, mtu=settings.mtu, home=home)
    wires = {name: place.wire for name, place in places.items()}
    switch = Switch(settings.addresses, wires, clock, ports=settings.ports)
    return _Built(
        backend="userspace",
        namespaces={name: place.namespace for name, place in places.items()},
        shaper=_Userspace(switch, clock),
        serve=switch.serve,
    )


def _with_netem(settings: say.LabSettings, clock: Clock, *, home: int) -> _Built:
    namespaces = make_bridged_places(settings.addresses, mtu=settings.mtu, home=home)
    shaper = NetemShaper(settings.addresses, clock)

    def serve(control: int, on_control: Callable[[], None]) -> None:
        while True:
            at = shaper.next_at()
            timeout = None if at is None else max(0, at - clock.monotonic_ns()) / 1e9
            asked, _, _ = select.select([control], [], [], timeout)
            shaper.expire()
            if asked:
                on_control()

    return _Built(backend="netem", namespaces=namespaces, shaper=shaper, serve=serve)


def leave_the_machine() -> bool:
    """Move this process into a new network namespace, and return whether that required a user namespace.

    Raises OSError if the kernel allows neither way.
    """
    try:
        leave_for_new(CLONE_NEWNET)
    except OSError as error:
        if error.errno not in _NOT_PERMITTED:
            raise
        become_own_administrator()
        leave_for_new(CLONE_NEWNET)
        return True
    return False


def hint_for(error: OSError | ImportError) -> str:
    """Return advice for an error in setting up the network, or an empty string if there is none."""
    if isinstance(error, ImportError):
        return "install the extra meshkit-chaos[network]"
    if error.filename == str(TUN):
        return f"the device {TUN} must exist (`modprobe tun`), and this user must be able to open it (`chmod 666 {TUN}`)"
    if error.errno in {errno.EPERM, errno.EACCES, errno.ENOSPC}:
        return (
            "run as root, or allow this user to create user namespaces with `sysctl user.max_user_namespaces=10000` and, "
            "where these settings exist, `sysctl kernel.unprivileged_userns_clone=1` and `sysctl "
            "kernel.apparmor_restrict_unprivileged_userns=0`; in a container, add the capabilities SYS_ADMIN and NET_ADMIN"
        )
    return ""


def main() -> int:
    """Set up the network, report that it is ready, and serve forever. On failure, print the reason and return 1."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    gc.freeze()  # the collector need not scan imported modules
    settings = decode(sys.argv[1], say.LabSettings)
    clock = SystemClock()
    try:
        user = leave_the_machine()
        home = os.open(OWN_NETWORK, os.O_RDONLY | os.O_CLOEXEC)
        built = _build(settings, clock, home=home)
        keeper = Keeper(
            Path(settings.folder) / say.SOCKET,
            namespaces=built.namespaces,
            home=home,
            user=os.open(OWN_USER, os.O_RDONLY | os.O_CLOEXEC) if user else None,
            shaper=built.shaper,
        )
    except (OSError, ImportError) as error:
        _tell(say.SwitchRefused(reason=str(error), hint=hint_for(error)))
        return 1
    if settings.tied:
        _end_with_standard_input(Path(settings.folder))
    be_punctual()
    with contextlib.suppress(PermissionError):  # best effort: a busy CPU would delay packets
        os.setpriority(os.PRIO_PROCESS, 0, _BEFORE_OTHERS)
    if built.backend == "userspace":
        gc.collect()
        gc.freeze()
        gc.disable()  # the switch creates no cycles, and collections would delay packets
    _tell(say.SwitchReady(backend=built.backend, user=user))
    built.serve(keeper.fileno(), keeper.answer_all)
    return 0


def _end_with_standard_input(folder: Path) -> None:
    """Start a thread that removes ``folder`` and exits this process when stdin is closed.

    Only the parent knows of this network, and it holds the other end of stdin, so nothing is left behind when it dies.
    """

    def wait() -> None:
        with contextlib.suppress(OSError):
            while os.read(sys.stdin.fileno(), 1):
                pass
        shutil.rmtree(folder, ignore_errors=True)
        os._exit(0)

    threading.Thread(target=wait, daemon=True).start()


def _tell(reply: say.Reply) -> None:
    sys.stdout.buffer.write(encode(reply) + b"\n")
    sys.stdout.buffer.flush()


if __name__ == "__main__":
    sys.exit(main())
