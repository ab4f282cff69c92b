"""Which cases ``make test`` and CI run, and which tests CI may retry. ``make nightly`` runs everything."""

import zlib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

import pytest

TESTS = Path(__file__).parent

SAMPLES: dict[str, int | tuple[str, ...]] = {
    "bisect/test_bisect_pipelines.py::test_failed_night_gets_one_bisect_comment_on_its_ticket": 0,
    "bisect/test_bisect_pipelines.py::test_regressing_pull_request_fails_and_gets_a_comment": 0,
    "bisect/test_bisect_real_systems.py::test_repeatedly_killed_search_still_finishes": 0,
    "bisect/test_bisect_search.py::test_answers_given_with_95_percent_are_right_that_often": 1,
    "ci/pipelines/test_azure_pipelines.py::test_environment_parameter_replaces_that_of_the_cluster": 0,
    "ci/pipelines/test_azure_pipelines.py::test_nightly_run_opens_gate_only_for_its_commit": 0,
    "ci/pipelines/test_azure_pipelines.py::test_override_opens_gate_only_if_another_person_approved": 0,
    "ci/pipelines/test_azure_pipelines.py::test_rerun_publishes_again_but_failure_still_blocks": 0,
    "ci/pipelines/test_azure_pipelines.py::test_the_night_after_a_fix_runs_the_series_unless_its_first_job_fails": 0,
    "ci/pipelines/test_gated_release.py::test_green_night_red_night_blocked_release_override_and_release": ("git",),
    "ci/pipelines/test_gated_release.py::test_the_build_input_alone_opens_the_gate": 0,
    "ci/pipelines/test_github_workflows.py::test_a_nightly_builds_its_native_binaries_and_runs_exactly_those": 0,
    "ci/pipelines/test_github_workflows.py::test_composite_action_runs_in_user_workflow": ("3/3-failure",),
    "ci/pipelines/test_gitlab_pipelines.py::test_each_job_recovers_with_its_own_installation_and_removes_it": 1,
    "ci/pipelines/test_gitlab_pipelines.py::test_each_shard_is_stored_by_its_own_job": 0,
    "ci/pipelines/test_gitlab_pipelines.py::test_from_an_empty_repository_to_an_overridden_release": 0,
    "ci/pipelines/test_jenkins_example.py::test_the_install_script_installs_the_pinned_versions": 0,
    "ci/pipelines/test_nightly_notifications.py::test_missing_night_is_notified_once_after_failed_delivery": 0,
    "ci/pipelines/test_nightly_notifications.py::test_ticket_is_opened_updated_and_closed_across_nights": 0,
    "ci/pipelines/test_pipeline_check_repository.py::test_caller_must_grant_the_permissions_of_the_workflow": 1,
    "ci/pipelines/test_pipeline_check_repository.py::test_following_a_hint_gives_a_clean_check": 10,
    "ci/pipelines/test_pipeline_check_repository.py::test_requirement_must_select_enough_scenarios": 4,
    "ci/pipelines/test_pipeline_check_repository.py::test_unsupported_edit_is_named": 4,
    "ci/pipelines/test_pipelines_cluster_matrix.py::test_nightly_run_of_two_clusters_on_azure": 0,
    "ci/pipelines/test_pipelines_cluster_matrix.py::test_nightly_run_of_two_clusters_on_github": 0,
    "ci/test_ci_announcements.py::test_a_history_on_a_server_stores_announcements": 1,
    "ci/test_ci_announcements.py::test_only_the_announced_run_may_have_a_slower_clock": 1,
    "ci/test_ci_run_job.py::test_the_printed_command_repeats_the_run": 1,
    "ci/test_ci_trusted_jobs.py::test_attempts_of_one_pipeline_run_are_no_renewals": 0,
    "ci/test_ci_trusted_jobs.py::test_head_in_the_workflow_input_is_the_pipelines_commit": 1,
    "ci/test_ci_trusted_jobs.py::test_the_results_for_bisect_include_the_last_pass": 1,
    "ci/test_gate_baselines.py::test_later_releases_are_no_baseline": 1,
    "ci/test_gate_override_advice.py::test_an_override_does_not_cover_an_unmeasured_result_elsewhere": 2,
    "ci/test_gate_override_advice.py::test_an_override_releases_a_build_whose_repeats_were_cut_short": 1,
    "ci/test_history_damage.py::test_failure_that_arrives_damaged_still_blocks": 4,
    "ci/test_project_summary.py::test_a_lost_job_is_no_previous_pass": 1,
    "ci/test_project_summary.py::test_no_recovery_is_reported_while_the_failing_environment_is_missing": 0,
    "cli/test_cli_new.py::test_generated_tests_define_custom_metrics": 1,
    "cli/test_cli_new.py::test_tests_are_generated_for_every_kind_of_scenario": 2,
    "conformance/test_conformance_network.py::test_network_faults_pass_conformance_checks_on_real_links": 9,
    "conformance/test_fault_matrix.py::test_fault_combinations_on_the_simulated_mesh": 8,
    "dashboard/server/test_dashboard_concurrency.py::test_no_reader_meets_an_error_while_others_write": 1,
    "dashboard/server/test_dashboard_schemathesis.py::test_generated_requests_do_not_break_the_api": 0,
    "dashboard/test_dashboard_browser.py::test_every_page_renders_cleanly_in_a_browser": 6,
    "dashboard/test_dashboard_browser_interaction.py::test_everything_is_reached_by_tab": 1,
    "dashboard/test_dashboard_browser_interaction.py::test_forced_colours_and_reduced_motion_are_supported": 2,
    "dashboard/test_dashboard_browser_interaction.py::test_print_layout_shows_only_content": 1,
    "docs/test_docs_run.py::test_documented_lab_commands_print_documented_output": ("README.md",),
    "environments/binaries/test_native_corpus.py::test_embedded_interpreter_is_its_own_class": 0,
    "environments/binaries/test_native_corpus.py::test_macos_program_is_recognised_and_rejected_on_linux": 0,
    "environments/cluster/test_cluster_crashes.py::test_faults_expire_or_are_recovered": 1,
    "environments/compose/test_compose_conformance.py::test_faults_pass_conformance_checks_on_containers": 1,
    "environments/compose/test_compose_crashes.py::test_deployed_project_is_removed_after_any_kill": 1,
    "environments/compose/test_compose_crashes.py::test_running_project_is_restored_after_any_kill": 0,
    "environments/compose/test_compose_crashing_clients.py::test_a_client_at_the_servers_address_is_left_alone": 0,
    "environments/compose/test_compose_etcd.py::test_member_leaves_and_rejoins_with_a_new_container": 0,
    "environments/compose/test_compose_etcd.py::test_metrics_come_from_the_projects_own_prometheus": 0,
    "environments/compose/test_compose_files.py::test_engine_behind_ssh_works": 0,
    "environments/compose/test_compose_files.py::test_engine_behind_tls_works_via_a_docker_context": 0,
    "environments/compose/test_compose_ground_truth.py::test_examples_get_the_right_verdict": 1,
    "environments/compose/test_compose_isolation.py::test_every_fault_leaves_the_teams_stack_untouched": 0,
    "environments/compose/test_compose_outages.py::test_engine_outage_until_the_run_ends_is_cleaned_up": 0,
    "environments/compose/test_compose_partitions.py::test_a_proxy_is_cut_off_or_named": 2,
    "environments/compose/test_compose_rollback.py::test_a_cpu_limit_is_lifted_although_it_starves_the_health_check": 0,
    "environments/compose/test_compose_rollback.py::test_any_change_in_the_engine_is_dirty": (
        "kill staging-worker-1-the service worker is no longer running",
    ),
    "environments/compose/test_compose_rollback.py::test_the_run_waits_for_a_rare_health_check": 0,
    "environments/compose/test_compose_upgrades.py::test_containers_are_replaced_with_their_volumes_and_roll_back": 1,
    "environments/compose/test_compose_workloads.py::test_both_kinds_of_client_find_lost_writes": 0,
    "environments/compose/test_init_from_stacks.py::test_a_starter_scenario_measures_the_health_check": 0,
    "environments/compose/test_init_from_stacks.py::test_etcd_elects_another_leader": 0,
    "environments/sampling/test_prometheus_convergence.py::test_three_sources_agree_and_the_faster_one_is_narrower": 0,
    "environments/sampling/test_prometheus_ground_truth.py::test_every_reported_interval_contains_the_true_value": 2,
    "environments/sampling/test_prometheus_shared.py::test_measured_interval_contains_the_true_outage": 1,
    "gate/test_gate_error_rates.py::test_documented_tables_match_the_simulation": 0,
    "gate/test_gate_intermittent_failures.py::test_documented_tables_match_the_simulation": 0,
    "gate/test_injection_window_rates.py::test_documented_tables_match_the_simulation": 0,
    "ground_truth/test_truth_examples.py::test_an_outage_after_the_last_undo_is_watched_to_its_end": 5,
    "ground_truth/test_truth_examples.py::test_each_time_belongs_to_one_injection": 23,
    "ground_truth/test_truth_real.py::test_a_real_run_has_no_wrong_verdict": ("0", "1"),
    "history/test_history_partial_pull.py::test_old_results_that_close_the_gate_are_pulled": 1,
    "history/test_history_postgres.py::test_concurrent_writers_store_each_invocation_once": 0,
    "history/test_history_projects.py::test_a_fork_that_joined_a_project_can_leave_it": 5,
    "history/trends/test_change_points.py::test_false_alarm_rate_per_page_is_at_most_one_percent": 1,
    "lab/test_lab_crashes.py::test_killed_runner_leaves_nothing_behind": 2,
    "lab/test_lab_demo.py::test_demo_runs_twice_in_a_row": 0,
    "lab/test_lab_demo.py::test_two_demos_run_concurrently": 0,
    "lab/test_lab_examples.py::test_without_pre_vote_healing_changes_the_leader": 0,
    "lab/test_lab_http3.py::test_http3_falls_back_while_udp_is_blocked": 0,
    "lab/test_lab_lease.py::test_spread_injections_find_what_a_fixed_offset_misses": 0,
    "lab/test_lab_meshkit.py::test_bug_fails_a_blocking_objective": ("late-step-down",),
    "lab/test_lab_meshkit.py::test_healthy_stand_in_meets_its_blocking_objectives": ("leader-frozen", "mesh-split"),
    "lab/test_lab_meshkit_nightly.py::test_failure_blocks_releases_until_it_is_fixed": 0,
    "lab/test_lab_network.py::test_two_concurrent_networks_do_not_interfere": 0,
    "lab/test_lab_packs.py::test_the_gate_opens_for_the_healthy_system_and_closes_for_a_broken_one": ("meshkit-few",),
    "lab/test_lab_persistent_environment.py::test_runs_are_rejected_until_recover_if_both_are_dead": ("leader-killed-long",),
    "lab/test_lab_shrink.py::test_shrink_reduces_the_scenario_to_the_leader_kill": 0,
    "lab/test_lab_storm.py::test_disrupted_run_leaves_nothing_and_never_falsely_passes": 2,
    "lab/test_lab_troubled_nights.py::test_mesh_recovers_after_a_troubled_night": 0,
    "lab/test_lab_unready_restart.py::test_a_member_that_is_not_ready_in_time_misses_its_limit": 1,
    "lab/test_lab_watchdog.py::test_earliest_pending_deadline_applies": 8,
    "notify/test_notify_cluster_outage.py::test_outages_lose_and_duplicate_nothing": 0,
    "notify/test_outbox_killed_sender.py::test_chat_delivery_guarantees_hold_when_senders_are_killed": 1,
    "notify/test_outbox_killed_sender.py::test_one_ticket_for_each_cause_whenever_the_sender_dies": 0,
    "notify/test_outbox_properties.py::test_no_message_is_lost_or_duplicated": 1,
    "notify/test_outbox_under_load.py::test_many_pipelines_notify_once_per_cause_in_postgresql": 0,
    "notify/test_success_responses.py::test_every_request_of_a_tracker_is_checked": 2,
    "notify/test_ticket_network_faults.py::test_network_faults_lose_and_duplicate_nothing_for_many_seeds": 0,
    "packs/test_packs.py::test_pack_scenario_tests_pass": 1,
    "plugins/test_plugins.py::test_a_bug_in_a_channel_fails_the_command_and_leaves_no_message_claimed": 1,
    "plugins/test_plugins.py::test_a_bug_in_a_plugin_fault_is_named_and_leaves_nothing": 3,
    "plugins/test_plugins.py::test_a_secret_that_a_channel_reads_as_documented_is_not_stored": 1,
    "run/campaign/test_simulated_shard_leaders.py::test_each_shard_has_a_leader_of_its_own": 3,
    "run/simulation/test_estimator_ground_truth.py::test_interval_contains_the_truth_for_many_seeds": 1,
    "run/simulation/test_simulated_runs.py::test_every_invariant_holds_for_many_seeds": 0,
    "slo/consistency/test_simulated_workloads.py::test_the_final_read_waits_until_members_agree": 6,
    "slo/consistency/test_workloads_on_real_systems.py::test_a_deposed_redis_primary_does_not_hide_its_loss": 0,
    "slo/consistency/test_workloads_on_real_systems.py::test_redis_loss_equals_an_independent_count": (
        "primary-cut-off--network-0",
    ),
    "slo/consistency/test_workloads_on_real_systems.py::test_stand_in_fails_only_with_a_bug": ("late-writes-0",),
    "verdict/test_range_gaps.py::test_gap_gives_unknown_or_the_true_state": 5,
}
"""For each test, the number of evenly spaced cases that CI runs, or their ids."""

