"""Read secrets where they are used, and redact their values wherever they would be written.

``Secrets`` fills the values into a member's environment, a command line or a request. ``Redactor`` replaces them with ``[secret
NAME]`` everywhere else. Values too short to distinguish from ordinary text are rejected. No ``repr`` contains a value.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import cached_property
from pathlib import Path
from typing import Final

import msgspec

from meshkit_chaos.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription, SecretSource
from meshkit_chaos.secret_encodings import MIN_SECRET_LENGTH, secret_forms
from meshkit_chaos.secret_variables import read_secret_variable
from meshkit_chaos.text_files import single_value

_MAX_FILE_BYTES: Final = 64 * 1024
_NUMBER_START: Final = re.compile(rb'(?:":|[\[,])\s*[-0-9.]{0,40}\Z')
_NUMBER_END: Final = re.compile(rb"[-+0-9.e]{1,40}(?=\s*[,}\]])")
_LOOK_BACK_BYTES: Final = 100
_REFERENCE: Final = re.compile(r"\$\{secret\.([A-Za-z_][A-Za-z0-9_]*)\}")


def secret_reference(name: str) -> str:
    """Return the ``${secret.NAME}`` placeholder that state files and records contain instead of the value."""
    return f"${{secret.{name}}}"


class Secrets:
    """The secrets of one environment, read once. An unreadable secret is not an error until it is needed."""

    def __init__(self, sources: Mapping[str, SecretSource], *, folder: Path) -> None:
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
        return cls({**description.secrets, **_metric_source_secrets(description)}, folder=Path(description.path).parent)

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
        return Redactor(self._values)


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


class Redactor:
    """A filter that replaces secret values, in all their usual encodings, with ``[secret NAME]``."""

    def __init__(self, values: Mapping[str, str]) -> None:
        names: dict[bytes, str] = {}
        for name, value in values.items():
            for form in secret_forms(value):
                names.setdefault(form.encode(errors="surrogatepass"), name)
        self._names = names
        longest_first = sorted(names, key=lambda form: (-len(form), form))
        self._pattern = re.compile(b"|".join(map(re.escape, longest_first))) if names else None
        self.longest = max(map(len, names), default=0)

    def __repr__(self) -> str:
        return f"Redactor({', '.join(dict.fromkeys(self._names.values()))})"

    def __bool__(self) -> bool:
        return self._pattern is not None

    def data(self, data: bytes, *, keep_numbers: bool = False) -> bytes:
        """Replace every secret value in ``data`` with ``[secret NAME]``.

        Set ``keep_numbers`` for JSON that meshkit-chaos wrote. Its timestamps contain a secret made of digits only by chance.
        """
        if self._pattern is None or not self.find_secrets(data):  # substring searches are much faster than the regex
            return data

        def replace(found: re.Match[bytes]) -> bytes:
            return found[0] if keep_numbers and _is_in_json_number(found) else f"[secret {self._names[found[0]]}]".encode()

        return self._pattern.sub(replace, data)

    def text(self, text: str) -> str:
        """Replace every secret value in ``text`` with ``[secret NAME]``."""
        if self._pattern is None:
            return text
        return self.data(text.encode(errors="surrogatepass")).decode(errors="surrogatepass")

    def find_secrets(self, data: bytes, *, skip_numbers: bool = False) -> tuple[str, ...]:
        """Return the sorted names of the secrets whose values occur in ``data``, optionally except in JSON numbers."""
        forms = [form for form in self._names if form in data]
        if skip_numbers:
            forms = [form for form in forms if not all(map(_is_in_json_number, re.finditer(re.escape(form), data)))]
        return tuple(sorted({self._names[form] for form in forms}))


def _is_in_json_number(found: re.Match[bytes]) -> bool:
    """Return whether a match lies inside a number that is an item of a JSON array or object."""
    data, start = found.string, found.start()
    rest = _NUMBER_END.match(data, start)
    return bool(rest and rest.end() >= found.end() and _NUMBER_START.search(data, max(0, start - _LOOK_BACK_BYTES), start))


NULL_REDACTOR: Final = Redactor({})
