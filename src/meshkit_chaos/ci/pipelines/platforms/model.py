"""A parsed pipeline file: its jobs and steps, with their positions in the file.

The file is a GitHub workflow, a composite action or an Azure pipeline. Only its outline is modelled, because other tools check
the full schema.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field

from meshkit_chaos.scenario.yaml.parser import YamlNode


@dataclass(frozen=True, slots=True, kw_only=True)
class PipelineStep:
    """One step of a pipeline job.

    ``scripts`` has the YAML node of its script, if it has one. On GitLab, it has each item of a list such as ``script``.
    """

    node: YamlNode
    scripts: tuple[YamlNode, ...] = ()

    def child(self, *parts: str) -> YamlNode | None:
        """Return the YAML node at this path of keys within the step, or None."""
        return node_at(self.node, *parts)

    def text(self, *parts: str) -> str:
        """Return the scalar at this path of keys within the step as text, or an empty string."""
        return scalar_text(self.child(*parts))


@dataclass(frozen=True, slots=True, kw_only=True)
class Job:
    """One job of a pipeline file.

    ``condition`` is the node of ``if`` or ``condition``. ``needs`` has the ids of the jobs that it depends on. ``calls_gate``
    is set if the job calls a file that contains a gate, whatever its name (see ``job_classification.link_definitions``).
    """

    id: str
    node: YamlNode
    position: tuple[int, int]
    steps: tuple[PipelineStep, ...]
    needs: tuple[str, ...] = ()
    condition: YamlNode | None = None
    continue_on_error: YamlNode | None = None
    calls_gate: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class PipelineDefinition:
    """A parsed pipeline file.

    ``lines`` is the file's text, for finding positions inside scripts. ``enterprise`` is set if one of the files checked with
    it targets a GitHub Enterprise Server. ``reusable`` is set if another pipeline can call or include the file.
    """

    path: str
    platform: str
    reusable: bool
    jobs: tuple[Job, ...]
    root: YamlNode = field(repr=False)
    lines: tuple[str, ...] = field(repr=False)
    enterprise: bool = False

    def steps(self) -> Iterator[PipelineStep]:
        """Yield the steps of all jobs."""
        return (step for job in self.jobs for step in job.steps)


def node_at(node: YamlNode | None, *keys: str) -> YamlNode | None:
    """Return the YAML node at a path of keys below ``node``, or None if there is none."""
    for key in keys:
        node = node.child(key) if node is not None else None
    return node


def scalar_text(node: YamlNode | None) -> str:
    """Return a scalar YAML node as text, or an empty string if the node is missing, null or a collection."""
    if node is None or node.data is None or isinstance(node.data, dict | list):
        return ""
    return {True: "true", False: "false"}.get(node.data, str(node.data)) if isinstance(node.data, bool) else str(node.data)


def list_items(node: YamlNode | None) -> tuple[YamlNode, ...]:
    """Return the items of a YAML list, or an empty tuple if the node is not a list."""
    return tuple(node.children) if node is not None and isinstance(node.children, list) else ()


def scalar_or_list(node: YamlNode | None) -> tuple[str, ...]:
    """Return the values of a YAML node that is either one scalar (``needs: a``) or a list (``needs: [a, b]``)."""
    return tuple(scalar_text(item) for item in list_items(node)) or ((scalar_text(node),) if scalar_text(node) else ())
