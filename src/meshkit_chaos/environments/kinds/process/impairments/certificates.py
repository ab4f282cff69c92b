"""Replace a member's certificate files, make it reload them, and verify the result with a new handshake.

The original files are restored from the environment's data directory. Before any file changes, the process that must reload
them is recorded, so that another process can finish the job after a crash.
"""

import asyncio
import contextlib
import shutil
import signal
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.files import write_durably
from meshkit_chaos.environments.commands import processes
from meshkit_chaos.environments.kinds.process.certificates import CertificateStore, ServedCertificate, fetch_served_certificate
from meshkit_chaos.environments.kinds.process.certificates.clients import certificate_digest
from meshkit_chaos.environments.kinds.process.certificates.store import (
    CertificateFiles,
    CertificatePair,
    member_files,
    read_certificate_files,
    write_private_files,
)
from meshkit_chaos.environments.kinds.process.impairments.connections import (
    disconnect,
    disconnect_unavailable_reason,
)
from meshkit_chaos.environments.kinds.process.impairments.files import MemberFolder
from meshkit_chaos.environments.kinds.process.impairments.handler import MemberContext
from meshkit_chaos.environments.network.timeouts import MemberTimeout
from meshkit_chaos.environments.state import ports_of
from meshkit_chaos.faults import Condition, OtherCertificate
from meshkit_chaos.faults.conditions import Figure
from meshkit_chaos.scenario.environment.settings import AUTHORITY, CERT, KEY, PFX, CertificateSettings
from meshkit_chaos.slo import CheckResult, Duration
from meshkit_chaos.slo.json_codec import decode, encode

WRONG_NAME: Final = "somebody-else.invalid"
_REPLACEMENT_DIR: Final = "other"
_CONDITION_FILE: Final = "which"
_PENDING_RELOAD_FILE: Final = "to-read"
_LAST_MEASUREMENT_FILE: Final = "seen"
_RESTART_TIMEOUT_S: Final = 10.0
_RESTORE_TIMEOUT_S: Final = 2.0
_POLL_INTERVAL_S: Final = 0.05


class CertificateHandler:
    """The fault handler that replaces a member's TLS certificate, for example with an expired or wrongly named one."""

    def unavailable_reason(self) -> str:
        return ""

    def variables(self, member: MemberContext) -> Mapping[str, str]:
        del member
        return {}

    async def apply(self, member: MemberContext, conditions: Sequence[Condition]) -> None:
        """Install the TLS certificate that the newest fault in ``conditions`` calls for on a member.

        The original certificate is restored if there is no such fault. Raises EnvironmentProblem.
        """
        wanted = next((item for item in reversed(conditions) if isinstance(item, OtherCertificate)), None)
        saved = _load_condition(member)
        condition = wanted or saved
        if condition is None:
            return
        if wanted is not None and wanted.reconnect and (reason := disconnect_unavailable_reason()):
            raise EnvironmentProblem(reason, hint="remove `reconnect`, or set `restart: true`")
        try:
            if wanted is not None and wanted != saved:
                await asyncio.to_thread(_issue_replacement, member, wanted)  # key generation is slow
            files = (
                _certificate_store(member).load_member_files(member.spec.name)
                if wanted is None
                else read_certificate_files(member.notes / _REPLACEMENT_DIR)
            )
            await _install_files(member, files, condition)
            if wanted is None:
                await _wait_for_original(member)
                (member.notes / _CONDITION_FILE).unlink(missing_ok=True)
        except OSError as error:
            raise EnvironmentProblem(f"the certificate of {member.spec.name} cannot be replaced: {error}") from error

    async def measure(self, member: MemberContext) -> Mapping[Figure, float] | None:
        """Measure whether the replacement is in the member's file, whether it is served, and how its verification ends.

        Returns None once the member has been seen serving its original certificate again.
        """
        if not member.processes or not (member.notes / _REPLACEMENT_DIR).exists():
            return None
        current = None if member.processes[0].stopped else await _fetch_certificate(member)
        if _load_condition(member) is None:
            original = certificate_digest(_certificate_store(member).load_member_files(member.spec.name)[CERT])
            if current is not None and current.digest == original:
                shutil.rmtree(member.notes / _REPLACEMENT_DIR, ignore_errors=True)  # other processes may measure concurrently
                return None
            return {Figure.CERTIFICATE_SERVED: 0.0 if current is None else 1.0}
        replacement = read_certificate_files(member.notes / _REPLACEMENT_DIR)[CERT]
        in_file = {Figure.CERTIFICATE_IN_FILE: float(_read_own_certificate(member) == replacement)}
        if current is None:  # busy, frozen or starting: use the last result
            return {**_load_last_measurement(member), **in_file}
        figures = in_file | {
            Figure.CERTIFICATE_SERVED: float(current.digest == certificate_digest(replacement)),
            Figure.CERTIFICATE_ERROR: float(current.verify_code),
        }
        write_durably(member.notes / _LAST_MEASUREMENT_FILE, encode(figures))
        return figures

    def end(self, member: MemberContext) -> Sequence[str]:
        del member
        return ()


