"""Tests of the gate commands as users and pipelines call them, with real runs, a real git repository and every exit code."""

import json
import re
import shlex
from pathlib import Path

import pytest

from tests.support.gate.gate_commands import (
    SUBJECT_OPTIONS,
    TOO_STRICT,
    check_with_dashboard,
    create_override,
    import_standard_run,
    imported_run,
    run_gate_check,
)
from tests.support.gate.git_repository import LEADER_POLICY, commit_all, git, init_repository
from tests.support.history.history_builder import open_test_history, prune_as_an_earlier_release
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.virtual_runs import scenario_file_text, scenario_text

DIGEST_POLICY = LEADER_POLICY.replace("match: commit\n", "")


@pytest.fixture(autouse=True)
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Create a git repository with a policy on its main branch, and change into it."""
    return init_repository(tmp_path, monkeypatch)


def test_exit_codes_for_pass_failure_and_missing_result() -> None:
    """The gate exits with 0 for a pass, 1 for a failure and 2 if only another build passed.

    The first line gives the decision.
    """
    import_standard_run("other", commit="c0")
    assert (run_gate_check().code, run_gate_check().out.partition(":")[0]) == (2, "BLOCKED")
    import_standard_run("one")
    assert (run_gate_check().code, run_gate_check().out.partition(":")[0]) == (0, "OPEN")
    other = run_gate_check(subject="c2")
    assert (other.code, "no valid result for this build" in other.out) == (2, True)
    import_standard_run("two", TOO_STRICT)
    assert (run_gate_check().code, run_gate_check().out.partition(":")[0]) == (1, "BLOCKED")


@pytest.mark.parametrize("form", ["json", "markdown", "junit"])
def test_data_goes_to_stdout_and_the_decision_to_stderr(form: str, golden) -> None:
    """In every format, stdout has only the report and stderr has the decision's headline."""
    import_standard_run("one")
    ended = run_gate_check("--format", form)
    assert ended.code == 0
    assert ended.err == golden
    assert ended.out.startswith({"json": "{", "markdown": "## ✓ Open", "junit": "<?xml"}[form])


def test_missing_or_invalid_policy_exits_with_4(repository: Path, golden) -> None:
    """Usage errors and invalid or missing files exit with code 4, but a missing history is missing evidence
    and exits with 2.
    """
    assert run_gate_check("--policy", "none.yaml").code == 4
    (repository / "bad.yaml").write_text(LEADER_POLICY.replace("scenarios", "scenarioss"), encoding="utf-8")
    ended = run_gate_check("--policy", "bad.yaml")
    assert ended.code == 4
    assert ended.err == golden
    assert command("gate", "check").code == 4, "no commit"
    assert command("gate", "check", "--subject", "commit").code == 4
    assert run_gate_check("--history", "nowhere").code == 2, "a history that is not there holds no evidence"
    assert run_gate_check("--policy-ref", "no-such-branch").code == 4
    assert run_gate_check("--overrides", "none.yaml").code == 4


def test_match_by_digest_identifies_the_build_by_its_binaries(repository: Path) -> None:
    """With ``match: digest``, a result counts if it deployed exactly the given binaries, whatever commit it names."""
    (repository / "chaos-gate.yaml").write_text(DIGEST_POLICY, encoding="utf-8")
    import_standard_run("one")
    decision = json.loads(command("gate", "check", "--digest", "node-1=0", "--format", "json").out)
    assert decision["items"][0]["code"] == "other-subject"
    assert command("gate", "check", *SUBJECT_OPTIONS).code == 4, "a commit is no digest"
    released = [word for number in (1, 2, 3) for word in ("--digest", f"node-{number}=simulated")]
    assert run_gate_check(*released).code == 0
    assert command("gate", "check", "--digest", "nonsense").code == 4
    (repository / "meshd").write_bytes(b"a binary")
    assert command("gate", "check", "--digest", "meshd").code == 2


