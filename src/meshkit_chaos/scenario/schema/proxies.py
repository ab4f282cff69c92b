"""The YAML schema of an environment file's ``proxies``."""

from typing import Annotated, Any

from pydantic import Field

from meshkit_chaos.scenario.environment.settings import ProxyProtocol, ProxySettings
from meshkit_chaos.scenario.yaml.bindings import as_list_field
from meshkit_chaos.scenario.yaml.field_types import Identifier, optional_key, required_key
from meshkit_chaos.scenario.yaml.strict_model import StrictModel

MAX_PROXIES = 20


class ProxyText(StrictModel):
    """A proxy in front of one port of a dependency or member. It injects faults into connections and requests."""

    protocol: ProxyProtocol = required_key(
        "What the callers speak. `http` is HTTP/1.1, HTTP/2 or gRPC. `https` is the same with TLS, for which the proxy uses "
        "the run's `certificates`. `tcp` passes any protocol through, including TLS, and allows only faults on connections.",
        examples=["http"],
    )
    port: Identifier | None = optional_key("The name of the port. Required if there are several.", examples=["client"])
    direct: list[Identifier] | None = optional_key(
        "The members, clients and dependencies that may bypass the proxy, such as replicas. If any other does, a fault on "
        "the proxy gives no pass.",
        as_list_field(ProxySettings.direct),
        examples=[["replica"]],
    )


Proxies = Annotated[dict[Identifier, ProxyText], Field(max_length=MAX_PROXIES)]


def proxies_key() -> Any:
    return optional_key(
        "Proxies for faults on connections and requests, by the name of the dependency or member behind each. Give the "
        "callers `${proxy.NAME.host}` and `${proxy.NAME.port}`.",
        examples=[{"api": {"protocol": "http"}}],
    )