async def check_served_certificate(member: MemberContext, within: Duration) -> CheckResult:
    """Check that a new handshake returns the certificate in the member's file, as it was before or after the handshake."""
    before = _read_own_certificate(member)
    try:
        async with MemberTimeout(within):
            served = await _fetch_certificate(member)
    except TimeoutError:
        served = None
    if served is None:
        return CheckResult(False, "it does not accept TLS handshakes on the port set in `certificates`")
    if served.digest in {certificate_digest(text) for text in (before, _read_own_certificate(member)) if text}:
        return CheckResult(True, "it serves the certificate in its file")
    return CheckResult(False, "it serves another certificate than the one in its file")


def _read_own_certificate(member: MemberContext) -> str | None:
    return MemberFolder(Path(member.spec.folder)).text(_certificate_settings(member).files[CERT])


def _certificate_settings(member: MemberContext) -> CertificateSettings:
    """Return the environment's ``certificates`` settings. Raises EnvironmentProblem if it has none."""
    if member.description.certificates is None:
        message = f"environment {member.description.name} issued no certificates that could be replaced"
        raise EnvironmentProblem(message, hint="add `certificates: {port: …}` to the environment file")
    return member.description.certificates


def _certificate_store(member: MemberContext) -> CertificateStore:
    return CertificateStore(member.notes.parents[2], _certificate_settings(member))


def _load_condition(member: MemberContext) -> OtherCertificate | None:
    """Load the parameters of the certificate fault that was applied to the member and not yet reverted, or None."""
    with contextlib.suppress(FileNotFoundError):
        return decode((member.notes / _CONDITION_FILE).read_bytes(), OtherCertificate)
    return None


def _load_last_measurement(member: MemberContext) -> Mapping[Figure, float]:
    """Load the saved measurements of the last successful TLS handshake with the member, or an empty mapping."""
    with contextlib.suppress(FileNotFoundError):
        return decode((member.notes / _LAST_MEASUREMENT_FILE).read_bytes(), dict[Figure, float])
    return {}


def _issue_replacement(member: MemberContext, condition: OtherCertificate) -> None:
    """Issue and save the TLS certificate that a fault requires: expired, rotated, wrongly named or from another CA."""
    store = _certificate_store(member)
    original, names = store.load_member_files(member.spec.name), store.subject_names(member.spec)
    authority = original[AUTHORITY]
    match condition.what:
        case "expired":
            pair = store.issue_replacement(names=names, key=original[KEY], expired_s=condition.ago.seconds)
        case "rotated":
            pair = store.issue_replacement(names=names)
        case "wrong-name":
            pair = store.issue_replacement(names=(WRONG_NAME,), key=original[KEY])
        case "other-authority":
            root = store.next_authority()
            pair = store.issue_replacement(names=names, key=original[KEY], authority=root)
            authority = root.cert + (authority if condition.believes == "both" else "")
    _save_replacement(member, pair, authority, condition)