def test_an_override_counts_once_it_is_on_the_protected_branch(repository: Path) -> None:
    """A new override is rejected until it is merged. It then opens the gate, is logged, and is shown with its approver."""
    import_standard_run("one", TOO_STRICT)
    ended = create_override("--log", "gate.jsonl")
    assert ended.code == 0, ended.err
    rejected = check_with_dashboard()
    assert (rejected.code, "rejected (unprotected)" in rejected.out) == (1, True)
    commit_all("an override")
    opened = check_with_dashboard("--overrides-ref", "main", "--policy-ref", "main", "--log", "gate.jsonl")
    assert opened.code == 0, opened.out
    assert "used: accepts up to 9s (M-1: slow: fixed in 2); approved by bo; the gate relies on branch protection" in opened.out
    assert "working tree" not in opened.out
    head = opened.out.strip().rpartition(" ")[2]
    log = command("gate", "log", "--log", "gate.jsonl", "--head", head)
    assert (log.code, [line.split()[2] for line in log.out.splitlines()[:2]]) == (0, ["override", "decision"])


def test_invalid_override_is_not_written(repository: Path) -> None:
    """An invalid override, such as one that is self-approved, lasts too long or has no reason, leaves the file unchanged."""
    place = repository / "chaos-overrides.yaml"
    assert create_override().code == 0
    before = place.read_bytes()
    for more in (
        ("--approver", "Ann"),
        ("--expires-in", "91d"),
        ("--within", "soon"),
        ("--failing-runs", "1"),
        ("--reason", ""),
        ("--reason", "two\nlines"),
        ("--overrides", "chaos-gate.yaml"),
    ):
        assert create_override(*more).code == 4, more
    assert command("gate", "override", "leader-*", "x", "--within", "9s", *SUBJECT_OPTIONS).code == 4
    assert place.read_bytes() == before
    assert command("lint", "chaos-overrides.yaml").code == 0


def test_third_override_needs_a_second_approver(repository: Path) -> None:
    """``gate override`` rejects the second renewal unless it has a second approver."""
    for number in range(2):
        assert create_override("--id", f"n{number}").code == 0
    ended = create_override("--id", "n2")
    assert (ended.code, "second_approver" in ended.err) == (4, True)
    assert create_override("--id", "n2", "--second-approver", "cy").code == 0
    text = (repository / "chaos-overrides.yaml").read_text("utf-8")
    assert text.count("- id:") == 3


def test_statement_to_sign_is_printed_reproducibly() -> None:
    """``--statement`` prints the text that an approver signs, and it is identical every time."""
    assert create_override("--id", "a").code == 0
    arguments = ("gate", "override", "leader-killed", "converge-one-leader", "--statement", "--id")
    first, again = command(*arguments, "a"), command(*arguments, "a")
    assert first.out == again.out
    assert json.loads(first.out)["accept"] == {"within": "9s", "failing_runs": None}
    assert command(*arguments, "b").code == 4


def test_tampered_log_is_detected(repository: Path, golden) -> None:
    """``gate log --verify`` exits with code 1 for a modified log, and the gate does not append decisions to it."""
    import_standard_run("one")
    assert check_with_dashboard("--log", "gate.jsonl").code == 0
    assert command("gate", "log", "--log", "gate.jsonl", "--verify").code == 0
    path = repository / "gate.jsonl"
    path.write_bytes(path.read_bytes().replace(b'"open":true', b'"open":null'))
    assert command("gate", "log", "--log", "gate.jsonl").code == 0
    verified = command("gate", "log", "--log", "gate.jsonl", "--verify", "--format", "json")
    assert verified.code == 1
    assert verified.data["problems"] == golden
    assert check_with_dashboard("--log", "gate.jsonl").code == 2
    assert command("gate", "log", "--log", "none.jsonl").code == 2
    assert command("gate", "log").code == 4


def test_backtest_counts_the_runs_that_would_have_been_blocked() -> None:
    """A backtest reports that one of three nightly runs would have been blocked. Without a history, it exits with code 2."""
    assert command("gate", "backtest").code == 2, "no history"
    import_standard_run("one")
    import_standard_run("two", TOO_STRICT, commit="c2")
    import_standard_run("three", commit="c3")
    ended = command("gate", "backtest")
    assert ended.code == 0
    assert ended.out.startswith(
        "would have blocked 1 of 3 invocations: 1 because of a failure or a regression, 0 because of missing results\n"
    )
    assert command("gate", "backtest", "--since", "1h", "--format", "json").data["replayed"] == 3


