"""Applies the settings of one version of an upgrade to an environment's variables, binaries and images."""

import re
from collections.abc import Mapping

from msgspec import structs

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.templates import environment_values, render
from meshkit_chaos.faults.actions import Version
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment.settings import UNCHANGED, VersionSettings


def settings_of(description: EnvironmentDescription, version: Version) -> VersionSettings:
    """Return how a version differs from the rest of the environment file."""
    return description.upgrade.of(version) if description.upgrade else UNCHANGED


def at_version(description: EnvironmentDescription, version: Version) -> EnvironmentDescription:
    """Return the environment with the variables and binaries of a version."""
    settings, values = settings_of(description, version), environment_values(description, {})
    variables = {name: render(text, values) for name, text in settings.vars.items()}
    own_values = environment_values(description, variables)
    binaries = dict(description.binaries)
    for name, binary in description.binaries.items():
        if (path := render(settings.binaries.get(name, binary.path), own_values)) != render(binary.path, values):
            binaries[name] = structs.replace(binary, path=path, digest="", sbom="")
    return structs.replace(description, vars=description.vars | variables, binaries=binaries)


def images_at_version(description: EnvironmentDescription, version: Version, images: Mapping[str, str]) -> dict[str, str]:
    """Return the members' ``images`` in a version. Raises EnvironmentProblem if it is unclear which ones to replace."""
    settings = settings_of(description, version)
    if not settings.image:
        return dict(images)
    release = {"release.tag": settings.release, "release.version": re.sub(r"^.*?(?=\d+(\.|$))", "", settings.release, count=1)}
    image, distinct = render(settings.image, environment_values(description, {}) | release), set(images.values())
    replaced = distinct if len(distinct) == 1 else {one for one in distinct if _repository(one) == _repository(image)}
    if not replaced or not image:
        raise EnvironmentProblem(
            f"the {version} version's image {image!r} replaces none of the members' images ({', '.join(sorted(distinct))})",
            hint="under `upgrade`, name another tag of one of these images",
        )
    return {name: image if one in replaced else one for name, one in images.items()}


def _repository(image: str) -> str:
    """Return an image's name without its registry, path, tag and digest."""
    return re.split("[:@]", image.rpartition("/")[2])[0]
