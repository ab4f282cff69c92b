"""The public names for writing an environment kind as a plug-in."""

from meshkit_chaos.clock import boot_id
from meshkit_chaos.config.field_types import Line, optional_key, required_key
from meshkit_chaos.environments.kinds.driver import Driver, EnvironmentRequest, StandingEnvironment
from meshkit_chaos.environments.secrets import Secrets
from meshkit_chaos.environments.state_directory import EnvironmentState, save_state
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.journal.events import MemberUp
from meshkit_chaos.plan import capabilities_of
from meshkit_chaos.scenario.build.members import build_members, lint_members
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.grammar.environment import EnvironmentText, KindFileFormat
from meshkit_chaos.scenario.kinds.kind import EnvironmentKind

__all__ = [
    "Driver",
    "EnvironmentDescription",
    "EnvironmentKind",
    "EnvironmentProblem",
    "EnvironmentRequest",
    "EnvironmentState",
    "EnvironmentText",
    "KindFileFormat",
    "Line",
    "MemberUp",
    "Secrets",
    "StandingEnvironment",
    "boot_id",
    "build_members",
    "capabilities_of",
    "lint_members",
    "optional_key",
    "required_key",
    "save_state",
]