QUICK_SAMPLES = {
    "api/test_api_manual.py::test_the_example_passes": 1,
    "authoring/test_cli_init_from_compose.py::test_members_ports_and_jobs_are_found": 4,
    "bisect/test_bisect_checkout_without_credentials.py::test_nested_submodules_are_found_by_name": 1,
    "ci/test_ci_given_build.py::test_the_build_alone_opens_the_gate": 1,
    "ci/test_ci_series.py::test_a_damaged_file_or_one_for_another_commit_skips_the_series": 1,
    "ci/test_ci_series.py::test_a_series_fits_into_the_time_limit": 2,
    "ci/test_ci_series.py::test_one_nightly_run_after_a_fix_opens_the_gate": 1,
    "ci/test_ci_series.py::test_the_file_can_only_repeat_what_has_passed": 3,
    "ci/test_pipeline_upgrades.py::test_an_index_from_an_earlier_version_is_not_damaged": 1,
    "cli/test_cli_conventions.py::test_bash_completes_commands_and_options": 1,
    "cli/test_cli_input_quirks.py::test_every_encoding_gives_the_same_plan": 2,
    "cli/test_cli_input_quirks.py::test_new_writes_the_first_scenario": 1,
    "conformance/test_fault_matrix.py::test_fault_combinations_on_the_simulated_mesh": 2,
    "dashboard/test_dashboard_export_bounds.py::test_pages_work_without_evidence": 1,
    "history/test_history_git_transfer.py::test_unread_files_are_downloaded_only_as_a_fallback": 1,
    "history/test_history_values.py::test_another_seed_is_no_changed_setting": 1,
    "history/test_history_worktrees.py::test_results_outlive_the_worktree": 1,
    "meta/test_extension_points.py::test_every_platform_honours_or_rejects_an_option": 5,
    "notify/test_notify_damaged_history.py::test_damage_is_reported_with_its_remedy": 2,
    "notify/test_notify_failing_clusters.py::test_jobs_share_one_update": 2,
    "notify/test_notify_in_a_repository.py::test_an_older_build_is_reproduced_with_the_newer_scenario": 1,
    "notify/test_notify_missing_jobs.py::test_the_tested_commit_defines_the_jobs": 3,
    "notify/test_success_responses.py::test_an_expired_jira_token_is_a_permanent_failure": 3,
    "packs/test_meshkit_stand_in.py::test_fence_tokens_grow_unless_a_bug_is_enabled": 1,
    "run/calibration/test_calibrate.py::test_each_indicator_gets_its_own_result": 5,
    "scenario/test_hints_followed.py::test_following_the_hints_fixes_the_file": 40,
}
"""For each table of similar, expensive cases, the number that ``make test`` runs. CI runs the others as slow tests."""

