"""Building and linting of ``kind: kubernetes`` environment files."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.scenario.builders.members import lint_ports
from meshkit_chaos.scenario.environment.model import DependencyDescription, EnvironmentDescription, MemberDescription
from meshkit_chaos.scenario.environment_kinds.kubernetes.schema import (
    ASSUMED_COUNT,
    DEFAULT_HOST,
    DEFAULT_LEVER_TIMEOUT,
    DEFAULT_STOP_TIMEOUT,
    DependencyWorkloadText,
    KubernetesText,
    WorkloadText,
)
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import (
    MAX_NAME_LENGTH,
    POD_TEMPLATES,
    PUBLIC_HELPER_IMAGE,
    KubernetesSettings,
    ManifestFiles,
    MemberGroup,
    PauseHelper,
    invalid_namespace_reason,
    kubernetes_settings_of,
)
from meshkit_chaos.scenario.lint.checks import lint_template
from meshkit_chaos.scenario.lint.template_names import secret_vars_of
from meshkit_chaos.scenario.schema.environment import MAX_MEMBERS, KindFileFormat
from meshkit_chaos.scenario.templates import TemplateNames, template_references
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.problems import Location

_PER_MEMBER_TEMPLATES: Final = ("member.name", "member.index")


def _member_entries(text: KubernetesText) -> list[WorkloadText]:
    return text.members if isinstance(text.members, list) else [text.members]


def _build_group(entry: WorkloadText | DependencyWorkloadText) -> MemberGroup:
    workload = entry.statefulset or entry.deployment or ""
    name = entry.name or workload
    return MemberGroup(
        kind="statefulset" if entry.statefulset else "deployment",
        workload=workload,
        container=entry.container or "",
        members=tuple(f"{name}-{slot}" for slot in range(entry.count or ASSUMED_COUNT))
        if isinstance(entry, WorkloadText)
        else (name,),
    )


def _build_members(entry: WorkloadText, text: KubernetesText) -> Iterator[MemberDescription]:
    ports = text.ports if entry.ports is None else entry.ports
    for name in _build_group(entry).members:
        yield MemberDescription(
            name=name,
            command=(),
            host=text.host or DEFAULT_HOST,
            env=dict(text.env or {}),
            ports=tuple(ports or ()),
            numbers=dict(ports) if isinstance(ports, dict) else {},
        )


def _build_description(text: KubernetesText, shared: EnvironmentDescription) -> EnvironmentDescription:
    entries, dependencies = _member_entries(text), text.dependencies or []
    groups = (*map(_build_group, entries), *map(_build_group, dependencies))
    mesh = build_value(
        KubernetesSettings,
        text,
        workload_kind=groups[0].kind,
        workload=groups[0].workload,
        container=groups[0].container,
        groups=groups if len(groups) > 1 else (),
        counts_in_cluster=entries[0].count is None,
        dependency_ports={
            dependency.name: dependency.ports for dependency in dependencies if isinstance(dependency.ports, dict)
        },
        pause_helper=build_value(PauseHelper, text.pause_helper) if text.pause_helper else None,
        deploy=build_value(ManifestFiles, text.deploy, manifests=tuple(text.deploy.manifests)) if text.deploy else None,
    )
    return structs.replace(
        shared,
        members=tuple(member for entry in entries for member in _build_members(entry, text)),
        dependencies=tuple(
            DependencyDescription(name=dependency.name, ports=tuple(dependency.ports or ())) for dependency in dependencies
        ),
        env=dict(text.env or {}),
        drain=text.drain.to_drain_settings() if text.drain else None,
        stop_within=text.stop_within or DEFAULT_STOP_TIMEOUT,
        lever_timeout=text.lever_timeout or DEFAULT_LEVER_TIMEOUT,
        lever_lag=text.lever_timeout or DEFAULT_LEVER_TIMEOUT,
        settings=mesh.to_recorded_data(),
    )


def _lint_description(text: KubernetesText, description: EnvironmentDescription, at: Location) -> None:
    lint_ports(text, description, at, numbered=True)
    if text.namespace is None and text.deploy is None:
        hint = "add `namespace: mesh` for a running system, or `deploy: {manifests: [k8s/]}`"
        at.child("kind").report("MC122", "a Kubernetes environment needs the key 'namespace' or 'deploy'", hint=hint)
    if text.namespace is not None and text.deploy is not None:
        message = "a system that the tool deploys gets its own namespace"
        at.child("namespace").report("MC122", message, hint="remove `namespace` or `deploy`", of_key=True)
    groups = kubernetes_settings_of(description).groups
    if text.stop_by == "scaling" and (len(groups) > 1 or groups[0].kind == "deployment"):
        message = "scaling down stops a known member only if all members are separate pods of one StatefulSet"
        at.child("stop_by").report("MC128", message, hint="use deletion or eviction")
    if len(groups) > len({group.label for group in groups}) and not text.helper_image:
        message = "Chaos Mesh acts on whole pods, so members cannot share a pod"
        at.child("members").report("MC122", message, hint=f"add `helper_image: {PUBLIC_HELPER_IMAGE}`")
    if text.pause_helper is not None and not (text.pause_helper.image or text.helper_image):
        at.child("pause_helper").report("MC122", "the helper pod has no image", hint="add `image: busybox:1.37`")
    if len(description.members) > MAX_MEMBERS:
        message = f"there are {len(description.members)} members; expected at most {MAX_MEMBERS}"
        at.child("members").report("MC016", message, hint="list fewer workloads")
    entries = _member_entries(text)
    if (text.deploy is not None or len(entries) > 1) and any(entry.count is None for entry in entries):
        message = "`count` can be taken from the cluster only if the members are one workload that is already running"
        at.child("members").report("MC122", message, hint="add the number of replicas, as in `count: 3`")
    _lint_groups(text, at)
    if (
        text.host is not None
        and len(description.members) > 1
        and not set(template_references(text.host)) & set(_PER_MEMBER_TEMPLATES)
    ):
        at.child("host").report("MC126", f"all members would have the host {text.host!r}", hint="include ${member.name} in it")
    _lint_settings(text, description, at)
    _lint_pod_templates(description, at)


def _lint_groups(text: KubernetesText, at: Location) -> None:
    """Report entries of ``members`` and ``dependencies`` that are invalid, or that contradict an earlier entry."""
    entries: list[tuple[WorkloadText | DependencyWorkloadText, Location]] = [
        (entry, at.child("members", number) if isinstance(text.members, list) else at.child("members"))
        for number, entry in enumerate(_member_entries(text))
    ]
    entries += [(entry, at.child("dependencies", number)) for number, entry in enumerate(text.dependencies or ())]
    earlier: list[MemberGroup] = []
    for entry, place in entries:
        group = _build_group(entry)
        same = [one for one in earlier if one.label == group.label]
        if len(last := group.members[-1]) > MAX_NAME_LENGTH:
            place.report("MC016", f"{last!r} is too long for a label; expected at most {MAX_NAME_LENGTH} characters")
        if entry.ports and not isinstance(entry.ports, dict):
            place.child("ports").report("MC122", "the ports of a pod need numbers", hint="write ports: {client: 2379}")
        if taken := [name for one in earlier for name in one.members if name in group.members]:
            place.report("MC110", f"two members are called {taken[0]!r}", hint="give this entry its own `name`")
        elif same and (not group.container or any(one.container in {"", group.container} for one in same)):
            place.report("MC110", f"{group.label} is listed twice", hint="give each of its entries a different `container`")
        elif same and len(same[0].members) != len(group.members):
            message = f"{group.label} has {len(group.members)} replicas here, but {len(same[0].members)} in an earlier entry"
            place.report("MC122", message, hint="use the same `count`")
        earlier.append(group)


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
    lint_template(text.helper_image or "", at=at.child("helper_image"), known=known)
    for number, path in enumerate(text.deploy.manifests if text.deploy else ()):
        lint_template(path, at=at.child("deploy", "manifests", number), known=known)
    namespaces = [(text.namespace, at.child("namespace"))]
    if text.pause_helper is not None:
        lint_template(text.pause_helper.image or "", at=at.child("pause_helper", "image"), known=known)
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
