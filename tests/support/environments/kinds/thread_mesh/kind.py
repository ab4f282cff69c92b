"""The settings and supported actions of the thread environment kind."""

from msgspec import Struct

from meshkit_chaos.scenario.environment_kinds.kind import EnvironmentKind


class ThreadSettings(Struct, frozen=True, kw_only=True):
    answer: str = "ok"


class ThreadKind(EnvironmentKind):
    def supported_levers(self, description):
        return ("kill", "start")


KIND = ThreadKind()
