"""The released import path of the webhook signature functions."""

from meshkit_chaos.notify.signing import HEADER, TOLERANCE_S, signature, verified

__all__ = ["HEADER", "TOLERANCE_S", "signature", "verified"]
