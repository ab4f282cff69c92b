"""The Python API: load and run scenarios, evaluate stored runs, start environments, and check the release gate.

Only the names in ``__all__`` are public. Progress and warnings go to the logger ``meshkit_chaos``.
"""

from meshkit_chaos.api.functions import check_gate, evaluate, load_scenarios, run, start_environment
from meshkit_chaos.api.results import (
    Environment,
    Finding,
    GateCheck,
    GateDecision,
    Result,
    ScenarioInfo,
    ScenarioResult,
)
from meshkit_chaos.base.errors import (
    CannotRun,
    ChaosError,
    DocumentError,
    EnvironmentBusy,
    EnvironmentDirty,
    HistoryProblem,
    JournalDamaged,
    PluginError,
    UsageError,
)

__all__ = [
    "CannotRun",
    "ChaosError",
    "DocumentError",
    "Environment",
    "EnvironmentBusy",
    "EnvironmentDirty",
    "Finding",
    "GateCheck",
    "GateDecision",
    "HistoryProblem",
    "JournalDamaged",
    "PluginError",
    "Result",
    "ScenarioInfo",
    "ScenarioResult",
    "UsageError",
    "check_gate",
    "evaluate",
    "load_scenarios",
    "run",
    "start_environment",
]
