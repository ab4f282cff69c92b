"""The public names for writing an environment kind as a plug-in."""

from meshkit_chaos.clock import boot_id
from meshkit_chaos.environments.kinds.driver import Driver, EnvironmentRequest, StandingEnvironment
from meshkit_chaos.environments.secret_resolution import Secrets
from meshkit_chaos.environments.state_directory import EnvironmentState, save_state
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.plan import capabilities_of
from meshkit_chaos.run_journal.events import MemberUp
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.kind import EnvironmentKind
from meshkit_chaos.scenario.yaml_schema.shared_environment_keys import EnvironmentText, KindFileFormat
from meshkit_chaos.scenario.yaml_to_model.environment_members import build_members, lint_members
from meshkit_chaos.yaml_loading.field_types import Line, optional_key, required_key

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
