"""Loads the cluster and the user from a kubeconfig as kubectl does, or from the current pod's service account.

The input is the process's environment variables and a context name. The result is that context's entries, with absolute paths.
Raises CannotRun. No message quotes the file, because it holds credentials.
"""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec
import yaml
from msgspec import Struct, field, structs

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import CONTEXT_VARIABLE

SERVICE_ACCOUNT_DIR: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")
_CHECK_HINT: Final = "check the file with `kubectl config view`"


class ClusterEntry(Struct, frozen=True, kw_only=True, rename="kebab", omit_defaults=True):
    """A ``cluster`` entry of a kubeconfig: the API server's address and TLS settings."""

    server: str
    certificate_authority: str = ""
    certificate_authority_data: str = ""
    insecure_skip_tls_verify: bool = False
    tls_server_name: str = ""
    proxy_url: str = ""


class _Variable(Struct, frozen=True):
    name: str
    value: str = ""


class ExecPlugin(Struct, frozen=True, kw_only=True, rename="camel"):
    """A program that prints a credential, such as ``aws eks get-token`` or ``kubelogin``."""

    api_version: str
    command: str
    args: tuple[str, ...] = ()
    env: tuple[_Variable, ...] = ()
    install_hint: str = ""
    provide_cluster_info: bool = False
    interactive_mode: str = ""


class UserEntry(Struct, frozen=True, kw_only=True, rename="kebab"):
    """A ``user`` entry of a kubeconfig. ``as_user`` and ``as_groups`` are the identities to impersonate."""

    client_certificate: str = ""
    client_certificate_data: str = ""
    client_key: str = ""
    client_key_data: str = ""
    token: str = ""
    token_file: str = field(default="", name="tokenFile")
    username: str = ""
    password: str = ""
    plugin: ExecPlugin | None = field(default=None, name="exec")
    auth_provider: dict[str, Any] | None = None
    as_user: str = field(default="", name="as")
    as_groups: tuple[str, ...] = ()

    def __repr__(self) -> str:
        return "UserEntry(…)"


class KubeContext(Struct, frozen=True, kw_only=True):
    """A resolved kubeconfig context: a cluster and a user. ``name`` is empty for a pod's service account."""

    name: str
    cluster: ClusterEntry
    user: UserEntry
    files: tuple[Path, ...] = ()

    def __str__(self) -> str:
        return f"{f'the context {self.name}' if self.name else 'the service account of this pod'} at {self.cluster.server}"

    @property
    def in_cluster(self) -> bool:
        """Whether this process runs inside the context's cluster."""
        return not self.name


class _ContextEntry(Struct, frozen=True):
    cluster: str
    user: str = ""


class _KubeconfigFile(Struct, frozen=True, rename="kebab"):
    """One kubeconfig file. Entries are validated only when selected, so a broken entry of another cluster is harmless."""

    current_context: str = ""
    clusters: tuple[dict[str, Any], ...] = ()
    users: tuple[dict[str, Any], ...] = ()
    contexts: tuple[dict[str, Any], ...] = ()


def kubeconfig_paths(variables: Mapping[str, str]) -> tuple[Path, ...]:
    """Return the kubeconfig files to read: the paths in ``KUBECONFIG``, or else ``~/.kube/config``."""
    listed = [Path(path).absolute() for path in variables.get("KUBECONFIG", "").split(os.pathsep) if path]
    return tuple(listed) or (Path(variables.get("HOME", "/")) / ".kube" / "config",)


def choose_context(pinned: str, variables: Mapping[str, str]) -> KubeContext:
    """Load the context to act on: that of ``--context``, else the environment file's, else the only one.

    The current context is never used, because it changes with whatever the user last did with kubectl.
    """
    if name := variables.get(CONTEXT_VARIABLE) or pinned:
        return load_context(name, variables)
    files = _read_kubeconfigs(kubeconfig_paths(variables))
    names = sorted({str(entry.get("name")) for _, file in files for entry in file.contexts})
    if len(names) > 1:
        raise CannotRun(
            f"the environment file has no `context`, and the kubeconfig has several: {', '.join(names)}",
            hint=f"add `context: NAME` to the environment file, pass --context NAME, or set {CONTEXT_VARIABLE}",
        )
    return load_context(names[0] if names else "", variables)


