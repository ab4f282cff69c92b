"""Prints the public names that docs/background/compatibility.md guarantees, one per line.

After adding a name, run ``python tests/support/public/surface.py > tests/support/public/names.txt``.
"""

import inspect
import json
import subprocess
import sys
from importlib import import_module

import click

from meshkit_chaos.cli.app import cli

MODULES = ("conformance", "faults", "slo", "environments.protocol", "notify.signing")
DOCUMENTS = ("scenarios", "environment", "tests", "gate", "overrides", "notify", "verdict", "decision")


def iter_cli_names(command, path):
    yield path
    for parameter in command.params:
        if isinstance(parameter, click.Option):
            for choice in getattr(parameter.type, "choices", [""]):
                yield from (f"{path} {option} {choice}" for option in (*parameter.opts, *parameter.secondary_opts))
    if isinstance(command, click.Group):
        for name in command.list_commands(None):
            yield from iter_cli_names(command.get_command(None, name), f"{path} {name}")


def iter_schema_keys(schema, root, path, inside=()):
    """Yield every key and enum value that a schema allows, with its path."""
    if not isinstance(schema, dict):
        return
    if (target := schema.get("$ref")) and target not in inside:
        _, section, name = target.split("/")
        yield from iter_schema_keys(root[section][name], root, path, (*inside, target))
    yield from (f"{path} = {word}" for word in schema.get("enum", [schema["const"]] if "const" in schema else []))
    for name, below in schema.get("properties", {}).items():
        yield f"{path}.{name}"
        yield from iter_schema_keys(below, root, f"{path}.{name}", inside)
    forms = [form for word in ("anyOf", "oneOf", "allOf") for form in schema.get(word, ())]
    for below in (
        *forms,
        schema.get("items"),
        schema.get("additionalProperties"),
        *schema.get("patternProperties", {}).values(),
    ):
        yield from iter_schema_keys(below, root, path, inside)


def iter_python_names(module):
    found = import_module(f"meshkit_chaos.{module}")
    own = [name for name, value in vars(found).items() if getattr(value, "__module__", "") == found.__name__]
    for name in (name for name in getattr(found, "__all__", own) if not name.startswith("_")):
        value = getattr(found, name)
        yield f"{module}.{name}"
        if inspect.isclass(value):
            yield from (f"{module}.{name}.{part}" for part in dir(value) if not part.startswith("_"))
        elif inspect.isfunction(value):
            yield from (f"{module}.{name}({part})" for part in inspect.signature(value).parameters)


def iter_public_surface():
    yield from iter_cli_names(cli, "meshkit-chaos")
    for document in DOCUMENTS:
        schema = json.loads(subprocess.check_output([sys.executable, "-m", "meshkit_chaos", "schema", document]))
        yield from iter_schema_keys(schema, schema, document)
    for module in MODULES:
        yield from iter_python_names(module)


if __name__ == "__main__":
    sys.stdout.write("".join(f"{name}\n" for name in sorted({name.strip() for name in iter_public_surface()})))
