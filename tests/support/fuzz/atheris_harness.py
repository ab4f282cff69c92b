"""Optional coverage-guided fuzzing of every parser. It needs ``atheris``, which is not a dependency.

Run ``pip install atheris && python tests/support/fuzz/atheris_harness.py READER -max_total_time=600 CORPUS_FOLDER``, where
READER is one of documents, journal, block, page or query. It stops at the first input that breaks the parser.
"""

import contextlib
import sys
import zlib
from collections.abc import Callable

import atheris

with atheris.instrument_imports(include=["meshkit_chaos"]):
    from meshkit_chaos.base.errors import JournalDamaged
    from meshkit_chaos.environments.sampling.scrape.parser import MetricFilter, parse_page
    from meshkit_chaos.scenario.loading import load_environment, load_scenarios
    from meshkit_chaos.slo.promql import PromQLError
    from meshkit_chaos.slo.promql import parse as parse_query
    from meshkit_chaos.verdict.evaluation import judge
    from meshkit_chaos.verdict.journal.files import parse_lines
    from meshkit_chaos.verdict.journal.record import Record
    from meshkit_chaos.verdict.journal.sample_codec import decode_block


def fuzz_yaml_files(data: bytes) -> None:
    load_scenarios(data, path="d.yaml")
    load_environment(data, path="d.yaml")


def fuzz_journal(data: bytes) -> None:
    entries, _, damage = parse_lines(data)
    judge(Record(entries=tuple(entries), damage=damage))


def fuzz_sample_block(data: bytes) -> None:
    for packed in (data, zlib.compress(data)):
        with contextlib.suppress(JournalDamaged):
            decode_block(packed)


def fuzz_metrics_page(data: bytes) -> None:
    parse_page(data, MetricFilter(None))


def fuzz_query(data: bytes) -> None:
    with contextlib.suppress(PromQLError):
        parse_query(data.decode("utf-8", errors="replace"))


READERS: dict[str, Callable[[bytes], None]] = {
    "documents": fuzz_yaml_files,
    "journal": fuzz_journal,
    "block": fuzz_sample_block,
    "page": fuzz_metrics_page,
    "query": fuzz_query,
}

if __name__ == "__main__":
    reader = READERS[sys.argv.pop(1)]
    atheris.Setup(sys.argv, reader)
    atheris.Fuzz()
