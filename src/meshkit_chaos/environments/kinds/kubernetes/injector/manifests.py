"""The commands and manifests of the helpers. The admission policies allow exactly these commands."""

from importlib.resources import files
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.actions.pause import build_node_pod
from meshkit_chaos.environments.kinds.kubernetes.actions.usage import NOBODY_UID
from meshkit_chaos.environments.kinds.kubernetes.client.resources import KubeObject, dig
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod
from meshkit_chaos.environments.link_rules.rules import NETWORK_HELPER_SCRIPT

HELPER_PREFIX: Final = "meshkit-chaos-"
"""The start of the name of every helper container."""
NETWORK_HELPER: Final = f"{HELPER_PREFIX}network"
NODE_HELPER: Final = f"{HELPER_PREFIX}node"
IDLE_S: Final = 60
"""A helper exits when it has had no request for this long."""
SERVICE_CLIENT_PORT: Final = 7070
_IMAGE_CHECK_SCRIPT: Final = """
for program in nft tc python3; do command -v $program >/dev/null || echo "lacks $program"; done
for tc in /usr/sbin/tc /sbin/tc /usr/bin/tc /bin/tc; do [ ! -x $tc ] || break; done
for queue in htb netem; do
  case $($tc qdisc replace dev lo root $queue 2>&1) in
    *"kind is unknown"* | *"answers: No such file"*) echo "lacks $queue" ;;
  esac
done
"""
_RESTRICTED: Final = {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}


def _command(interpreter: str, script: str) -> tuple[str, ...]:
    """Return the command that runs a script. The kubelet would expand an unescaped ``$$`` or ``$(NAME)``."""
    return (interpreter, "-c", script.replace("$", "$$"), *(("helper",) if interpreter == "sh" else ()))


def _read(name: str) -> str:
    return files(__package__).joinpath(name).read_text(encoding="utf-8")


NETWORK_COMMAND: Final = _command("sh", NETWORK_HELPER_SCRIPT)
PROCESS_COMMAND: Final = _command("python3", _read("process_helper.py"))
NODE_COMMAND: Final = _command("sh", _read("node_helper.sh"))
SERVICE_CLIENT_COMMAND: Final = _command("python3", _read("service_client.py"))
IMAGE_CHECK_COMMAND: Final = _command("sh", _IMAGE_CHECK_SCRIPT)


def _build_container(name: str, image: str, command: tuple[str, ...], *args: object) -> KubeObject:
    return {"name": name, "image": image, "command": list(command), "args": list(map(str, args)), "stdin": True}


def as_root_with(capability: str) -> KubeObject:
    """Return the security context of a helper with one capability, which only root can use."""
    return {"runAsUser": 0, "runAsNonRoot": False, "capabilities": {"drop": ["ALL"], "add": [capability]}}


def as_member(pod: MemberPod, user: tuple[int, int] | None = None) -> KubeObject:
    """Return a member's own security context, which its namespace admits and which may trace its processes.

    ``user`` is the member's user and group, if they are known. Otherwise they may come from its image, and are guessed.
    """
    context = {
        key: value for key, value in pod.spec.get("securityContext", {}).items() if key not in {"privileged", "procMount"}
    }
    inherited = dig(pod.raw, "spec.securityContext", {}) | context
    if reported := dig(pod.status, "user.linux"):
        user = user or (reported["uid"], reported["gid"])
    if user is not None:
        return context | {"runAsUser": user[0], "runAsGroup": user[1]}
    return context | {"runAsUser": inherited.get("runAsUser", NOBODY_UID if inherited.get("runAsNonRoot") else 0)}


def _confined(context: KubeObject) -> KubeObject:
    return {"securityContext": context | {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True}}


def build_network_helper(image: str) -> KubeObject:
    """Return the ephemeral container that installs network rules. It outlives restarts of the pod's containers."""
    return _build_container(NETWORK_HELPER, image, NETWORK_COMMAND, IDLE_S) | _confined(as_root_with("NET_ADMIN"))


def build_process_helper(image: str, pod: MemberPod, context: KubeObject) -> KubeObject:
    """Return the ephemeral container that freezes or kills a member from inside its process namespace."""
    container = _build_container(f"{HELPER_PREFIX}process", image, PROCESS_COMMAND, pod.container_id, IDLE_S)
    return container | _confined(context) | {"targetContainerName": pod.container}


def _inherited_from(pod: MemberPod) -> KubeObject:
    """Return the spec fields with which a helper pod pulls its image as a member's pod does, and ends promptly."""
    return {"imagePullSecrets": dig(pod.raw, "spec.imagePullSecrets", []), "terminationGracePeriodSeconds": 0}


def build_node_helper(metadata: KubeObject, image: str, pod: MemberPod) -> KubeObject:
    """Return the pod that freezes or kills a member from its node. It needs a grace period to resume the member."""
    container = _build_container(NODE_HELPER, image, NODE_COMMAND, pod.container_id, IDLE_S)
    spec = _inherited_from(pod) | {"hostPID": True, "terminationGracePeriodSeconds": 30}
    return build_node_pod(metadata, container, node=pod.node, user=0, capability="KILL", **spec)


def build_image_check(metadata: KubeObject, image: str, pod: MemberPod, *, queues: bool) -> KubeObject:
    """Return the pod that reports which programs the image lacks and, with ``queues``, which queues the node's kernel lacks."""
    container = _build_container(f"{HELPER_PREFIX}check", image, IMAGE_CHECK_COMMAND)
    rights: KubeObject = (
        {"user": 0, "capability": "NET_ADMIN"} if queues else {"user": NOBODY_UID, "securityContext": _RESTRICTED}
    )
    return build_node_pod(metadata, container, node=pod.node, **_inherited_from(pod) | rights)


def build_service_client(metadata: KubeObject, image: str, pod: MemberPod, namespace: str) -> KubeObject:
    """Return the pod through which Services are reached."""
    container = _build_container(
        f"{HELPER_PREFIX}client", image, SERVICE_CLIENT_COMMAND, SERVICE_CLIENT_PORT, namespace, IDLE_S
    )
    return build_node_pod(
        metadata, container, node=pod.node, user=NOBODY_UID, securityContext=_RESTRICTED, **_inherited_from(pod)
    )
