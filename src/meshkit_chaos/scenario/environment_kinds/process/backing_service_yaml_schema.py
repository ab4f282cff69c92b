"""The YAML schema of a dependency: a backing service such as a message bus or a data store."""

from __future__ import annotations

from meshkit_chaos.scenario.environment_file_model import DependencyDescription
from meshkit_chaos.scenario.yaml_schema.http_tcp_command_checks import ArgumentList
from meshkit_chaos.scenario.yaml_schema.shared_process_keys import Files, Ports, ReadyText, user_key
from meshkit_chaos.yaml_loading.field_types import Identifier, Line, Text, VariableName, optional_key, required_key
from meshkit_chaos.yaml_loading.strict_model import StrictModel

MAX_DEPENDENCIES = 20


class DependencyText(StrictModel):
    """A service that the members depend on, such as a message bus or a database."""

    name: Identifier = required_key(
        "The name of the dependency. Its metrics get this value in the label `member`.", examples=["store"]
    )
    command: ArgumentList | None = optional_key(
        "The dependency's command, as a list of arguments (no shell). May contain templates. Required, except in a simulated "
        "environment.",
        DependencyDescription.command,
    )
    env: dict[VariableName, Text] | None = optional_key(
        "The dependency's environment variables. May contain templates.", DependencyDescription.env
    )
    files: Files | None = optional_key(
        "Files to create at deployment, keyed by their path in the dependency's directory. May contain templates.",
        DependencyDescription.files,
    )
    ports: Ports | None = optional_key(
        "The names of the ports that the dependency needs. Its own settings refer to them as `${member.port.NAME}`, and "
        "others as `${dependency.store.port.NAME}`.",
        examples=[["client"]],
    )
    metrics: Line | None = optional_key(
        "The URL of the dependency's metrics. May contain templates.", DependencyDescription.metrics
    )
    ready: ReadyText | None = optional_key(
        "The dependency's readiness check. Without it, the deployment does not wait for the dependency."
    )
    user: Line | None = user_key("this dependency runs, instead of the common user")
