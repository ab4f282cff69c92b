"""The public names for writing an environment kind as a plug-in."""

from meshkit_chaos.base.clock import boot_id
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.driver import Driver, EnvironmentRequest, StandingEnvironment
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.state import EnvironmentState, save_state
from meshkit_chaos.plan import capabilities_of
from meshkit_chaos.scenario.builders.members import build_members, lint_members
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.kind import EnvironmentKind
from meshkit_chaos.scenario.schema.environment import EnvironmentText, KindFileFormat
from meshkit_chaos.scenario.yaml.field_types import Line, optional_key, required_key
from meshkit_chaos.verdict.journal.events import MemberUp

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
