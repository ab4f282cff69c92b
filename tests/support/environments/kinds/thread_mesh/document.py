"""The YAML keys of a thread environment, and the description that is built from them."""

from msgspec import structs

from meshkit_chaos.scenario.builders.members import build_members, lint_members
from meshkit_chaos.scenario.schema.environment import EnvironmentText, KindFileFormat
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.field_types import Line, optional_key
from meshkit_chaos.slo.json_codec import to_plain_data

from .kind import ThreadSettings


class ThreadsText(EnvironmentText):
    answer: Line | None = optional_key("What each thread answers (only `kind: threads`).", ThreadSettings.answer)


def built(text, shared):
    return structs.replace(shared, members=build_members(text), settings=to_plain_data(build_value(ThreadSettings, text)))


DOCUMENT = KindFileFormat(summary="members are threads of the runner", grammar=ThreadsText, build=built, lint=lint_members)
