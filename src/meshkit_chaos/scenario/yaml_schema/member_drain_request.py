"""The YAML schema of an environment's ``drain`` key: the request that drains a member before a graceful stop."""

from __future__ import annotations

from meshkit_chaos.scenario.environment_file_model import DrainSettings
from meshkit_chaos.scenario.yaml_schema.http_tcp_command_checks import CheckText
from meshkit_chaos.yaml_loading.field_types import PositiveDuration, optional_key
from meshkit_chaos.yaml_loading.key_to_field_bindings import build_value


class DrainText(CheckText):
    """The request that drains a member, and the check that draining has finished."""

    until: CheckText | None = optional_key(
        "A check that succeeds once the member is drained. Without it, a successful response to the drain request is enough."
    )
    within: PositiveDuration | None = optional_key("The timeout for draining a member.", DrainSettings.within)

    def to_drain_settings(self) -> DrainSettings:
        return build_value(DrainSettings, self, check=self.value(), until=self.until.value() if self.until else None)
