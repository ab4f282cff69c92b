"""Construction of the command line that repeats a recorded run."""

from collections.abc import Iterable, Mapping

from msgspec import structs

from meshkit_chaos.base.redaction.credentials import format_command
from meshkit_chaos.history.model import RunContext
from meshkit_chaos.scenario.environment.model import EnvironmentDescription

_BUILD_DIRECTORY = "native-build"


def format_run_command(scenario: str, context: RunContext, extra: Iterable[str] = ()) -> str:
    """Return the shell command that runs a scenario with the files, variables and native build of an earlier run.

    An empty ``scenario`` runs all scenarios.
    """
    words = ["meshkit-chaos", "run", *filter(None, [scenario]), *context.options, *extra]
    if not context.built_from:
        return format_command(words)
    build = ["meshkit-chaos", "native", "build", "--env", context.built_from, "--out", _BUILD_DIRECTORY, "--allow-commands"]
    return f"{format_command(build)} && {format_command([*words, '--built', _BUILD_DIRECTORY])}"


def with_environment_file(context: RunContext, deployed: EnvironmentDescription | None) -> RunContext:
    """Return run options that deploy an environment as ``env up`` did, with a placeholder if its file is unknown."""
    if deployed is None or not deployed.path:
        return context.with_paths({context.environment: "…"})
    context = context.with_paths({context.environment: deployed.path})
    context = context.with_variables({name: deployed.vars[name] for name in deployed.given} | context.variables)
    was_built = any(binary.build and binary.digest for binary in deployed.binaries.values())
    return structs.replace(context, built_from=deployed.path if was_built else context.built_from)


def allowing_commands(context: RunContext) -> RunContext:
    """Return run options that include ``--allow-commands``."""
    option = "--allow-commands"
    return context if option in context.options else structs.replace(context, options=(*context.options, option))


def subject_options(pairs: Mapping[str, str]) -> list[str]:
    """Return a ``--subject key=value`` option for each label."""
    return [word for key, value in pairs.items() for word in ("--subject", f"{key}={value}")]
