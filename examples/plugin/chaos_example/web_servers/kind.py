"""The actions that the kind supports. A plan rejects any fault that needs another one."""

from meshkit_chaos.faults import LeverName
from meshkit_chaos.plugins.environments import EnvironmentDescription, EnvironmentKind


class WebServersKind(EnvironmentKind):
    def supported_levers(self, description: EnvironmentDescription) -> tuple[LeverName, ...]:
        return ("kill", "start", "pause", "resume")

    def can_detect_restart(self, description: EnvironmentDescription) -> bool:
        """``observe`` reports each member's pid, so a restart can be verified."""
        return True


KIND = WebServersKind()
