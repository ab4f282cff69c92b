"""Replace a member's certificate files, make it reload them, and verify the result with a new handshake.

The original files are restored from the environment's data directory. Before any file changes, the process that must reload
them is recorded, so that another process can finish the job after a crash.
"""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import signal
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.environments import processes
from meshkit_chaos.environments.kinds.process.certificates import Issued, Served, served
from meshkit_chaos.environments.kinds.process.certificates.authority import Pair
from meshkit_chaos.environments.kinds.process.certificates.handshake import digest_of
from meshkit_chaos.environments.kinds.process.certificates.issued import Files, read, write_private
from meshkit_chaos.environments.kinds.process.conditions.disconnecting import cannot_disconnect, disconnect
from meshkit_chaos.environments.kinds.process.conditions.holder import Held
from meshkit_chaos.environments.kinds.process.conditions.member_folder import MemberFolder
from meshkit_chaos.environments.state import ports_of
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import Condition, OtherCertificate
from meshkit_chaos.faults.figures import Figure
from meshkit_chaos.journal.durable import write_durably
from meshkit_chaos.scenario.certificates import AUTHORITY, CERT, KEY, Certificates
from meshkit_chaos.slo.codec import decode, encode

SOMEBODY_ELSE: Final = "somebody-else.invalid"
_OTHER: Final = "other"
_WHICH: Final = "which"
_TO_READ: Final = "to-read"
_SEEN: Final = "seen"
_ANSWERS_WITHIN_S: Final = 10.0
_BACK_WITHIN_S: Final = 2.0
_LOOK_EVERY_S: Final = 0.05


class OtherCertificates:
    """The condition handler that replaces a member's certificate, as an ``OtherCertificate`` specifies."""

    def lacking(self) -> str:
        return ""

    def variables(self, member: Held) -> Mapping[str, str]:
        del member
        return {}

    async def apply(self, member: Held, conditions: Sequence[Condition]) -> None:
        """Install the certificate of the newest condition, or restore the original if there is none.

        Raises EnvironmentProblem.
        """
        wanted = next((one for one in reversed(conditions) if isinstance(one, OtherCertificate)), None)
        noted = _noted(member)
        how = wanted or noted
        if how is None:
            return
        if wanted is not None and wanted.reconnect and (why := cannot_disconnect()):
            raise EnvironmentProblem(why, hint="remove `reconnect`, or set `restart: true`")
        try:
            if wanted is not None and wanted != noted:
                await asyncio.to_thread(_issue_another, member, wanted)  # key generation is slow
            files = _issued(member).of(member.spec.name) if wanted is None else read(member.notes / _OTHER)
            await _hand_over(member, files, how)
            if wanted is None:
                await _until_back(member)
                (member.notes / _WHICH).unlink(missing_ok=True)
        except OSError as error:
            raise EnvironmentProblem(f"the certificate of {member.spec.name} cannot be replaced: {error}") from error

    async def look(self, member: Held) -> Mapping[Figure, float] | None:
        """Measure whether the member serves the replacement certificate, and how its verification ends.

        Returns None once the member has been seen serving its original certificate again.
        """
        if not member.processes or not (member.notes / _OTHER).exists():
            return None
        now = None if member.processes[0].stopped else await _served(member)
        if _noted(member) is None:
            own = digest_of(_issued(member).of(member.spec.name)[CERT])
            if now is not None and now.digest == own:
                shutil.rmtree(member.notes / _OTHER, ignore_errors=True)  # other processes may measure concurrently
                return None
            return {Figure.CERTIFICATE_SERVED: 0.0 if now is None else 1.0}
        if now is None:  # busy, frozen or starting: use the last result
            return _seen_last(member)
        figures = {
            Figure.CERTIFICATE_SERVED: float(now.digest == digest_of(read(member.notes / _OTHER)[CERT])),
            Figure.CERTIFICATE_ERROR: float(now.refusal),
        }
        write_durably(member.notes / _SEEN, encode(figures))
        return figures

    def end(self, member: Held) -> Sequence[str]:
        del member
        return ()


def _certificates(member: Held) -> Certificates:
    """Return the environment's ``certificates`` settings. Raises EnvironmentProblem if it has none."""
    if member.description.certificates is None:
        said = f"environment {member.description.name} issued no certificates that could be replaced"
        raise EnvironmentProblem(said, hint="add `certificates: {port: …}` to the environment file")
    return member.description.certificates


def _issued(member: Held) -> Issued:
    return Issued(member.notes.parents[2], _certificates(member))