def _save_replacement(member: MemberContext, pair: CertificatePair, authority: str, condition: OtherCertificate) -> None:
    """Save a member's replacement TLS certificate, and the parameters of its fault, in the state directory."""
    write_private_files(member.notes / _REPLACEMENT_DIR, member_files(pair, authority))
    (member.notes / _LAST_MEASUREMENT_FILE).unlink(missing_ok=True)
    write_durably(member.notes / _CONDITION_FILE, encode(condition))


async def _install_files(member: MemberContext, files: CertificateFiles, condition: OtherCertificate) -> None:
    """Write certificate files into the member's directory and make it reload them, unless both were already done."""
    folder, paths = MemberFolder(Path(member.spec.folder)), _certificate_settings(member).files
    pending = member.notes / _PENDING_RELOAD_FILE
    roles = [role for role in (AUTHORITY, KEY, PFX, CERT) if role in paths]  # an older release deployed no PKCS#12 file
    if not pending.exists():
        if all(folder.text(paths[role]) == files[role] for role in roles):
            return
        write_durably(pending, (member.processes[0].identity if member.processes else "").encode())
    for role in roles:
        folder.replace(paths[role], files[role])
    await _trigger_reload(member, condition, identity=pending.read_text(encoding="utf-8"))
    pending.unlink(missing_ok=True)


async def _trigger_reload(member: MemberContext, condition: OtherCertificate, *, identity: str) -> None:
    """Make a member reload its TLS certificate by a restart or a signal, and close its connections if requested.

    ``identity`` is the process that read the old files. A newer process started with the new files, and is left alone.
    """
    if not member.processes or member.processes[0].identity != identity:
        return
    if condition.restart:
        if member.processes[0].stopped:  # a restart would end the pause
            raise EnvironmentProblem(f"{member.spec.name} is frozen, and cannot be restarted to read its certificate")
        await member.access.restart(member.spec.name)
        await _wait_for_handshake(member)
        return
    if name := _certificate_settings(member).reload:
        processes.signal_process(member.processes[0], signal.Signals[f"SIG{name.upper()}"])
    if condition.reconnect:
        disconnect(member.processes)


async def _wait_for_handshake(member: MemberContext) -> None:
    """Wait until the member serves any certificate or has exited. It may never become ready with a faulty one."""
    await _poll_certificate(member, lambda current: current is not None, within_s=_RESTART_TIMEOUT_S)


async def _wait_for_original(member: MemberContext) -> None:
    """Wait briefly for the member to serve its original TLS certificate again. A timeout is not an error."""
    original = certificate_digest(_certificate_store(member).load_member_files(member.spec.name)[CERT])
    await _poll_certificate(
        member, lambda current: current is not None and current.digest == original, within_s=_RESTORE_TIMEOUT_S
    )


async def _poll_certificate(
    member: MemberContext, predicate: Callable[[ServedCertificate | None], bool], *, within_s: float
) -> None:
    """Poll the served certificate until ``predicate`` accepts it, the member stops, or time runs out.

    A timeout is not an error.
    """
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(within_s):
            while _is_running(member) and not predicate(await _fetch_certificate(member)):  # noqa: ASYNC110  # another process offers no event to wait for
                await asyncio.sleep(_POLL_INTERVAL_S)


def _is_running(member: MemberContext) -> bool:
    """Return whether the member has a process that is alive and not paused."""
    return any(process.member == member.spec.name and not process.stopped for process in processes.find_marked(member.marker))


async def _fetch_certificate(member: MemberContext) -> ServedCertificate | None:
    """Return the certificate that the member serves in a new handshake, or None if it does not respond."""
    port = ports_of(member.spec)[_certificate_settings(member).port]
    return await fetch_served_certificate(
        member.access.connect, member.spec.values["member.host"], port, _certificate_store(member).observer_tls_files()
    )