def load_context(name: str, variables: Mapping[str, str], *, account: Path = SERVICE_ACCOUNT_DIR) -> KubeContext:
    """Load the named kubeconfig context, or the current one. With several files, the first definition wins."""
    paths = kubeconfig_paths(variables)
    files = _read_kubeconfigs(paths)
    if not files and not name and "KUBERNETES_SERVICE_HOST" in variables:
        return _in_cluster_context(variables, account)
    if not files:
        hint = "set KUBECONFIG; inside a pod, remove `context` to use the pod's service account"
        raise CannotRun(f"there is no kubeconfig at {', '.join(map(str, paths))}", hint=hint)
    name = name or next((file.current_context for _, file in files if file.current_context), "")
    if not name:
        raise CannotRun(f"{files[0][0]} has no current context", hint="set `context` in the environment file")
    context, _ = _find_entry(files, "context", name, _ContextEntry)
    cluster, folder = _find_entry(files, "cluster", context.cluster, ClusterEntry)
    cluster = structs.replace(
        cluster,
        server=cluster.server if "://" in cluster.server else f"https://{cluster.server}",
        certificate_authority=_resolve_path(folder, cluster.certificate_authority),
    )
    user = _with_absolute_paths(*_find_entry(files, "user", context.user, UserEntry)) if context.user else UserEntry()
    if user.auth_provider is not None:
        hint = "use an exec plugin instead: kubelogin for OIDC and Azure, gke-gcloud-auth-plugin for Google"
        raise CannotRun(f"the user {context.user!r} of the kubeconfig has an auth-provider, which is deprecated", hint=hint)
    return KubeContext(name=name, cluster=cluster, user=user, files=tuple(path for path, _ in files))


def _in_cluster_context(variables: Mapping[str, str], account: Path) -> KubeContext:
    """Build the context for the service account of the pod that this process runs in."""
    host, port = variables["KUBERNETES_SERVICE_HOST"], variables.get("KUBERNETES_SERVICE_PORT", "443")
    server = f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"
    cluster = ClusterEntry(server=server, certificate_authority=str(account / "ca.crt"))
    return KubeContext(name="", cluster=cluster, user=UserEntry(token_file=str(account / "token")))


def _read_kubeconfigs(paths: Sequence[Path]) -> list[tuple[Path, _KubeconfigFile]]:
    return [(path, _read_kubeconfig(path)) for path in paths if os.path.exists(path)]  # noqa: PTH110  # Path.exists raises if HOME is unreadable


def _read_kubeconfig(path: Path) -> _KubeconfigFile:
    try:
        return msgspec.convert(_without_nulls(yaml.safe_load(path.read_bytes()) or {}), _KubeconfigFile)
    except OSError as error:
        raise CannotRun(f"the kubeconfig {path} cannot be read: {error.strerror}", hint="check KUBECONFIG") from None
    except (yaml.YAMLError, RecursionError) as error:
        mark = getattr(error, "problem_mark", None)
        raise CannotRun(
            f"the kubeconfig {path}{f':{mark.line + 1}' if mark else ''} is not valid YAML", hint=_CHECK_HINT
        ) from None
    except msgspec.ValidationError as error:
        raise CannotRun(f"{path} is not a valid kubeconfig: {error}", hint=_CHECK_HINT) from None


def _without_nulls(value: Any) -> Any:
    """Remove null values from mappings recursively, because kubectl writes ``env: null`` for unset fields."""
    if isinstance(value, dict):
        return {key: _without_nulls(child) for key, child in value.items() if child is not None}
    return [_without_nulls(child) for child in value] if isinstance(value, list) else value


def _find_entry[T](
    files: Sequence[tuple[Path, _KubeconfigFile]], section: str, name: str, entry_type: type[T]
) -> tuple[T, Path]:
    """Return the first cluster, user or context with this name, and the directory that its paths are relative to."""
    entries = [(path, entry) for path, file in files for entry in getattr(file, f"{section}s")]
    for path, entry in entries:
        if entry.get("name") == name:
            try:
                return msgspec.convert(entry.get(section, {}), entry_type), path.parent
            except msgspec.ValidationError as error:
                raise CannotRun(f"the {section} {name!r} in {path} cannot be used: {error}", hint=_CHECK_HINT) from None
    known = ", ".join(sorted({str(entry.get("name")) for _, entry in entries})) or "none"
    override = f"; choose one with --context or {CONTEXT_VARIABLE}" if section == "context" and entries else ""
    raise CannotRun(
        f"there is no {section} {name!r} in {', '.join(str(path) for path, _ in files)}", hint=f"available: {known}" + override
    )


def _with_absolute_paths(user: UserEntry, folder: Path) -> UserEntry:
    plugin = user.plugin
    if plugin is not None and os.sep in plugin.command:
        plugin = structs.replace(plugin, command=_resolve_path(folder, plugin.command))
    return structs.replace(
        user,
        client_certificate=_resolve_path(folder, user.client_certificate),
        client_key=_resolve_path(folder, user.client_key),
        token_file=_resolve_path(folder, user.token_file),
        plugin=plugin,
    )


def _resolve_path(folder: Path, path: str) -> str:
    """Return the path resolved against a directory, or "" if the path is empty."""
    return str(folder / path) if path else ""
