"""Names the images that a Compose project builds, so that a run neither replaces nor reuses the team's own builds."""

import contextlib
import copy
import hashlib
import json
import re
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.compose.engine.containers import to_member_name
from meshkit_chaos.environments.kinds.compose.project.model import ComposeModel

_DEFAULT_REGISTRY: Final = r"(?:(?:index\.)?docker\.io/)?(?:library/)?"


def with_named_images(model: ComposeModel, original_name: str) -> ComposeModel:
    """Return a copy of a Compose project in which every built image has a private name that is the same for all runs.

    Otherwise a build would leave an image behind for every run, or replace the image of the team's own stack. An image also
    keeps each name that another Dockerfile builds on.
    """
    model, renamed, bases = copy.deepcopy(model), dict[str, str](), base_images(model, original_name)
    for name, images in _built_names(model, original_name).items():
        service = model["services"][name]
        service["build"].pop("tags", None)
        recipe = hashlib.sha256(json.dumps(service["build"], sort_keys=True).encode()).hexdigest()[:12]
        service["image"], *tags = [one for one in images if one in bases] or [f"meshkit-chaos-{to_member_name(name)}:{recipe}"]
        if tags:
            service["build"]["tags"] = tags
        renamed |= dict.fromkeys(map(_short_name, images), service["image"])
    for service in model["services"].values():
        service.pop("profiles", None)  # only enabled services are left
        if (image := _short_name(service.get("image", ""))) in renamed:
            service["image"] = renamed[image]
    return model


def base_images(model: ComposeModel, original_name: str) -> set[str]:
    """Return the image names that the project builds, and that the build of another of its images mentions."""
    built = _built_names(model, original_name)
    inputs = {name: _build_inputs(model["services"][name]["build"]) for name in built}
    return {
        image
        for images in built.values()
        for image in images
        if any(_mentions(text, image) for other, text in inputs.items() if image not in built[other])
    }


def _built_names(model: ComposeModel, project: str) -> dict[str, list[str]]:
    """Return every name that ``compose build`` gives each service's image."""
    return {
        name: [service.get("image", f"{project}-{name}"), *(service["build"].get("tags") or ())]
        for name, service in model["services"].items()
        if "build" in service
    }


def _short_name(image: str) -> str:
    """Return an image's name without the parts that Docker adds by default."""
    return re.sub(f"^{_DEFAULT_REGISTRY}", "", image).removesuffix(":latest")


def _build_inputs(build: ComposeModel) -> str:
    """Return the parts of a build that can name another image."""
    dockerfile = build.get("dockerfile_inline", "")
    with contextlib.suppress(OSError):
        dockerfile = dockerfile or Path(build.get("context", ""), build.get("dockerfile", "Dockerfile")).read_text(
            "utf-8-sig", "replace"
        )
    lines = re.findall(r"(?im)^\s*(?:FROM|ARG)\s.*|\bfrom=\S+", dockerfile.replace("\\\n", ""))
    contexts = [one.partition("docker-image://")[2] for one in (build.get("additional_contexts") or {}).values()]
    return " ".join((*lines, *contexts, *map(str, (build.get("args") or {}).values())))


def _mentions(text: str, image: str) -> bool:
    """Return whether text may name an image. A missing tag counts, because a build argument may supply it."""
    repository, *tags = re.split(r":(?!.*/)", _short_name(image))
    pattern = rf"(?<![\w./])(?<!\w-){_DEFAULT_REGISTRY}{re.escape(repository)}(?![\w./-])(?::([\w.$-]+))?"
    return any(not tag or "$" in tag or tag in (tags or ["latest"]) for tag in re.findall(pattern, text))