def test_self_test_passes_only_for_a_policy_that_can_open(repository: Path) -> None:
    """The self-test exits with 0 if all its bad cases block, and with 2 for a policy that never opens."""
    ended = command("gate", "self-test")
    assert (ended.code, "OPENED" in ended.out) == (0, False)
    assert command("gate", "self-test", "--format", "json").data["control"]["open"] is True
    (repository / "chaos-gate.yaml").write_text(LEADER_POLICY.replace("}", ", mode: shadow}"), encoding="utf-8")
    assert command("gate", "self-test").code == 2


def test_lint_and_schema_support_the_gate_files(repository: Path) -> None:
    """``lint`` recognises policy and override files by name or content, and ``schema`` prints all three gate schemas."""
    assert command("lint", "chaos-gate.yaml").code == 0
    (repository / "any.yaml").write_text("version: 1\noverrides: [{}]\n", encoding="utf-8")
    assert "MC012" in command("lint", "any.yaml").out
    for name in ("gate", "overrides", "decision"):
        assert command("schema", name).data["title"].startswith("meshkit-chaos")


def test_missing_policy_hint_shows_a_valid_policy(golden) -> None:
    """Without a policy the gate stays closed, and the minimal policy in the hint passes lint."""
    Path("chaos-gate.yaml").unlink()
    ended = run_gate_check()
    assert ended.code == 4
    assert ended.err == golden
    Path("chaos-gate.yaml").write_text(ended.err.partition("a minimal policy is ")[2], encoding="utf-8")
    assert command("lint", "chaos-gate.yaml").code == 0


def test_every_objective_that_failed_is_named() -> None:
    """The output names all failed objectives, so that nobody overrides one and only then learns of another."""
    objectives = "[{converge: one-leader, within: 500ms}, {id: again, converge: one-leader, within: 400ms}]"
    import_standard_run("strict", scenario_file_text(scenario_text(objectives=objectives)))
    output = run_gate_check().out
    assert "(failed): converge-one-leader: one-leader recovered" in output
    assert "; again also failed" in output


def test_output_shows_times_in_minutes_and_an_absent_log() -> None:
    """Timestamps are shown to the minute, and a decision without ``--log`` states that it has no log head."""
    import_standard_run("other", commit="c0")
    output = run_gate_check().out
    assert re.search(r"the newest result is for commit=c0, branch=main, from \d{4}-\d\d-\d\d \d\d:\d\dZ\n", output)
    assert run_gate_check("--format", "markdown").out.endswith("\nLog head: none, because no --log file was given\n")


def test_unusable_policy_path_is_a_usage_error() -> None:
    """A path below a file, or one that is too long, exits with code 4 and is not an internal error."""
    for path in ("chaos-gate.yaml/below", "x" * 5000):
        ended = command("gate", "check", "--policy", path, "--subject", "commit=c0ffee")
        assert ended.code == 4
        assert "internal error" not in ended.err


def test_override_on_an_unprotected_branch_is_rejected(repository: Path) -> None:
    """Overrides count only on branches that the policy protects, through any ref, and the decision names the branch."""
    import_standard_run("one", TOO_STRICT)
    git("switch", "-q", "-c", "feature")
    create_override()
    commit_all("an exception that nobody reviewed")
    ended = check_with_dashboard("--overrides-ref", "HEAD")
    assert (ended.code, "rejected (unprotected): it was read from the branch feature" in ended.out) == (1, True)
    assert check_with_dashboard("--overrides-ref", git("rev-parse", "HEAD")).code == 1
    (repository / "chaos-gate.yaml").write_text(f"{LEADER_POLICY}branches: [feature]\n", encoding="utf-8")
    ended = check_with_dashboard("--overrides-ref", "HEAD")
    assert (ended.code, "(feature)" in ended.out) == (0, True)


