"""The effect of certificate faults in the simulation: which members still communicate, and which checks fail.

Open connections survive unless the fault closes them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from meshkit_chaos.faults import Condition, OtherCertificate
from meshkit_chaos.faults.conditions import WrongCertificate
from meshkit_chaos.faults.figures import Figure
from meshkit_chaos.slo import Check, CheckResult, HttpCheck

_SAID: Final[dict[WrongCertificate, tuple[int, str]]] = {
    "expired": (10, "certificate has expired"),
    "rotated": (0, ""),
    "wrong-name": (62, "hostname mismatch"),
    "other-authority": (20, "unable to get local issuer certificate"),
}
"""OpenSSL's verification code and message for each kind of replacement certificate."""


def handshake_figures(condition: OtherCertificate) -> dict[Figure, float]:
    """Return the measurements that a real TLS handshake would give for this certificate condition."""
    return {Figure.CERTIFICATE_SERVED: 1.0, Figure.CERTIFICATE_ERROR: float(_SAID[condition.what][0])}


def refused(check: Check, under: Mapping[str, Condition]) -> CheckResult | None:
    """Return the failed result of an HTTPS check on a member with an untrusted certificate, or None if unaffected."""
    now = _newest(under)
    if now is None or not _SAID[now.what][0] or not isinstance(check, HttpCheck) or not check.url.startswith("https://"):
        return None
    return CheckResult(False, f"certificate verify failed: {_SAID[now.what][1]}")


def in_touch(one: Mapping[str, Condition], other: Mapping[str, Condition]) -> bool:
    """Return whether two members, given their conditions, are still connected or would trust each other's certificates."""
    first, second = _newest(one), _newest(other)
    if not any(now is not None and (now.reconnect or now.restart) for now in (first, second)):
        return True
    wrong = {now.what if now is not None and now.what != "rotated" else "" for now in (first, second)}
    return wrong in ({""}, {"other-authority"})


def _newest(under: Mapping[str, Condition]) -> OtherCertificate | None:
    return next((one for one in reversed(tuple(under.values())) if isinstance(one, OtherCertificate)), None)
