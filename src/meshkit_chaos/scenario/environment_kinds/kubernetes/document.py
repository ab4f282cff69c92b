"""Building and linting of ``kind: kubernetes`` environment files."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.json_codec import to_plain_data
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription, MemberDescription
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import (
    MAX_NAME_LENGTH,
    POD_TEMPLATES,
    KubernetesSettings,
    ManifestFiles,
    PauseHelper,
    invalid_namespace_reason,
)
from meshkit_chaos.scenario.environment_kinds.kubernetes.yaml_schema import (
    DEFAULT_HOST,
    DEFAULT_LEVER_TIMEOUT,
    DEFAULT_STOP_TIMEOUT,
    KubernetesText,
)
from meshkit_chaos.scenario.health_check_lint import lint_template
from meshkit_chaos.scenario.lint.valid_template_variables import secret_vars_of
from meshkit_chaos.scenario.placeholder_validation import TemplateNames, template_references
from meshkit_chaos.scenario.yaml_schema.shared_environment_keys import KindFileFormat
from meshkit_chaos.scenario.yaml_to_model.environment_members import lint_ports
from meshkit_chaos.yaml_loading.key_to_field_bindings import build_value
from meshkit_chaos.yaml_loading.problem_collector import Location

_PER_MEMBER_TEMPLATES: Final = ("member.name", "member.index")


def _build_description(text: KubernetesText, shared: EnvironmentDescription) -> EnvironmentDescription:
    """Complete the shared environment description with the members and settings of a Kubernetes workload."""
    workload, helper = text.members, text.pause_helper
    mesh = build_value(
        KubernetesSettings,
        text,
        workload_kind="statefulset" if workload.statefulset else "deployment",
        workload=workload.statefulset or workload.deployment or "",
        container=workload.container or "",
        pause_helper=build_value(PauseHelper, helper, image=helper.image) if helper else None,
        deploy=build_value(ManifestFiles, text.deploy, manifests=tuple(text.deploy.manifests)) if text.deploy else None,
    )
    defaults = MemberDescription(
        name="",
        command=(),
        host=text.host or DEFAULT_HOST,
        env=dict(text.env or {}),
        ports=tuple(text.ports or ()),
        numbers=dict(text.ports) if isinstance(text.ports, dict) else {},
    )
    return structs.replace(
        shared,
        members=tuple(structs.replace(defaults, name=f"{mesh.workload}-{slot}") for slot in range(workload.count)),
        env=defaults.env,
        drain=text.drain.to_drain_settings() if text.drain else None,
        stop_within=text.stop_within or DEFAULT_STOP_TIMEOUT,
        lever_timeout=text.lever_timeout or DEFAULT_LEVER_TIMEOUT,
        lever_lag=text.lever_timeout or DEFAULT_LEVER_TIMEOUT,
        settings=to_plain_data(mesh),
    )


def _lint_description(text: KubernetesText, description: EnvironmentDescription, at: Location) -> None:
    """Report problems that are specific to a Kubernetes environment."""
    lint_ports(text, description, at, numbered=True)
    if text.namespace is None and text.deploy is None:
        hint = "add `namespace: mesh` for a running system, or `deploy: {manifests: [k8s/]}`"
        at.child("kind").report("MC122", "a Kubernetes environment needs the key 'namespace' or 'deploy'", hint=hint)
    if text.namespace is not None and text.deploy is not None:
        message = "a system that the tool deploys gets its own namespace"
        at.child("namespace").report("MC122", message, hint="remove `namespace` or `deploy`", of_key=True)
    if text.stop_by == "scaling" and text.members.deployment:
        at.child("stop_by").report(
            "MC128", "a Deployment chooses which pod to remove when it is scaled down", hint="use deletion or eviction"
        )
    if len(last := description.members[-1].name) > MAX_NAME_LENGTH:
        at.child("members").report("MC016", f"{last!r} is too long for a label; expected at most {MAX_NAME_LENGTH} characters")
    if (
        text.host is not None
        and text.members.count > 1
        and not set(template_references(text.host)) & set(_PER_MEMBER_TEMPLATES)
    ):
        at.child("host").report("MC126", f"all members would have the host {text.host!r}", hint="include ${member.name} in it")
    _lint_settings(text, description, at)
    _lint_pod_templates(description, at)


def _lint_settings(text: KubernetesText, description: EnvironmentDescription, at: Location) -> None:
    """Report invalid namespace names, and invalid templates in the Kubernetes settings."""
    empty = frozenset[str]()
    known = TemplateNames(
        vars=frozenset(description.vars),
        secret_vars=secret_vars_of(description),
        ports=empty,
        joined=empty,
        secrets=empty,
        member=(),
    )
    lint_template(text.host or "", at=at.child("host"), known=replace(known, member=_PER_MEMBER_TEMPLATES))
    lint_template(text.context or "", at=at.child("context"), known=known)
    for number, path in enumerate(text.deploy.manifests if text.deploy else ()):
        lint_template(path, at=at.child("deploy", "manifests", number), known=known)
    namespaces = [(text.namespace, at.child("namespace"))]
    if text.pause_helper is not None:
        lint_template(text.pause_helper.image, at=at.child("pause_helper", "image"), known=known)
        namespaces.append((text.pause_helper.namespace, at.child("pause_helper", "namespace")))
    for name, place in namespaces:
        if name is not None and "${" in name:
            lint_template(name, at=place, known=known)
        elif name is not None and (message := invalid_namespace_reason(name)):
            place.report("MC016", message)


def _lint_pod_templates(description: EnvironmentDescription, at: Location) -> None:
    """Report ``${member.pod}`` and ``${member.namespace}`` in environment settings that are expanded before pods are known."""
    texts = [(description.metrics.url, at.child("metrics", "url"))] if description.metrics else []
    texts += [(text, at.child("env", name)) for name, text in description.env.items()]
    texts += [(joined.item, at.child("joined", name, "item")) for name, joined in description.joined.items()]
    for text, place in texts:
        for name in sorted(set(template_references(text)) & set(POD_TEMPLATES)):
            place.report(
                "MC116", f"${{{name}}} is available only in checks and commands", hint="use ${member.host} to reach the pod"
            )


DOCUMENT: Final = KindFileFormat(
    summary="the members are the pods of a StatefulSet or Deployment, which is already running or is deployed for the run",
    grammar=KubernetesText,
    build=_build_description,
    lint=_lint_description,
)