def _noted(member: Held) -> OtherCertificate | None:
    """Return the certificate condition that was applied to the member and not yet reverted, or None."""
    with contextlib.suppress(FileNotFoundError):
        return decode((member.notes / _WHICH).read_bytes(), OtherCertificate)
    return None


def _seen_last(member: Held) -> Mapping[Figure, float]:
    """Return the saved result of the last successful handshake with the member, or an empty mapping."""
    with contextlib.suppress(FileNotFoundError):
        return decode((member.notes / _SEEN).read_bytes(), dict[Figure, float])
    return {}


def _issue_another(member: Held, which: OtherCertificate) -> None:
    """Issue and save the expired, rotated, wrongly named or foreign certificate that a condition requires."""
    issued = _issued(member)
    own, names = issued.of(member.spec.name), issued.names_of(member.spec)
    authority = own[AUTHORITY]
    match which.what:
        case "expired":
            pair = issued.another(names=names, key=own[KEY], ended_s=which.ago.seconds)
        case "rotated":
            pair = issued.another(names=names)
        case "wrong-name":
            pair = issued.another(names=(SOMEBODY_ELSE,), key=own[KEY])
        case "other-authority":
            root = issued.next_authority()
            pair = issued.another(names=names, key=own[KEY], authority=root)
            authority = root.cert + (authority if which.believes == "both" else "")
    _note_other(member, pair, authority, which)


def _note_other(member: Held, pair: Pair, authority: str, which: OtherCertificate) -> None:
    """Save a replacement certificate and its condition in the member's state directory."""
    write_private(member.notes / _OTHER, {CERT: pair.cert, KEY: pair.key, AUTHORITY: authority})
    (member.notes / _SEEN).unlink(missing_ok=True)
    write_durably(member.notes / _WHICH, encode(which))


async def _hand_over(member: Held, files: Files, how: OtherCertificate) -> None:
    """Write certificate files into the member's directory and make it reload them, unless both were already done."""
    folder, paths = MemberFolder(Path(member.spec.folder)), _certificates(member).files
    to_read = member.notes / _TO_READ
    if not to_read.exists():
        if all(folder.text(paths[what]) == text for what, text in files.items()):
            return
        write_durably(to_read, (member.processes[0].identity if member.processes else "").encode())
    for what in (AUTHORITY, KEY, CERT):
        folder.replace(paths[what], files[what])
    await _make_read(member, how, reader=to_read.read_text(encoding="utf-8"))
    to_read.unlink(missing_ok=True)


async def _make_read(member: Held, how: OtherCertificate, *, reader: str) -> None:
    """Make a member reload its certificate, by a restart or a signal, and close its connections if requested.

    ``identity`` is the process that read the old files. A newer process started with the new files, and is left alone.
    """
    if not member.processes or member.processes[0].identity != reader:
        return
    if how.restart:
        if member.processes[0].stopped:  # a restart would end the pause
            raise EnvironmentProblem(f"{member.spec.name} is frozen, and cannot be restarted to read its certificate")
        await member.hands.restart(member.spec.name)
        await _until_answering(member)
        return
    if name := _certificates(member).reload:
        processes.send(member.processes[0], signal.Signals[f"SIG{name.upper()}"])
    if how.reconnect:
        disconnect(member.processes)


async def _until_answering(member: Held) -> None:
    """Wait until the member serves any certificate or has exited. It may never become ready with a faulty one."""
    await _until(member, lambda now: now is not None, within_s=_ANSWERS_WITHIN_S)


async def _until_back(member: Held) -> None:
    """Wait briefly for the member to serve its original certificate again. ``measure`` verifies the result."""
    own = digest_of(_issued(member).of(member.spec.name)[CERT])
    await _until(member, lambda now: now is not None and now.digest == own, within_s=_BACK_WITHIN_S)


async def _until(member: Held, holds: Callable[[Served | None], bool], *, within_s: float) -> None:
    """Poll the served certificate until ``predicate`` accepts it, the member stops, or time runs out.

    A timeout is not an error.
    """
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(within_s):
            while _runs(member) and not holds(await _served(member)):  # noqa: ASYNC110  # another process offers no event to wait for
                await asyncio.sleep(_LOOK_EVERY_S)


def _runs(member: Held) -> bool:
    """Return whether the member has a process that is alive and not paused."""
    return any(one.member == member.spec.name and not one.stopped for one in processes.find_marked(member.marker))


async def _served(member: Held) -> Served | None:
    """Return the certificate that the member serves in a new handshake, or None if it does not respond."""
    port = ports_of(member.spec)[_certificates(member).port]
    return await served(member.hands.connect, member.spec.values["member.host"], port, _issued(member).tls())
