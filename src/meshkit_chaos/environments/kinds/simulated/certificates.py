"""The effect of certificate faults in the simulation: which members still communicate, and which checks fail.

Open connections survive unless the fault closes them.
"""

from collections.abc import Mapping
from typing import Final

from meshkit_chaos.faults import Condition, OtherCertificate
from meshkit_chaos.faults.conditions import CertificateVariant, Figure
from meshkit_chaos.slo import Check, CheckResult, HttpCheck

_VERIFY_ERRORS: Final[dict[CertificateVariant, tuple[int, str]]] = {
    "expired": (10, "certificate has expired"),
    "rotated": (0, ""),
    "wrong-name": (62, "hostname mismatch"),
    "other-authority": (20, "unable to get local issuer certificate"),
}
"""OpenSSL's verification code and message for each kind of replacement certificate."""


def handshake_figures(condition: OtherCertificate) -> dict[Figure, float]:
    """Return the measurements that a real TLS handshake would give for a member with this certificate fault."""
    return {
        Figure.CERTIFICATE_IN_FILE: 1.0,
        Figure.CERTIFICATE_SERVED: 1.0,
        Figure.CERTIFICATE_ERROR: float(_VERIFY_ERRORS[condition.what][0]),
    }


def certificate_failure(check: Check, conditions: Mapping[str, Condition]) -> CheckResult | None:
    """Return the failed result of an HTTPS check on a simulated member whose faults include an untrusted certificate.

    Returns None if the check is unaffected.
    """
    current = _newest_certificate(conditions)
    if (
        current is None
        or not _VERIFY_ERRORS[current.what][0]
        or not isinstance(check, HttpCheck)
        or not check.url.startswith("https://")
    ):
        return None
    return CheckResult(False, f"certificate verify failed: {_VERIFY_ERRORS[current.what][1]}")


def can_communicate(first_conditions: Mapping[str, Condition], second_conditions: Mapping[str, Condition]) -> bool:
    """Return whether two simulated members can still communicate, given the certificate faults that each one has.

    They can if their connections stayed open, or if they would trust each other's certificates.
    """
    first, second = _newest_certificate(first_conditions), _newest_certificate(second_conditions)
    if not any(current is not None and (current.reconnect or current.restart) for current in (first, second)):
        return True
    wrong = {current.what if current is not None and current.what != "rotated" else "" for current in (first, second)}
    return wrong in ({""}, {"other-authority"})


def _newest_certificate(conditions: Mapping[str, Condition]) -> OtherCertificate | None:
    return next(
        (condition for condition in reversed(tuple(conditions.values())) if isinstance(condition, OtherCertificate)), None
    )