def test_override_approved_in_the_pipeline_run_counts(repository: Path) -> None:
    """A commit on top of the protected branch counts if it adds only an override with its approval, and not otherwise."""
    import_standard_run("one", TOO_STRICT)
    commit_all("what is reviewed")
    git("checkout", "-q", "--detach")
    for more, code in (((), 1), (("--approval-record", "approval 7"), 0)):
        create_override("--id", f"with-{code}", *more)
        commit_all("approved in this run")
        assert run_gate_check("--overrides-ref", "HEAD").code == code
        git("reset", "-q", "--hard", "main")
    create_override("--approval-record", "approval 7")
    (repository / "code").write_text("not reviewed", encoding="utf-8")
    commit_all("more than that")
    assert run_gate_check("--overrides-ref", "HEAD").code == 1


def test_branch_of_the_policy_is_protected_by_default(repository: Path) -> None:
    """The branch that the policy is read from is protected whatever its name, unless the policy lists its branches."""
    import_standard_run("one", TOO_STRICT)
    create_override()
    commit_all("an exception")
    git("init", "-q", "--bare", str(repository / "results" / "far"))
    git("remote", "add", "origin", str(repository / "results" / "far"))
    git("push", "-q", "origin", "main:trunk")
    git("fetch", "-q", "origin")
    refs = ("--overrides-ref", "origin/trunk")
    assert run_gate_check(*refs).code == 1
    assert run_gate_check(*refs, "--policy-ref", "origin/trunk").code == 0
    (repository / "chaos-gate.yaml").write_text(f"{LEADER_POLICY}branches: [main]\n", encoding="utf-8")
    commit_all("only main")
    git("push", "-q", "origin", "main:trunk")
    assert run_gate_check(*refs, "--policy-ref", "origin/trunk").code == 1


def test_deleted_overrides_still_count_as_renewals(repository: Path) -> None:
    """Deleted overrides are found in the branch's history, or in the gate's log after a force push."""
    import_standard_run("one", TOO_STRICT)
    base = commit_all("what is reviewed")
    for name in ("first", "second"):
        create_override("--id", name, "--reason", f"known, for the {name} time")
        commit_all(name)
    assert check_with_dashboard("--overrides-ref", "main", "--log", "state/gate.jsonl").code == 0
    (repository / "chaos-overrides.yaml").unlink()
    create_override("--id", "third", "--second-approver", "cy", within="8s")
    file = repository / "chaos-overrides.yaml"
    file.write_text("".join(line for line in file.read_text("utf-8").splitlines(True) if "second" not in line), "utf-8")
    commit_all("as if it were the first")
    assert "rejected (second-renewal)" in check_with_dashboard("--overrides-ref", "main").out
    git("reset", "-q", "--hard", base)
    create_override("--id", "fourth", within="8s")
    commit_all("as if there had never been any")
    assert check_with_dashboard("--overrides-ref", "main").code == 0, "nothing here tells of the others"
    ended = check_with_dashboard("--overrides-ref", "main", "--log", "state/gate.jsonl")
    assert (ended.code, "rejected (second-renewal)" in ended.out) == (1, True)


def test_suggested_override_command_works_once_merged(repository: Path) -> None:
    """``gate override`` also counts deleted overrides, and the suggested command includes the second approver
    that is needed.
    """
    import_standard_run("one", TOO_STRICT)
    for name in ("first", "second"):
        create_override("--id", name, "--reason", f"known, for the {name} time")
        commit_all(name)
        (repository / "chaos-overrides.yaml").unlink()
        commit_all(f"{name} is over")
    ended = create_override("--id", "third")
    assert (ended.code, "renewal 2" in ended.err, "--second-approver" in ended.err) == (4, True, True)
    assert not (repository / "chaos-overrides.yaml").exists()
    create_override("--id", "third", "--second-approver", "cy", within="1ms")
    commit_all("too little")
    printed = next(line for line in run_gate_check("--overrides-ref", "main").out.splitlines() if "gate override" in line)
    words = shlex.split(printed[printed.index("gate override") :])
    assert "branch=main" in words
    assert "--second-approver" in words
    given = iter(("slow", "M-1", "ann", "bo", "cy"))
    assert command(*(next(given) if word == "…" else word for word in words)).code == 0
    commit_all("as printed")
    ended = run_gate_check("--overrides-ref", "main")
    assert (ended.code, "approved by bo and cy" in ended.out) == (0, True)


