"""The kind's own keys in an environment file."""

from msgspec import structs

from meshkit_chaos.plugins.environments import (
    EnvironmentDescription,
    EnvironmentText,
    KindDocument,
    Line,
    built_members,
    key,
    lint_members,
)


class WebServersText(EnvironmentText):
    greeting: Line | None = key("The body of every response.", default="hello")


def build(text: WebServersText, shared: EnvironmentDescription) -> EnvironmentDescription:
    return structs.replace(shared, members=built_members(text), settings={"greeting": text.greeting or "hello"})


DOCUMENT = KindDocument(summary="members are local web servers", grammar=WebServersText, build=build, lint=lint_members)
