"""Derive the pipeline settings for ``pipelines init --matrix`` from the clusters file."""

from __future__ import annotations

from pathlib import Path

from msgspec import structs

from meshkit_chaos.errors import UsageError
from meshkit_chaos.input_files import build_document_error, read_document
from meshkit_chaos.pipelines.cluster_matrix_loader import load_matrix
from meshkit_chaos.pipelines.setup.required_secret_variables import load_environment_secrets


def load_matrix_settings(folder: Path, name: str, platform: str) -> dict[str, object]:
    """Load the clusters file ``name`` in ``folder``, and return the pipeline settings that follow from it.

    Each cluster also gets the secrets that its environment reads. Raises UsageError and DocumentError.
    """
    if not name.isprintable():  # it appears in a comment in each generated file
        raise UsageError(f"--matrix {name!r} contains a control character", hint="rename the file")
    path = folder / name
    data = read_document(path)
    loaded = load_matrix(data, path=str(path), platform=platform)
    if loaded.value is None:
        raise build_document_error(loaded.problems, {str(path): data})
    environments = tuple(dict.fromkeys(one.environment for one in loaded.value))
    files = {file for one in loaded.value for file in one.secret_files}
    env_secrets = {
        one: [name for name in load_environment_secrets((folder / one,), platform) if name not in files] for one in environments
    }
    clusters = tuple(
        structs.replace(one, secrets=tuple(dict.fromkeys((*env_secrets[one.environment], *one.secrets))))
        for one in loaded.value
    )
    secrets = tuple(dict.fromkeys(secret for one in clusters for secret in one.secrets))
    return {"clusters": clusters, "environments": environments, "run_secrets": secrets}
