"""Building and linting of ``kind: kubernetes`` environment files."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.scenario.build_members import lint_ports
from meshkit_chaos.scenario.checks import lint_template
from meshkit_chaos.scenario.environment import EnvironmentDescription, MemberDescription
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_environment import KindDocument
from meshkit_chaos.scenario.kinds.kubernetes.grammar import HOST, LEVER_TIMEOUT, STOP_WITHIN, KubernetesText
from meshkit_chaos.scenario.kinds.kubernetes.settings import (
    LONGEST_NAME,
    OF_THE_POD,
    KubernetesMesh,
    ManifestFiles,
    PauseHelper,
    wrong_namespace,
)
from meshkit_chaos.scenario.templates import TemplateValues, references
from meshkit_chaos.slo.codec import builtins

_OF_EACH: Final = ("member.name", "member.index")


def _built(text: KubernetesText, shared: EnvironmentDescription) -> EnvironmentDescription:
    """Complete the shared environment description with the members and settings of a Kubernetes workload."""
    workload, helper = text.members, text.pause_helper
    mesh = filled(
        KubernetesMesh,
        text,
        workload_kind="statefulset" if workload.statefulset else "deployment",
        workload=workload.statefulset or workload.deployment or "",
        container=workload.container or "",
        pause_helper=filled(PauseHelper, helper, image=helper.image) if helper else None,
        deploy=filled(ManifestFiles, text.deploy, manifests=tuple(text.deploy.manifests)) if text.deploy else None,
    )
    alike = MemberDescription(
        name="",
        command=(),
        host=text.host or HOST,
        env=dict(text.env or {}),
        ports=tuple(text.ports or ()),
        numbers=dict(text.ports) if isinstance(text.ports, dict) else {},
    )
    return structs.replace(
        shared,
        members=tuple(structs.replace(alike, name=f"{mesh.workload}-{slot}") for slot in range(workload.count)),
        env=alike.env,
        drain=text.drain.drain() if text.drain else None,
        stop_within=text.stop_within or STOP_WITHIN,
        lever_timeout=text.lever_timeout or LEVER_TIMEOUT,
        lever_lag=text.lever_timeout or LEVER_TIMEOUT,
        settings=builtins(mesh),
    )


def _lint(text: KubernetesText, description: EnvironmentDescription, at: At) -> None:
    """Report problems that are specific to a Kubernetes environment."""
    lint_ports(text, description, at, numbered=True)
    if text.namespace is None and text.deploy is None:
        hint = "add `namespace: mesh` for a running system, or `deploy: {manifests: [k8s/]}`"
        at.below("kind").say("MC122", "a Kubernetes environment needs the key 'namespace' or 'deploy'", hint=hint)
    if text.namespace is not None and text.deploy is not None:
        said = "a system that the tool deploys gets its own namespace"
        at.below("namespace").say("MC122", said, hint="remove `namespace` or `deploy`", of_key=True)
    if text.stop_by == "scaling" and text.members.deployment:
        at.below("stop_by").say(
            "MC128", "a Deployment chooses which pod to remove when it is scaled down", hint="use deletion or eviction"
        )
    if len(last := description.members[-1].name) > LONGEST_NAME:
        at.below("members").say("MC016", f"{last!r} is too long for a label; expected at most {LONGEST_NAME} characters")
    if text.host is not None and text.members.count > 1 and not set(references(text.host)) & set(_OF_EACH):
        at.below("host").say("MC126", f"all members would have the host {text.host!r}", hint="include ${member.name} in it")
    _lint_settings(text, description, at)
    _lint_filled_once(description, at)


def _lint_settings(text: KubernetesText, description: EnvironmentDescription, at: At) -> None:
    """Report invalid namespace names, and invalid templates in the Kubernetes settings."""
    nothing = frozenset[str]()
    known = TemplateValues(vars=frozenset(description.vars), ports=nothing, joined=nothing, secrets=nothing, member=())
    lint_template(text.host or "", at=at.below("host"), known=replace(known, member=_OF_EACH))
    lint_template(text.context or "", at=at.below("context"), known=known)
    for number, path in enumerate(text.deploy.manifests if text.deploy else ()):
        lint_template(path, at=at.below("deploy", "manifests", number), known=known)
    namespaces = [(text.namespace, at.below("namespace"))]
    if text.pause_helper is not None:
        lint_template(text.pause_helper.image, at=at.below("pause_helper", "image"), known=known)
        namespaces.append((text.pause_helper.namespace, at.below("pause_helper", "namespace")))
    for name, place in namespaces:
        if name is not None and "${" in name:
            lint_template(name, at=place, known=known)
        elif name is not None and (said := wrong_namespace(name)):
            place.say("MC016", said)


def _lint_filled_once(description: EnvironmentDescription, at: At) -> None:
    """Report pod templates, such as ``${member.pod}``, in values that are expanded before any pod is known."""
    texts = [(description.metrics.url, at.below("metrics", "url"))] if description.metrics else []
    texts += [(text, at.below("env", name)) for name, text in description.env.items()]
    texts += [(joined.item, at.below("joined", name, "item")) for name, joined in description.joined.items()]
    for text, place in texts:
        for name in sorted(set(references(text)) & set(OF_THE_POD)):
            place.say(
                "MC116", f"${{{name}}} is available only in checks and commands", hint="use ${member.host} to reach the pod"
            )


DOCUMENT: Final = KindDocument(
    summary="the members are the pods of a StatefulSet or Deployment, which is already running or is deployed for the run",
    grammar=KubernetesText,
    build=_built,
    lint=_lint,
)
