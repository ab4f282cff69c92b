"""The exception classes of the package, each with its exit code and the party that must fix the problem.

::

    ChaosError
    ├─ UsageError           operator: the command line is wrong                              exit 4
    ├─ DocumentError        author:   a file must be edited (all problems, file:line:column)  exit 4
    ├─ CannotRun            operator: the scenario is valid but cannot run here              exit 2
    │  ├─ EnvironmentBusy   operator: another run holds the environment                      exit 2
    │  └─ PluginError       operator: an installed plug-in cannot be loaded                  exit 2
    ├─ EnvironmentProblem   target:   a member or its driver misbehaved; the run rolls back  exit 2
    │  └─ FailedStart       target:   a member was started, but did not become ready         exit 2
    │     └─ ExitedAtStartUp  target: a member exited before it was ready                    exit 2
    ├─ EnvironmentDirty     operator: something is still broken; `recover` must run first    exit 3
    ├─ JournalDamaged       operator: a run's record is missing or unreadable                exit 2
    ├─ JournalUnwritable    operator: a record cannot be written (disk full, read-only)      exit 2
    └─ HistoryProblem       operator: the history cannot be read, written or trusted         exit 2

Any other exception is an internal error, and exits with code 5. Missing data is represented as a value, never as an exception.
"""

from dataclasses import dataclass
from typing import ClassVar, Literal

Severity = Literal["error", "warning"]


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    """One problem in a YAML file: its position, the violated rule, a message and a hint.

    ``line`` and ``column`` count from 1. Both are 0 if the problem concerns the whole file.
    """

    path: str
    line: int
    column: int
    rule: str
    message: str
    hint: str = ""
    severity: Severity = "error"

    @property
    def location(self) -> str:
        """The position as ``path:line:column``, or only the path if the problem concerns the whole file."""
        return f"{self.path}:{self.line}:{self.column}" if self.line else self.path

    def __str__(self) -> str:
        hint = f" (hint: {self.hint})" if self.hint else ""
        return f"{self.location}: {self.severity}: {self.message} [{self.rule}]{hint}"


BUILD_FAILED = "the native build failed"
"""The prefix of the reason why a scenario did not run. The gate matches it, also in results of older versions."""


class ChaosError(Exception):
    """The base class of all expected errors, with a ``hint`` on what to do next and the command's ``exit_code``."""

    exit_code: ClassVar[int] = 5
    who: ClassVar[str] = "us"

    def __init__(self, message: str, *, hint: str = "") -> None:
        super().__init__(message)
        self.message = message
        self.hint = hint

    def __str__(self) -> str:
        return self.message

    @property
    def with_hint(self) -> str:
        """The message and the hint in one line, for records that have no separate field for a hint."""
        return f"{self.message}; {self.hint}" if self.hint else self.message


class UsageError(ChaosError):
    """The command line is invalid."""

    exit_code = 4
    who = "operator"


class DocumentError(ChaosError):
    """A YAML file is invalid. The error carries all problems that were found, not only the first."""

    exit_code = 4
    who = "author"

    def __init__(self, problems: tuple[Problem, ...]) -> None:
        super().__init__("\n".join(str(problem) for problem in problems))
        self.problems = problems

    def __reduce__(self) -> tuple[object, ...]:
        return type(self), (self.problems,), self.__dict__


class CannotRun(ChaosError):
    """The error for a valid scenario that cannot run on this machine or in this environment."""

    exit_code = 2
    who = "operator"


class EnvironmentBusy(CannotRun):
    """The error for an environment that another run is currently using."""


class PluginError(CannotRun):
    """An installed plug-in cannot be loaded."""


class EnvironmentProblem(ChaosError):
    """The error for a member, or the driver that controls it, that misbehaved. The run is then rolled back."""

    exit_code = 2
    who = "target"


class BlockedStart(EnvironmentProblem):
    """The platform has not tried to start a member, so its version cannot be the cause."""


class FailedStart(EnvironmentProblem):
    """A member's program ran, but did not become ready. The hint quotes its output. After a fault, this fails the run."""

    def __init__(self, message: str, *, hint: str = "", member: str = "") -> None:
        super().__init__(message, hint=hint)
        self.member = member


class ExitedAtStartUp(FailedStart):
    """A member was started, but exited before it was ready."""


class EnvironmentDirty(ChaosError):
    """The environment was not restored after a run, so ``recover`` must run first."""

    exit_code = 3
    who = "operator"


class JournalDamaged(ChaosError):
    """The error for recorded data that is missing or unreadable: a run's journal or samples, or an invocation log."""

    exit_code = 2
    who = "operator"


class JournalUnwritable(ChaosError):
    """The error for a run's journal, samples or invocation log that cannot be written, such as on a full disk."""

    exit_code = 2
    who = "operator"


class HistoryProblem(ChaosError):
    """The error for a run history (the store of past results) that cannot be read, written or trusted."""

    exit_code = 2
    who = "operator"
