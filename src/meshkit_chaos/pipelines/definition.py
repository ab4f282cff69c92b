"""A user's pipeline file as jobs and steps that know where they stand.

Takes bytes of a GitHub workflow, a composite action or an Azure pipeline; gives a Definition. Refuses (with line and column)
what is not readable YAML or is none of the three. It reads shapes, not the whole schema: other tools check that. Pure.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from meshkit_chaos.scenario.yaml_positions import Node


@dataclass(frozen=True, slots=True, kw_only=True)
class PipelineStep:
    """``script``: the node of its script, where it has one. ``shell``: as said at the step or by a default; empty where not."""

    node: Node
    script: Node | None = None
    shell: str = ""

    def child(self, *parts: str) -> Node | None:
        return below(self.node, *parts)

    def text(self, *parts: str) -> str:
        return text_of(self.child(*parts))


@dataclass(frozen=True, slots=True, kw_only=True)
class Job:
    """``condition``: the node of ``if`` or ``condition``. ``needs``: ids of jobs that come before.

    ``calls_gate``: the file that it calls is a gate, whatever its name (see ``job_roles.linked``).
    """

    id: str
    node: Node
    place: tuple[int, int]
    steps: tuple[PipelineStep, ...]
    needs: tuple[str, ...] = ()
    condition: Node | None = None
    tolerant: Node | None = None
    calls_gate: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Definition:
    """``lines`` are the text's own, for places inside scripts. ``enterprise``: a file beside it is for an Enterprise Server.

    ``reusable``: another pipeline can call or include the file.
    """

    path: str
    platform: str
    reusable: bool
    jobs: tuple[Job, ...]
    root: Node = field(repr=False)
    lines: tuple[str, ...] = field(repr=False)
    enterprise: bool = False

    def steps(self) -> Iterator[PipelineStep]:
        return (step for job in self.jobs for step in job.steps)


def below(node: Node | None, *parts: str) -> Node | None:
    """The node below a path of keys."""
    for part in parts:
        node = node.child(part) if node is not None else None
    return node


def text_of(node: Node | None) -> str:
    """A scalar as the text it was meant as; empty where there is none."""
    if node is None or node.data is None or isinstance(node.data, dict | list):
        return ""
    return {True: "true", False: "false"}.get(node.data, str(node.data)) if isinstance(node.data, bool) else str(node.data)


def items_of(node: Node | None) -> tuple[Node, ...]:
    return tuple(node.children) if node is not None and isinstance(node.children, list) else ()


def names_in(node: Node | None) -> tuple[str, ...]:
    """``needs: a`` and ``needs: [a, b]`` alike."""
    return tuple(text_of(item) for item in items_of(node)) or ((text_of(node),) if text_of(node) else ())
