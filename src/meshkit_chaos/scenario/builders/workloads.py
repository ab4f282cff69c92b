"""Building and linting of the workloads of a scenario file."""

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Final

from meshkit_chaos.scenario.builders.indicators import LintContext, lint_client_name
from meshkit_chaos.scenario.lint.checks import lint_address, lint_check, lint_template, templated_strings
from meshkit_chaos.scenario.schema.workloads import OperationText, WorkloadText
from meshkit_chaos.scenario.templates import template_references
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.slo import TcpCheck
from meshkit_chaos.slo.consistency.registry import MODELS
from meshkit_chaos.slo.consistency.response_values import pattern_problem
from meshkit_chaos.slo.workload import GrpcHealthCheck, ModelName, RequestLoad, RequestTemplate, ValueSource, Workload

_RULE: Final = "MC144"
_ARGUMENTS: Final = {"add": ("value",), "write": ("value",), "enqueue": ("value",), "cas": ("old", "value")}
"""The templates that an operation's request must use."""
_LOAD_KEYS: Final = ("rate", "http", "tcp", "grpc")
_CLIENT_KEYS: Final = ("operations", "program", "clients", "keys", "every", "members")


def build_workloads(texts: Mapping[str, WorkloadText], *, at: Location, context: LintContext) -> dict[str, Workload]:
    return {name: _build_workload(name, text, at=at.child(name), context=context) for name, text in texts.items()}


def _build_workload(name: str, text: WorkloadText, *, at: Location, context: LintContext) -> Workload:
    if text.asked_from is not None and context.environment is not None:
        lint_client_name(text.asked_from, context.environment, at=at.child("from"))
    for key in _CLIENT_KEYS if text.model == "requests" else _LOAD_KEYS:
        if getattr(text, key) is not None:
            hint = "set `rate` instead" if key in ("every", "clients") else f"remove `{key}`, or change the model"
            at.child(key).report(_RULE, f"`{key}` cannot be combined with `model: {text.model}`", hint=hint, of_key=True)
    if text.model == "requests":
        load = _build_load(name, text, at=at, context=context)
        return build_value(Workload, text, name=name, model=text.model, operations=(), load=load)
    if (text.operations is None) == (text.program is None):
        at.report(_RULE, f"the workload {name!r} needs exactly one of `operations` and `program`", of_key=True)
    if text.members == "each" and text.clients is not None:
        at.child("clients").report(_RULE, "with `members: each`, there is one client for each member", hint="remove `clients`")
    requests = {
        f: _build_request(f, one, text.model, at=at.child("operations", f), context=context)
        for f, one in (text.operations or {}).items()
    }
    operations, command, listed_at = tuple(requests), tuple[str, ...](), at.child("operations")
    if text.program is not None:
        operations, command = tuple(dict.fromkeys(text.program.operations)), text.program.command
        listed_at = at.child("program", "operations")
        for position, argument in enumerate(command):
            known = replace(context.known_templates, member=("environment.dir",), ports=frozenset())
            lint_template(argument, at=at.child("program", "command", position), known=known)
    if text.operations is not None or text.program is not None:
        _lint_operations(operations, text.model, at=listed_at)
    if "claim" in operations and text.members != "each":
        at.report(_RULE, "`claim` asks each member whether it holds the lock", hint="add `members: each`", of_key=True)
    return build_value(Workload, text, name=name, model=text.model, operations=operations, requests=requests, command=command)


