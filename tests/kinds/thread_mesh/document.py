"""The YAML keys of a thread environment, and the description that is built from them."""

from msgspec import structs

from meshkit_chaos.json_codec import to_plain_data
from meshkit_chaos.scenario.yaml_schema.shared_environment_keys import EnvironmentText, KindFileFormat
from meshkit_chaos.scenario.yaml_to_model.environment_members import build_members, lint_members
from meshkit_chaos.yaml_loading.field_types import Line, optional_key
from meshkit_chaos.yaml_loading.key_to_field_bindings import build_value

from .kind import ThreadSettings


class ThreadsText(EnvironmentText):
    answer: Line | None = optional_key("What each thread answers (only `kind: threads`).", ThreadSettings.answer)


def built(text, shared):
    return structs.replace(shared, members=build_members(text), settings=to_plain_data(build_value(ThreadSettings, text)))


DOCUMENT = KindFileFormat(summary="members are threads of the runner", grammar=ThreadsText, build=built, lint=lint_members)
