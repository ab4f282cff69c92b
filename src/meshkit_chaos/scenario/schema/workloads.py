"""The YAML schema of a scenario file's ``workloads``."""

from typing import Annotated

from pydantic import Field

from meshkit_chaos.scenario.schema.checks import ArgumentList, HttpText, TcpText
from meshkit_chaos.scenario.yaml.field_types import Identifier, Line, PositiveDuration, Text, optional_key, required_key
from meshkit_chaos.scenario.yaml.strict_model import StrictModel
from meshkit_chaos.slo.workload import GrpcHealthCheck, MemberChoice, RequestLoad, ValueSource, Workload, WorkloadModel


class ValueText(StrictModel):
    """Where a response has the value that the operation returns. Set one of ``path`` and ``pattern``."""

    path: Line | None = optional_key(
        "The location of the value in a JSON response. If nothing is there, the value is null.",
        ValueSource.path,
        examples=["kvs.0.value"],
    )
    pattern: Text | None = optional_key(
        "A regular expression (RE2) whose first group is the value. For an operation that returns a list, every match counts. "
        "Without a match, the value is null. May contain `${key}`.",
        ValueSource.pattern,
        examples=["value=([0-9]+)"],
    )
    base64: bool | None = optional_key("Decode the value from base64.", ValueSource.base64)


class OperationText(StrictModel):
    """The request for one operation of a workload. The operation is ok if the `http` or `tcp` check succeeds."""

    http: HttpText | None = optional_key("Send an HTTP request.")
    tcp: TcpText | None = optional_key(
        "Send text over a TCP connection that stays open. It needs `send`, `expect` and `until`."
    )
    fail: Text | None = optional_key(
        "A regular expression (RE2) for responses which prove that the operation did not happen. After any other error, the "
        "outcome is unknown.",
        examples=["^-READONLY"],
    )
    value: ValueText | None = optional_key("Where the response has the operation's result.")


class ProgramText(StrictModel):
    """A client program, which reads operations from stdin and writes their outcomes to stdout, as JSON lines."""

    command: ArgumentList = required_key(
        "The program and its arguments. It runs in the directory of the environment file, and needs `--allow-commands`.",
        examples=[["python3", "client.py"]],
    )
    operations: Annotated[list[Line], Field(min_length=1)] = required_key(
        "The operations of the model that the program implements.", examples=[["add", "read"]]
    )


class GrpcText(StrictModel):
    """A call of gRPC's standard health check, which succeeds if the status is `SERVING`."""

    address: Line = required_key(
        "The address to connect to, as `host:port`. May contain templates.", examples=["${member.host}:${member.port.grpc}"]
    )
    service: Annotated[str, Field(max_length=1000)] | None = optional_key(
        "The service to ask about. The default is the whole server.", GrpcHealthCheck.service, examples=["shop.Orders"]
    )
    tls: bool | None = optional_key("Connect with TLS, using the environment's certificates.", GrpcHealthCheck.tls)


class WorkloadText(StrictModel):
    """Clients that send operations during the whole run and record their outcomes.

    With `model: requests`, set `http`, `tcp` or `grpc`. With any other model, set `operations` or `program`.
    """

    model: WorkloadModel = required_key(
        "The consistency model, which determines the operations and the anomalies. `requests` is a load, which sends one "
        "request at a fixed rate and only records the outcomes."
    )
    rate: Annotated[int, Field(ge=1, le=10_000)] | None = optional_key(
        "The number of requests that a load sends each second, in total.", RequestLoad.rate
    )
    http: HttpText | None = optional_key("The HTTP request of a load.")
    tcp: TcpText | None = optional_key("The text that a load exchanges over TCP. It needs `expect`.")
    grpc: GrpcText | None = optional_key("The gRPC health check of a load.")
    operations: dict[Line, OperationText] | None = optional_key(
        "The request for each operation. Requests can use the templates `${key}`, `${value}`, `${old}` and `${client}`, and "
        "their base64 forms, such as `${key.base64}`."
    )
    program: ProgramText | None = optional_key("Send the operations through your own program instead.")
    clients: Annotated[int, Field(ge=1, le=64)] | None = optional_key("The number of concurrent clients.", Workload.clients)
    keys: Annotated[int, Field(ge=1, le=100)] | None = optional_key("The number of keys that the clients use.", Workload.keys)
    every: PositiveDuration | None = optional_key("The average interval between two operations of a client.", Workload.every)
    timeout: PositiveDuration | None = optional_key(
        "How long to wait for an operation. After that, the outcome of a write is unknown.", Workload.timeout
    )
    members: MemberChoice | None = optional_key(
        "How a client chooses a member. With `sticky`, it moves to the next member after an error. With `random`, it chooses "
        "for every operation. With `each`, every member has one client that stays with it.",
        Workload.members,
    )
    asked_from: Identifier | None = optional_key(
        "Send the operations from the network of this client of the environment, so that faults on its links affect them.",
        Workload.asked_from,
        alias="from",
        examples=["app"],
    )