ONE_CASE = (
    "api/test_api_rollback.py",
    "environments/compose/",
    "ground_truth/test_truth_virtual.py",
    "lab/",
    "slo/consistency/test_workloads_on_real_systems.py",
)
"""Path prefixes of the most expensive suites. CI runs one case of each of their slow tests that ``SAMPLES`` does not list."""

ONE_TEST_IN = {
    "api/test_api.py": 2,
    "api/test_api_rollback.py": 2,
    "bisect/test_bisect_interpreted_projects.py": 3,
    "ci/pipelines/test_pipeline_check_repository.py": 2,
    "ci/test_ci_run_job.py": 2,
    "ci/test_ci_series.py": 1,
    "ci/test_ci_trusted_jobs.py": 3,
    "ci/test_gate_across_environments.py": 2,
    "ci/test_gate_override_advice.py": 1,
    "ci/test_gate_wrong_checkout.py": 1,
    "cli/test_cli_new.py": 2,
    "cli/test_cli_shrink.py": 2,
    "dashboard/test_dashboard_answers_in_browser.py": 2,
    "environments/compose/test_compose_": 2,
    "gate/test_gate_advice.py": 1,
    "gate/test_gate_manual_runs.py": 1,
    "gate/test_gate_messages.py": 1,
    "gate/test_gate_moved_files.py": 1,
    "gate/test_gate_moves_and_relabels.py": 1,
    "gate/test_gate_raised_limits.py": 1,
    "gate/test_gate_recorded_paths.py": 1,
    "gate/test_gate_reevaluated_runs.py": 1,
    "gate/test_gate_release_branches.py": 1,
    "gate/test_gate_requirements_from_git.py": 1,
    "gate/test_gate_run_settings.py": 1,
    "gate/test_gate_runs_out_of_order.py": 1,
    "gate/test_gate_tested_files.py": 1,
    "gate/test_gate_weaker_runs.py": 1,
    "history/test_history_partial_pull.py": 2,
    "history/test_history_projects.py": 3,
    "lab/test_lab_full_disk.py": 2,
    "lab/test_lab_host_problems.py": 2,
    "lab/test_lab_network.py": 2,
    "lab/test_lab_persistent_environment.py": 2,
    "plugins/test_plugins.py": 2,
    "slo/consistency/test_simulated_workloads.py": 2,
    "slo/consistency/test_workloads_on_real_systems.py": 3,
}
"""Path prefixes of suites in which each case builds a repository, simulates a run or deploys a system.

CI runs about one in so many of their tests outside ``SAMPLES``, with at most two cases each. A checksum of the test's name
decides, so a new test does not change which others run.
"""

