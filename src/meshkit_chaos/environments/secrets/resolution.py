"""Read an environment's secrets where they are used, and save a run's credentials with its state.

``Secrets`` fills the values into a member's environment, a command line or a request. Values too short to distinguish from
ordinary text are rejected. No ``repr`` contains a value.
"""

import contextlib
import hmac
import os
import re
from collections.abc import Iterable, Mapping
from functools import cached_property
from pathlib import Path
from typing import Final

import msgspec

from meshkit_chaos.base.encodings import single_value
from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.base.files import make_folders, write_durably
from meshkit_chaos.base.redaction.encodings import MIN_SECRET_LENGTH
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.base.secret_variables import read_secret_variable
from meshkit_chaos.environments.secrets.env_files import learn_ignored_env_files
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, SecretSource
from meshkit_chaos.scenario.model import Scenario

# The credentials of a run, saved with the environment's private state for the watchdog and ``recover``.
#
# The record has only their masks, so a process that takes over could not otherwise redact them from the logs that it collects.

_FILE: Final = "credentials"


def save_credentials(folder: Path, redactor: Redactor) -> None:
    """Save a redactor's credentials, but no declared secret, in an environment's state directory. Raises CannotRun."""
    if not (credentials := redactor.credentials):
        return
    saved = ({value.encode(errors="surrogatepass"): name for value, name in credentials.items()}, sorted(redactor.public_names))
    try:
        make_folders(folder, mode=0o700)
        write_durably(folder / _FILE, msgspec.json.encode(saved))
    except OSError as error:
        hint = "free some disk space, or choose a directory that you can write to: MESHKIT_CHAOS_STATE=/path"
        raise CannotRun(f"cannot save the state of the environment in {folder}: {error.strerror}", hint=hint) from error


def load_credentials(folder: Path, redactor: Redactor) -> None:
    """Add the saved credentials to a redactor. A missing or damaged file must not prevent a rollback."""
    with contextlib.suppress(OSError, ValueError, msgspec.MsgspecError):
        credentials, names = msgspec.json.decode((folder / _FILE).read_bytes(), type=tuple[dict[bytes, str], list[str]])
        redactor.add({value.decode(errors="surrogatepass"): name for value, name in credentials.items()}, public_names=names)


def keyed_digest(folder: Path, text: str) -> str:
    """Return a digest that allows no guessing of the text, because its key stays in the environment's state directory.

    Raises EnvironmentProblem.
    """
    file = folder / "digest-key"
    try:
        if not file.exists():
            make_folders(folder, mode=0o700)
            write_durably(file, os.urandom(32))
        return hmac.new(file.read_bytes(), text.encode(errors="surrogatepass"), "sha256").hexdigest()[:12]
    except OSError as error:
        raise EnvironmentProblem(f"cannot use {file}: {error.strerror}") from error


_MAX_FILE_BYTES: Final = 64 * 1024
_METRIC_NAME: Final = re.compile(r"[A-Za-z_:][\w:]*(?![^{]*\})")
_REFERENCE: Final = re.compile(r"\$\{secret\.([A-Za-z_][A-Za-z0-9_]*)\}")


def secret_reference(name: str) -> str:
    """Return the ``${secret.NAME}`` placeholder that state files and records contain instead of the value."""
    return f"${{secret.{name}}}"


class Secrets:
    """The secrets of one environment, read once. An unreadable secret is not an error until it is needed."""

    def __init__(
        self, sources: Mapping[str, SecretSource], *, folder: Path, description: EnvironmentDescription | None = None
    ) -> None:
        self._description = description
        self._values: dict[str, str] = {}
        self._missing: dict[str, CannotRun] = {}
        for name, source in sources.items():
            try:
                self._values[name] = read_secret(name, source, folder=folder)
            except CannotRun as error:
                self._missing[name] = error

    @classmethod
    def from_description(cls, description: EnvironmentDescription) -> Secrets:
        """Read the secrets that an environment declares, including the credentials of its metric source."""
        sources = {**description.secrets, **_metric_source_secrets(description)}
        return cls(sources, folder=Path(description.path).parent, description=description)

    def __repr__(self) -> str:
        return f"Secrets({', '.join((*self._values, *self._missing))})"

    def require_all(self) -> None:
        """Raise CannotRun if any secret could not be read, listing all of them. A run needs every secret."""
        if self._missing:
            message = "; ".join(error.message for error in self._missing.values())
            raise CannotRun(message, hint=next(iter(self._missing.values())).hint)

    def reveal(self, text: str) -> str:
        """Replace the secret references in a text with their values. Raises EnvironmentProblem if one is unreadable."""

        def substitute(match: re.Match[str]) -> str:
            if (missing := self._missing.get(match[1])) is not None:
                raise EnvironmentProblem(missing.message, hint=missing.hint)
            return self._values.get(match[1], match[0])

        return _REFERENCE.sub(substitute, text)

    def include(self, name: str, value: str) -> None:
        """Add a value that was read elsewhere, so that it is redacted too. Call this before ``redactor`` is first used."""
        self._values[name] = value

    @cached_property
    def redactor(self) -> Redactor:
        if self._description is None:
            return Redactor(self._values)
        redactor = build_redactor(self._description, self._values)
        learn_ignored_env_files(redactor, Path(self._description.path).parent)
        return redactor


