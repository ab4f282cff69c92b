"""The keys of a mesh of threads, and the value that they make."""

from msgspec import structs

from meshkit_chaos.scenario.build_members import built_members, lint_members
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.grammar_environment import EnvironmentText, KindDocument
from meshkit_chaos.scenario.grammar_values import Line, key
from meshkit_chaos.slo.codec import builtins

from .kind import ThreadSettings


class ThreadsText(EnvironmentText):
    answer: Line | None = key("What each thread answers (only `kind: threads`).", ThreadSettings.answer)


def built(text, shared):
    return structs.replace(shared, members=built_members(text), settings=builtins(filled(ThreadSettings, text)))


DOCUMENT = KindDocument(summary="members are threads of the runner", grammar=ThreadsText, build=built, lint=lint_members)