def _build_load(name: str, text: WorkloadText, *, at: Location, context: LintContext) -> RequestLoad:
    checks = [
        *(given.value() for given in (text.http, text.tcp) if given),
        *([build_value(GrpcHealthCheck, text.grpc, address=text.grpc.address)] if text.grpc else []),
    ]
    if len(checks) != 1:
        hint = "" if checks else 'add a request, such as `http: {url: "http://${member.host}:8080/"}`'
        at.report(_RULE, f"the workload {name!r} needs exactly one of `http`, `tcp` and `grpc`", hint=hint, of_key=True)
        return RequestLoad(check=TcpCheck(address=""))
    if isinstance(check := checks[0], GrpcHealthCheck):
        lint_template(check.address, at=at.child("grpc", "address"), known=context.known_templates)
        lint_address(check.address, at=at.child("grpc", "address"))
    else:
        lint_check(check, at=at, known=context.known_templates)
    if isinstance(check, TcpCheck) and check.expect is None:
        message = "a TCP load needs `expect`, because the kernel also accepts connections for a frozen process"
        at.child("tcp").report(_RULE, message, hint="add `send` and `expect`", of_key=True)
    return build_value(RequestLoad, text, check=check)


def _lint_operations(operations: Collection[str], model: ModelName, *, at: Location) -> None:
    """Report operations that the model lacks, and a set of operations that could not find an anomaly."""
    rules = MODELS[model]
    known = tuple(dict.fromkeys(f for combination in rules.workloads for f in combination))
    for f in (f for f in operations if f not in known):
        hint = at.suggest(f, known) or f"its operations: {', '.join(known)}"
        at.report(_RULE, f"the {model} model has no operation {f!r}", hint=hint, of_key=True)
    if set(operations) <= set(known) and set(operations) not in map(set, rules.workloads):
        choices = "; or ".join(" and ".join(workload) for workload in rules.workloads)
        at.report(_RULE, f"these operations cannot check the {model} model", hint=f"define {choices}", of_key=True)


def _build_request(f: str, text: OperationText, model: ModelName, *, at: Location, context: LintContext) -> RequestTemplate:
    """Build the request of one operation, and report what would keep its history from being checked."""
    given = text.http or text.tcp
    if given is None or (text.http and text.tcp):
        at.report(_RULE, f"the operation {f} needs exactly one of `http` and `tcp`", of_key=True)
        return RequestTemplate(check=TcpCheck(address=""))
    check, arguments = given.value(), _ARGUMENTS.get(f, ())
    own = [name + suffix for name in ("key", "client", *arguments, *["value"] * (f == "release")) for suffix in ("", ".base64")]
    lint_check(check, at=at, known=replace(context.known_templates, member=(*context.known_templates.member, *own)))
    used = {name.removesuffix(".base64") for _, string in templated_strings(check, at) for name in template_references(string)}
    used.update(template_references(text.value.pattern or "") if text.value else ())
    for name in (name for name in (*["key"] * (f != "claim"), *arguments) if name not in used):
        at.report(
            _RULE, f"the request of {f} does not use ${{{name}}}", hint=f"add ${{{name}}} or ${{{name}.base64}}", of_key=True
        )
    if isinstance(check, TcpCheck) and None in (check.send, check.until):
        hint = "set `until` to the text that ends every response, such as the reply to a final PING"
        at.child("tcp").report(_RULE, "a TCP operation needs `send`, `expect` and `until`", hint=hint, of_key=True)
    if text.fail is not None and (problem := pattern_problem(text.fail, groups=0)):
        at.child("fail").report(_RULE, problem)
    if text.value is None and MODELS[model].reads.get(f, "token") != "token":
        at.report(
            _RULE,
            f"{f} returns a value, but has no `value`",
            hint="add `value: {path: …}` or `value: {pattern: …}`",
            of_key=True,
        )
    if text.value is not None and (text.value.path is None) == (text.value.pattern is None):
        at.child("value").report(_RULE, "`value` needs exactly one of `path` and `pattern`", of_key=True)
    elif text.value is not None and text.value.pattern and (problem := pattern_problem(text.value.pattern, groups=1)):
        at.child("value", "pattern").report(_RULE, problem)
    return RequestTemplate(
        check=check, fail=text.fail or "", value=build_value(ValueSource, text.value) if text.value else None
    )