def build_redactor(description: EnvironmentDescription, declared: Mapping[str, str] | None = None) -> Redactor:
    """Return a redactor for the credentials in an environment, and for the values of its ``declared`` secrets."""
    redactor = Redactor(declared, names=description.redact or {})
    redactor.learn(description)
    for name in (name for binary in description.binaries.values() for name in binary.pass_on):
        redactor.learn_secret(name, os.environ.get(name, ""))
    programs = description.all_programs
    redactor.subjects.update(program.name for program in programs)
    redactor.add(
        {},
        public_names=(
            description.name,
            *(program.name for program in programs),
            *(Path(program.command[0]).name for program in programs if program.command),
            *(description.metrics.names if description.metrics else ()),
        ),
    )
    return redactor


def learn_scenarios(redactor: Redactor, description: EnvironmentDescription, scenarios: Iterable[Scenario]) -> None:
    """Add to a redactor the credentials in scenarios, including the variables that they use as credentials."""
    scenarios = tuple(scenarios)
    redactor.learn((scenarios, description))
    for scenario in scenarios:
        redactor.subjects.update((scenario.id, *(objective.id for objective in scenario.objectives)))
        redactor.subjects.update(indicator.name for indicator in scenario.indicators)
        redactor.subjects.update(workload.name for workload in scenario.workloads)
    queries = (indicator.query for scenario in scenarios for indicator in scenario.indicators)
    redactor.add({}, public_names=(name for query in queries for name in _METRIC_NAME.findall(query)))


def read_secret(name: str, source: SecretSource, *, folder: Path) -> str:
    """Read a secret's value from its environment variable or file.

    Raises CannotRun, whose message names the source but never contains the value.
    """
    value = (
        _read_from_variable(name, source.env) if source.env is not None else _read_from_file(name, folder / (source.file or ""))
    )
    if len(value) < MIN_SECRET_LENGTH:
        raise CannotRun(
            f"secret {name} has {len(value)} characters; expected at least {MIN_SECRET_LENGTH}",
            hint="a shorter value cannot be distinguished from ordinary text, so it could not be redacted from results",
        )
    if "\0" in value:
        raise CannotRun(f"secret {name} contains a NUL character, which is not allowed in environment variables or arguments")
    return value


def _read_from_variable(name: str, variable: str) -> str:
    value = read_secret_variable(variable)
    if value is None:
        raise CannotRun(
            f"secret {name}: the environment variable {variable} is not set", hint=f"export {variable}, then try again"
        )
    return value


def _read_from_file(name: str, path: Path) -> str:
    try:
        with path.open("rb") as file:
            data = file.read(_MAX_FILE_BYTES + 1)
        if len(data) > _MAX_FILE_BYTES:
            raise CannotRun(
                f"secret {name}: {path} has more than {_MAX_FILE_BYTES} bytes",
                hint="check the path; the file must contain only the secret's value",
            )
        return single_value(data)
    except OSError as error:
        message = f"secret {name}: {path} cannot be read: {error.strerror}"
        raise CannotRun(message, hint="check the path and its permissions") from None
    except UnicodeDecodeError:
        raise CannotRun(
            f"secret {name}: {path} is not text (UTF-8)", hint="check the path; the file must contain only the secret's value"
        ) from None


def _metric_source_secrets(description: EnvironmentDescription) -> dict[str, SecretSource]:
    """Return the credentials of the external metric source, which must be redacted like all other secrets."""
    external = description.metrics.external if description.metrics is not None else None
    if external is None:
        return {}
    return {
        name: SecretSource(env=source.env or None, file=source.file or None) for name, source in external.access.secrets.items()
    }


def with_absolute_paths(description: EnvironmentDescription) -> EnvironmentDescription:
    """Return the description with absolute paths, because state files are read from other working directories."""
    folder = Path(description.path).absolute().parent
    secrets = {
        name: source if source.file is None else SecretSource(file=str(folder / source.file))
        for name, source in description.secrets.items()
    }
    return msgspec.structs.replace(description, path=str(Path(description.path).absolute()), secrets=secrets)