def test_revoked_override_is_rejected(repository: Path) -> None:
    """One person can revoke an override by its id, and the original entry stays in the file."""
    import_standard_run("one", TOO_STRICT)
    create_override("--id", "slow")
    assert command("gate", "revoke", "slwo", "--reason", "it loses writes", "--by", "cy").code == 4
    assert command("gate", "revoke", "slow", "--reason", "it loses writes", "--by", "cy").code == 0
    commit_all("an end")
    ended = check_with_dashboard("--overrides-ref", "main")
    assert (ended.code, "rejected (revoked): it was revoked by cy: it loses writes" in ended.out) == (1, True)
    assert "approver:" in (repository / "chaos-overrides.yaml").read_text("utf-8")


def test_failure_blocks_under_any_name_of_its_commit(repository: Path) -> None:
    """Neither a tag, an abbreviated hash nor pruning hides a failure."""
    commit = git("rev-parse", "HEAD")
    git("tag", "v1")
    for label, text in ((commit, TOO_STRICT), ("v1", None), (commit[:8], None)):
        imported_run("--file", write_scenario_files(Path("docs"), text), commit=label)
    for name in (commit, commit[:8], "v1", "HEAD"):
        assert run_gate_check(subject=name).code == 1, name
    command("history", "prune", "--keep", "0s", "--keep-failing", "0s", "--keep-last", 1, "--yes")
    assert run_gate_check(subject="v1").code == 1
    with open_test_history(Path("chaos-history")) as history:
        prune_as_an_earlier_release(history, history.invocations()[-1].invocation)
    ended = run_gate_check(subject="v1")
    assert (ended.code, "since pruned" in ended.out) == (1, True)


def test_build_cannot_relax_its_own_limit() -> None:
    """The limit on the protected branch applies until the change is merged there."""
    file = write_scenario_files(
        Path("lab"), scenario_file_text(scenario_text(objectives="[{converge: one-leader, within: 5s}]"))
    )
    commit_all("a limit")
    file.write_text(file.read_text("utf-8").replace("within: 5s}", "within: 6s}"), encoding="utf-8")
    command("run", "--file", file, "--out", "results/1", "--subject", "commit=c1")
    command("history", "import", "results/1")
    ended = check_with_dashboard("--policy-ref", "main")
    assert (ended.code, "converge-one-leader, within: 5 s → 6 s" in ended.out) == (2, True), ended.out
    assert "if the less strict version is intended, merge it first" in ended.out
    commit_all("reviewed")
    assert check_with_dashboard("--policy-ref", "main").code == 0


def test_invalid_result_shows_its_reason() -> None:
    """The gate and ``history show`` both report that a run was invalid because its metric was missing."""
    import_standard_run("one", scenario_file_text().replace("is_leader", "renamed"))
    why = "one-leader was unknown: the query returned nothing"
    assert why in run_gate_check().out
    assert why in command("history", "show", "latest").out


def test_log_names_the_build_of_each_decision() -> None:
    """``gate log`` prints one line per decision, with the build and the outcome."""
    import_standard_run("one")
    run_gate_check("--log", "state/gate.jsonl")
    assert "decision commit c1: OPEN: 1 required scenario passed" in command("gate", "log", "--log", "state/gate.jsonl").out


def test_missing_record_is_reported(golden) -> None:
    """The limits that a run used are in its record, so the decision states that they were not checked if it is missing."""
    import_standard_run("one")
    assert "were not checked, because" not in run_gate_check().out
    Path("chaos-history/artifacts").rename("results/far")
    assert run_gate_check().out == golden
    assert "were not checked, because" not in run_gate_check("--artifacts", "results/far").out
