"""Which slow tests CI runs, and which tests it may retry. ``make nightly`` runs everything."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

TESTS = Path(__file__).parent

SAMPLES: dict[str, int | tuple[str, ...]] = {
    "campaign/test_several_leaders.py::test_each_shard_has_a_leader_of_its_own": 3,
    "cli/test_cli_new.py::test_metrics_that_no_world_exports_are_told": 1,
    "conformance/test_conformance_network.py::test_every_fault_of_links_keeps_the_rules_on_real_ones": 17,
    "containers/test_compose_crashes.py::test_a_deployed_project_is_removed_after_any_blow": 2,
    "bisect/test_culprit_real_meshes.py::test_a_search_that_is_killed_again_and_again_comes_to_its_end": 0,
    "bisect/test_culprit_search.py::test_answers_given_with_95_percent_are_right_that_often": 1,
    "dashboard/test_dashboard_browser.py::test_every_page_is_whole_in_a_browser": 11,
    "notify/test_deliver_storm.py::test_a_storm_in_postgresql": 0,
    "notify/test_ticket_storms.py::test_a_broken_network_neither_loses_nor_doubles_at_many_seeds": 1,
    "gate/test_gate_lucky_nights.py::test_the_page_is_what_was_generated": 0,
    "kubernetes/test_whole_runs.py::test_the_etcd_pack_runs_with_the_printed_roles": 1,
    "lab/test_lab_crashes.py::test_nothing_is_left_of_a_run_whose_runner_was_killed": 5,
    "lab/test_lab_demo.py::test_the_demo_twice_in_a_row": 0,
    "lab/test_lab_demo.py::test_two_demos_at_once_on_one_machine": 0,
    "lab/test_lab_dependencies.py::test_a_store_is_brought_back_when_its_runner_is_killed": 2,
    "lab/test_lab_examples.py::test_a_scenario_comes_to_what_its_readme_says": 6,
    "lab/test_lab_faults.py::test_what_links_suffer_is_counted_on_real_etcd": 1,
    "lab/test_lab_meshkit.py::test_a_fault_that_is_switched_on_is_found": (
        "leader-stopped-drain-ignored",
        "node-joins-slow-join",
    ),
    "lab/test_lab_meshkit.py::test_a_mesh_that_keeps_its_promises_passes": (
        "leader-frozen",
        "upgrade",
        "clock-ahead",
        "mesh-split",
    ),
    "lab/test_lab_meshkit_night.py::test_a_broken_promise_keeps_releases_back_until_it_is_kept_again": 0,
    "lab/test_lab_network.py::test_nothing_is_left_of_a_network_whose_runner_was_killed": 2,
    "lab/test_lab_nights.py::test_in_the_morning_the_mesh_is_whole": 2,
    "lab/test_lab_packs.py::test_a_pack_runs_as_it_is_laid_down": ("etcd", "meshkit", "nats", "redis-sentinel"),
    "lab/test_lab_shrink.py::test_the_kill_of_the_leader_is_what_is_left": 0,
    "lab/test_lab_standing.py::test_a_fault_whose_runner_was_killed_is_undone_at_once": 1,
    "lab/test_lab_standing.py::test_with_both_dead_the_environment_is_refused_until_recovered": ("leader-killed-long",),
    "lab/test_lab_storm.py::test_nothing_is_left_and_nothing_passes_wherever_a_run_is_struck": 10,
    "lab/test_lab_storm_faults.py::test_nothing_of_any_fault_is_left_wherever_its_run_is_struck": 4,
    "measure/test_prometheus_convergence.py::test_three_witnesses_agree_and_the_faster_one_is_narrower": 0,
    "measure/test_prometheus_truth.py::test_the_truth_lies_in_every_interval_that_is_stated": 2,
    "native/test_native_corpus.py::test_a_program_with_its_interpreter_inside_is_a_class_of_its_own": 1,
    "packs/test_packs.py::test_its_tests_come_out_as_they_say": 4,
    "pipelines/test_azure_pipelines.py::test_an_override_opens_the_gate_where_another_person_approved_it": 0,
    "pipelines/test_azure_pipelines.py::test_failed_jobs_that_are_run_again_publish_again_and_a_failure_stays_one": 0,
    "pipelines/test_github_workflows.py::test_a_nightly_builds_its_native_binaries_and_runs_exactly_those": 0,
    "pipelines/test_told_nights.py::"
    "test_a_night_that_did_not_come_is_told_once_and_a_delivery_that_fails_is_red_and_made_good": 0,
    "simulation/test_ground_truth.py::test_the_interval_holds_the_truth_in_many_draws": 3,
    "simulation/test_simulated_runs.py::test_every_law_holds_in_many_worlds": 3,
}
"""For each test, the number of evenly spaced cases that CI runs, or their ids."""

TIMED = (
    "calibration/test_calibrate_attached.py",
    "cli/test_cli_lint_exported.py",
    "cli/test_recover.py",
    "cli/test_watchdog_goes_on.py",
    "conformance/test_conformance.py",
    "conformance/test_conformance_network.py",
    "containers/",
    "bisect/test_culprit_pipelines.py",
    "dashboard/cache/test_dashboard_another_database.py",
    "dashboard/server/",
    "dashboard/test_dashboard_browser",
    "notify/test_alertmanager_real.py",
    "notify/test_deliver_crowd.py",
    "notify/test_deliver_killed.py",
    "notify/test_mail.py",
    "notify/test_notify_listen.py",
    "environments/",
    "history/test_history_leases.py",
    "history/test_history_run_lease.py",
    "kubernetes/",
    "measure/test_grafana_annotations.py",
    "measure/test_grafana_source.py",
    "measure/test_member_clients.py",
    "measure/test_pages_beside_prometheus.py",
    "measure/test_prometheus_",
    "measure/test_sampler.py",
    "measure/test_scrape.py",
    "native/test_native_deploy.py",
    "native/test_native_pipeline.py",
    "packs/test_meshkit_stand_in.py",
    "pipelines/test_azure_pipelines.py",
    "pipelines/test_told_nights.py",
    "traps/test_trap_19_secrets.py",
)
"""Path prefixes of tests that wait in real time for processes or servers, in addition to tests marked ``lab``."""


def mark(items: Sequence[pytest.Item]) -> None:
    """Add the markers ``nightly`` and ``timed``."""
    cases: dict[str, list[pytest.Item]] = defaultdict(list)
    for item in items:
        if not item.path.is_relative_to(TESTS):
            continue
        path = item.path.relative_to(TESTS).as_posix()
        cases[f"{path}::{getattr(item, 'originalname', item.name)}"].append(item)
        if path.startswith((*TIMED, "lab/")) or item.get_closest_marker("lab"):
            item.add_marker(pytest.mark.timed)
    for name in SAMPLES.keys() & cases.keys():
        for item in _left_out(cases[name], SAMPLES[name]):
            item.add_marker(pytest.mark.nightly)
    for item in items:
        if item.get_closest_marker("nightly"):
            item.add_marker(pytest.mark.slow)


def _left_out(cases: Sequence[pytest.Item], sample: int | tuple[str, ...]) -> Iterator[pytest.Item]:
    """Return the cases of a test that CI does not run."""
    if isinstance(sample, tuple):
        return (case for case in cases if case.callspec.id not in sample)
    kept = {number * len(cases) // sample for number in range(sample)}
    return (case for place, case in enumerate(cases) if place not in kept)