CHECKSUM_FOLDERS = {"ci/pipelines": "pipelines", "environments/compose": "containers", "slo/consistency": "consistency"}
"""The names by which folders enter that checksum, so that moving a folder does not change which tests run."""

TIMED = (
    "bisect/test_bisect_pipelines.py",
    "environments/proxy/test_proxy_real_events.py",
    "ci/pipelines/test_azure_pipelines.py",
    "ci/pipelines/test_nightly_notifications.py",
    "ci/test_ci_secrets.py",
    "ci/test_ci_sudo.py",
    "cli/test_cli_lint_exported.py",
    "cli/test_cli_watchdog_retries.py",
    "cli/test_recover.py",
    "conformance/test_conformance.py",
    "conformance/test_conformance_network.py",
    "dashboard/cache/test_dashboard_cache_replaced_database.py",
    "dashboard/monitoring/test_dashboard_monitoring.py",
    "dashboard/server/",
    "dashboard/test_dashboard_answers_in_browser.py",
    "dashboard/test_dashboard_browser",
    "docs/test_docs_run.py",
    "environments/binaries/test_native_build.py",
    "environments/binaries/test_native_deploy.py",
    "environments/binaries/test_native_pipeline.py",
    "environments/compose/",
    "environments/kinds/test_new_kind.py",
    "environments/kubernetes/",
    "environments/proxy/test_proxy_connections.py",
    "environments/proxy/test_proxy_http1.py",
    "environments/proxy/test_proxy_real_clients.py",
    "environments/sampling/test_exposition_differential.py",
    "environments/sampling/test_grafana_annotations.py",
    "environments/sampling/test_grafana_source.py",
    "environments/sampling/test_member_clients.py",
    "environments/sampling/test_prometheus_",
    "environments/sampling/test_sampler.py",
    "environments/sampling/test_scrape.py",
    "environments/test_",
    "history/test_history_leases.py",
    "history/test_history_run_lease.py",
    "notify/test_alertmanager_real.py",
    "notify/test_mail.py",
    "notify/test_notify_cluster_outage.py",
    "notify/test_notify_listen.py",
    "notify/test_outbox_concurrency.py",
    "notify/test_outbox_killed_sender.py",
    "packs/test_meshkit_stand_in.py",
    "run/calibration/test_calibrate_attached.py",
    "traps/test_trap_19_secrets.py",
)
"""Path prefixes of tests that wait in real time for processes or servers, in addition to tests marked ``lab``."""


