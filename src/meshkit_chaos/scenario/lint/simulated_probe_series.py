"""Lint of the probe series that a scenario test defines.

``probe_success{probe="…"}`` sets the number of members on which a probe succeeds, and ``probe_value{probe="…"}`` sets the
number that they return. Any other probe series would be ignored, so it is rejected.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from meshkit_chaos import promql
from meshkit_chaos.promql import label
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.scenario_test_model import World
from meshkit_chaos.scenario.yaml_schema.scenario_tests import FollowsText, LeadsText, RisesText, SeriesText, StepsText
from meshkit_chaos.scenario.yaml_to_model.scenario_tests import parse_series_labels
from meshkit_chaos.slo.probe import PROBE_SERIES, PROBE_VALUE
from meshkit_chaos.yaml_loading.problem_collector import Location


def lint_probe_series(series: Mapping[str, SeriesText], scenarios: Sequence[Scenario], *, at: Location) -> None:
    """Report probe metrics, such as ``probe_success``, that a scenario test defines in a way that cannot be simulated.

    ``at`` is the location of the test's ``series`` mapping.
    """
    indicators = [indicator for scenario in scenarios for indicator in scenario.indicators]
    scraped = {
        name for candidate in indicators if candidate.source == "scrape" for name in promql.parse(candidate.query).metric_names
    }  # the queries expect members to export these metrics
    probes = sorted({candidate.probe.name for candidate in indicators if candidate.probe is not None})
    for name, text in series.items():
        labels = dict(parse_series_labels(name) or ())
        if labels.get("__name__") in set(PROBE_SERIES) - scraped:
            _lint_one_probe_series(labels, text, probes, at=at.child(name))


def _lint_one_probe_series(labels: Mapping[str, str], text: SeriesText, probes: Sequence[str], *, at: Location) -> None:
    """Report a simulated probe series with an unsupported metric, wrong labels, an unknown probe or invalid counts."""
    example = f"""write 'probe_success{{probe="{probes[0] if probes else "NAME"}"}}'"""
    if labels["__name__"] not in {PROBE_SERIES[0], PROBE_VALUE}:
        message = "a test cannot set the duration of probes, only the number of members on which they succeed"
        at.report("MC205", message, hint=example, of_key=True)
    elif set(labels) != {"__name__", "probe"}:
        at.report(
            "MC205", "this series needs exactly one label, `probe`, with the name of the probe", hint=example, of_key=True
        )
    elif labels["probe"] not in probes:
        hint = at.suggest(labels["probe"], probes) or f"known: {', '.join(probes[:8]) or 'none'}"
        at.report("MC204", f"there is no probe {labels['probe']!r}", hint=hint, of_key=True)
    elif labels["__name__"] != PROBE_VALUE and not all(
        isinstance(value, float) and value >= 0 and value.is_integer() for value in _series_values(text)
    ):
        message = "expected whole numbers, because this series counts the members on which the probe succeeds"
        at.report("MC205", message, hint="write {good: 3, bad: 2}")


def _series_values(text: SeriesText) -> Sequence[object]:
    """Return all values that a simulated metric series takes, according to its YAML. A counter gives a single None."""
    match text:
        case FollowsText():
            return (text.good, text.bad)
        case LeadsText():
            return (text.leader, text.others)
        case StepsText():
            return (text.good, *text.steps.values())
        case RisesText():
            return (None,)


def lint_counted_probes(world: World, scenarios: Sequence[Scenario], *, members: int, at: Location) -> None:
    """Warn if an indicator requires a number of successful probes that a test's healthy simulated system never has.

    ``world`` is the test's simulated behaviour, and ``members`` is the number of members.
    """
    overridden = {series.probe for series in world.series if label(series.labels, "__name__") != PROBE_VALUE}
    for indicator in {candidate.name: candidate for scenario in scenarios for candidate in scenario.indicators}.values():
        name = indicator.name
        if indicator.probe is None or name in overridden or indicator.query != f'sum(probe_success{{probe="{name}"}})':
            continue
        count = 1 if world.probes.get(name) == "leader" else members
        if indicator.band.assess(float(count)) == "bad" and indicator.band.comparison == "==":
            wanted = f"{indicator.band.value:g}"
            message = f"the probe {name} succeeds on {count} of {members} members in this test, but its threshold is {wanted}"
            hint = f"""series: {{'probe_success{{probe="{name}"}}': {{good: {wanted}, bad: 0}}}}"""
            at.report("MC203", message, hint=hint, of_key=True, severity="warning")
