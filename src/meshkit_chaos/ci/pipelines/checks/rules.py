"""The rules of `pipelines check`, which cover hidden failures, untrusted code, and lost results or releases.

Each rule has a name, a reason that is shown to users, and an id that is never reused. MP106, MP113 and MP114 are retired.
"""

from types import MappingProxyType
from typing import Final

from msgspec import Struct


class PipelineRule(Struct, frozen=True):
    """One rule of `pipelines check`. ``reason`` explains in one or two sentences what goes wrong."""

    id: str
    name: str
    reason: str


_TABLE: Final = (
    PipelineRule(
        "MP101",
        "failure-tolerated",
        "A step that runs scenarios or the gate can fail without failing its job, so the job is green although nothing passed.",
    ),
    PipelineRule(
        "MP102",
        "missing-results-tolerated",
        "Publishing succeeds without result files, so a run that never started looks like a run without failures.",
    ),
    PipelineRule(
        "MP103",
        "gate-skipped",
        "The gate is skipped when an earlier job fails, and a required check treats a skipped job as a success.",
    ),
    PipelineRule(
        "MP104",
        "gate-ignored",
        "A release job depends on the gate, but can run although the gate has failed.",
    ),
    PipelineRule(
        "MP105",
        "not-always",
        "The rollback or the upload of results is skipped after a failure or a cancellation, which is when it is needed.",
    ),
    PipelineRule(
        "MP107",
        "script-injection",
        "An expression in a script is interpolated before the shell parses it, so anyone who controls the value can run "
        "commands.",
    ),
    PipelineRule(
        "MP108",
        "not-told",
        "Notifications are skipped after a failure, so a failed nightly run is as silent as a successful one.",
    ),
    PipelineRule(
        "MP109",
        "not-shown",
        "The dashboard is not updated after a failure, so it still shows the last successful nightly run.",
    ),
    PipelineRule(
        "MP110",
        "release-skipped",
        "GitHub skips a job without its own condition when any earlier job was skipped, even inside a called workflow. The "
        "gate opens and the run is green, but nothing is released.",
    ),
    PipelineRule(
        "MP111",
        "name-used-twice",
        "An artifact name can be used only once per run, including reruns, so a rerun of failed jobs can never succeed.",
    ),
    PipelineRule(
        "MP112",
        "waiting-run-dropped",
        "Only one job can wait in a concurrency group. A third job cancels the waiting one, whose results are lost.",
    ),
    PipelineRule(
        "MP115",
        "not-plain-command",
        "Shell code around a call of meshkit-chaos can skip the call or hide its exit code.",
    ),
    PipelineRule(
        "MP120",
        "gate-missing",
        "The gate job can succeed, or report an open gate, without checking the gate.",
    ),
    PipelineRule(
        "MP121",
        "untrusted-policy",
        "The commit under test chooses the policy, so it can weaken its own requirements.",
    ),
    PipelineRule(
        "MP122",
        "release-ungated",
        "A release job does not wait for the gate, or checks out another commit than the gated one.",
    ),
    PipelineRule(
        "MP123",
        "privileged-run",
        "The code under test can change the history or read the secret of a notification channel.",
    ),
    PipelineRule("MP124", "unknown-release-job", "A declared release job does not exist, so the real one is not checked."),
    PipelineRule("MP125", "undeclared-release-jobs", "Only the release jobs that the project file lists can be checked."),
    PipelineRule(
        "MP130",
        "schedule-mismatch",
        "The policy expects the nightly run at another time, so it reports the run as missing.",
    ),
    PipelineRule(
        "MP131",
        "policy-mismatch",
        "The policy and the pipelines disagree about labels, clusters or digests.",
    ),
    PipelineRule(
        "MP132",
        "outdated-pipeline",
        "The project's settings changed after the pipelines were generated.",
    ),
    PipelineRule(
        "MP133",
        "scenario-not-run",
        "The gate requires a scenario that no nightly job runs.",
    ),
    PipelineRule("MP134", "unknown-scenario", "The policy requires scenarios that no scenario file defines."),
    PipelineRule(
        "MP135", "edited-pipeline", "An edit of a generated file can expose secrets, lose results or weaken the gate."
    ),
)
RULES: Final = MappingProxyType({rule.name: rule for rule in _TABLE})
"""The rules by name."""
