"""The base class of the pydantic models that validate YAML mappings."""

from pydantic import BaseModel, ConfigDict


class StrictModel(BaseModel):
    """The base class of immutable models of YAML mappings. It converts no types and rejects unknown keys."""

    # A command reads few of the models, so each validator is built on first use.
    model_config = ConfigDict(strict=True, extra="forbid", frozen=True, defer_build=True)
