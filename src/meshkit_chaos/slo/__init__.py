"""Defines what is measured: quantities, thresholds, indicators, probes and objectives. ``verdict`` evaluates them.

Start with ``objective``.
"""

from meshkit_chaos.slo.objective import Form, Indicator, IndicatorKind, Missing, Objective, PhaseName
from meshkit_chaos.slo.probe import Check, CheckResult, CommandCheck, HttpCheck, Probe, TcpCheck
from meshkit_chaos.slo.quantities import Duration, Ratio
from meshkit_chaos.slo.threshold import Band, Goodness

__all__ = [
    "Band",
    "Check",
    "CheckResult",
    "CommandCheck",
    "Duration",
    "Form",
    "Goodness",
    "HttpCheck",
    "Indicator",
    "IndicatorKind",
    "Missing",
    "Objective",
    "PhaseName",
    "Probe",
    "Ratio",
    "TcpCheck",
]
