"""The kind's own keys in an environment file."""

from msgspec import structs

from meshkit_chaos.plugins.environments import (
    EnvironmentDescription,
    EnvironmentText,
    KindFileFormat,
    Line,
    build_members,
    lint_members,
    optional_key,
)


class WebServersText(EnvironmentText):
    greeting: Line | None = optional_key("The body of every response.", default="hello")


def build(text: WebServersText, shared: EnvironmentDescription) -> EnvironmentDescription:
    return structs.replace(shared, members=build_members(text), settings={"greeting": text.greeting or "hello"})


DOCUMENT = KindFileFormat(summary="members are local web servers", grammar=WebServersText, build=build, lint=lint_members)
