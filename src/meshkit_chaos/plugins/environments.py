"""The public names for writing an environment kind as a plug-in."""

from meshkit_chaos.clock import boot_id
from meshkit_chaos.environments.kinds.driver import Driver, EnvironmentRequest
from meshkit_chaos.environments.secrets import Secrets
from meshkit_chaos.environments.state import EnvironmentState, save_state
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.journal.events import MemberUp
from meshkit_chaos.plan import capabilities_of
from meshkit_chaos.scenario.build_members import built_members, lint_members
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.grammar_environment import EnvironmentText, KindDocument
from meshkit_chaos.scenario.grammar_values import Line, key, needed
from meshkit_chaos.scenario.kinds.kind import EnvironmentKind

__all__ = [
    "Driver",
    "EnvironmentDescription",
    "EnvironmentKind",
    "EnvironmentProblem",
    "EnvironmentRequest",
    "EnvironmentState",
    "EnvironmentText",
    "KindDocument",
    "Line",
    "MemberUp",
    "Secrets",
    "boot_id",
    "built_members",
    "capabilities_of",
    "key",
    "lint_members",
    "needed",
    "save_state",
]