def mark(items: Sequence[pytest.Item]) -> None:
    """Add the markers ``slow``, ``nightly`` and ``timed``."""
    cases: dict[str, list[pytest.Item]] = defaultdict(list)
    for item in items:
        if not item.path.is_relative_to(TESTS):
            continue
        path = item.path.relative_to(TESTS).as_posix()
        cases[f"{path}::{getattr(item, 'originalname', item.name)}"].append(item)
        if path.startswith((*TIMED, "lab/")) or item.get_closest_marker("lab"):
            item.add_marker(pytest.mark.timed)
    for name, all_cases in cases.items():
        for item in _omitted_cases(name, all_cases):
            item.add_marker(pytest.mark.nightly)
        if name in QUICK_SAMPLES:
            quick = [case for case in all_cases if not (case.get_closest_marker("slow") or case.get_closest_marker("nightly"))]
            for item in _cases_outside_sample(quick, QUICK_SAMPLES[name]):
                item.add_marker(pytest.mark.slow)
    for item in items:
        if item.get_closest_marker("nightly"):
            item.add_marker(pytest.mark.slow)


def _omitted_cases(name: str, cases: Sequence[pytest.Item]) -> Iterable[pytest.Item]:
    """Return the cases of a test that only ``make nightly`` runs."""
    if name in SAMPLES:
        return _cases_outside_sample(cases, SAMPLES[name])
    is_golden = "golden" in getattr(cases[0], "fixturenames", ())  # `make golden` runs only quick tests
    one_in = next((count for prefix, count in ONE_TEST_IN.items() if name.startswith(prefix) and not is_golden), None)
    folder, _, test = name.rpartition("/")
    if one_in and zlib.crc32(f"{CHECKSUM_FOLDERS.get(folder, folder)}/{test}".encode()) % one_in:
        return cases
    if name.startswith(ONE_CASE):
        return [one for one in cases if one.get_closest_marker("slow") and not one.get_closest_marker("nightly")][1:]
    return _cases_outside_sample(cases, 2) if one_in else ()


def _cases_outside_sample(cases: Sequence[pytest.Item], sample: int | tuple[str, ...]) -> Iterator[pytest.Item]:
    """Return the cases that are not among the given ids, or not among so many evenly spaced cases."""
    if isinstance(sample, tuple):
        return (case for case in cases if case.callspec.id not in sample)
    kept = {number * len(cases) // sample for number in range(sample)}
    return (case for place, case in enumerate(cases) if place not in kept)
