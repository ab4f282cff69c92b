"""Tests `pipelines check` on whole repositories: the gate, the policy, the project file, and the effect of each hint."""

import json
import re
import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from tests.support.ci.pipelines.shipped_pipelines import INSTALL, render_pipelines
from tests.support.paths import ROOT

GATE, NIGHTLY, RELEASE = (f".github/workflows/{name}.yml" for name in ("chaos-release-gate", "chaos-nightly", "release"))
AZURE_GATE, AZURE_NIGHTLY, AZURE_STEPS, AZURE_RELEASE = (
    f"azure-pipelines/{name}.yml" for name in ("chaos-release-gate", "chaos-nightly", "chaos-run-steps", "release")
)
POLICY, PROJECT = "chaos-gate.yaml", "chaos-project.yaml"
ALL = 'version: 1\nmatch: commit\nrequirements:\n  - {id: all, scenarios: ["*"]}\n'
ROUTES = (
    "version: 1\nproject: x\nchannels: [{id: a, webhook: {url: {env: HOOK}, secret: {env: KEY}}}]\nroutes: [{id: b, to: [a]}]\n"
)
CALLERS = {
    RELEASE: f"""on: push
jobs:
  chaos-gate:
    uses: ./{GATE}
  release:
    needs: chaos-gate
    if: always() && needs.chaos-gate.result == 'success' && needs.chaos-gate.outputs.open == 'true'
    steps:
      - run: ./release.sh
""",
    AZURE_RELEASE: """jobs:
  - template: chaos-release-gate.yml
  - job: release
    dependsOn: chaos_release_gate
    steps:
      - bash: ./release.sh
""",
}
DECLARED = f"release_jobs: [{{file: {RELEASE}, job: release}}, {{file: {AZURE_RELEASE}, job: release}}]\n"
FITTING_PROJECT = "version: 1\nenvironments: [etcd-lab.yaml, staging/mesh.yaml]\nshards: 3\n"


def write(files):
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)


def write_pipelines():
    """Write pipelines without the line of options, so that edits are not also reported as differences from the templates."""
    generated = render_pipelines("github") | render_pipelines("azure")
    write({name: re.sub("# Options:.*", "", text) for name, text in generated.items()})
    write(CALLERS | {PROJECT: FITTING_PROJECT + DECLARED})


def edit(name, pattern, replacement):
    text, count = re.subn(pattern, replacement, Path(name).read_text(), count=1)
    assert count
    Path(name).write_text(text)


def summary(problems):
    return sorted({f"{one['severity']} {one['rule'][:5]}" for one in problems})


def quoted(problem):
    """Return the code in a hint."""
    return re.findall("`(.*?)`", problem["hint"]) or [problem["hint"]]


@pytest.fixture
def check(own_state, capsys):
    def problems():
        capsys.readouterr()
        code = run(["pipelines", "check", "--format", "json"])
        found = json.loads(capsys.readouterr().out)
        assert code == any(one["severity"] == "error" for one in found)
        return found

    return problems


@pytest.fixture(params=["github", "azure"])
def platform(request, check):
    """Generate a new project's pipelines, which must be clean."""
    subprocess.run(["git", "init", "-q"], check=True)
    assert run(["init", "--simulated"]) == 0
    write({"chaos-notify.yaml": ROUTES})
    assert run(["pipelines", "init", request.param, "--install", INSTALL, "--routes", "chaos-notify.yaml"]) == 0
    assert check() == []
    return request.param


@pytest.mark.sample(2)
@pytest.mark.parametrize("file", [GATE, AZURE_GATE])
def test_gutted_gate_is_an_error(check, file):
    """A gate command that is removed, commented out or only asked for its help is found."""
    for gutted in ("echo open=true", "ls # {}", "{} --help"):
        write_pipelines()
        edit(file, "(?:exec )?meshkit-chaos ci gate.*", gutted.format("meshkit-chaos ci gate"))
        assert "error MP120" in summary(check()), gutted


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "option", ["", '--policy-ref "$GITHUB_SHA"', "--policy-ref=HEAD", "--policy-ref $(git rev-parse HEAD)"]
)
def test_gate_without_trusted_policy_is_an_error(check, option):
    """The policy must come from a protected branch, and the hint's option fixes the command."""
    text = "jobs:\n  a:\n    steps:\n      - run: meshkit-chaos gate check %s\n"
    write({GATE: text % option})
    found = check()
    assert summary(found) == ["error MP121"]
    write({GATE: text % quoted(found[0])[0]})
    assert check() == []


ALWAYS = r"(?:if|condition): always\(\)"
HINTED_EDITS = [
    # The file, the text before the edit, the replaced text, its replacement, the finding, and the fix from the hint's code.
    *((file, "ci run", "(?=\n)", " || true", "error MP115", "") for file in (NIGHTLY, AZURE_STEPS)),
    *((file, "ci report", "(?=\n)", " &", "error MP115", "") for file in (NIGHTLY, AZURE_NIGHTLY)),
    (GATE, "id: decision", "", "\n        continue-on-error: true", "error MP101", ""),
    (GATE, "id: decision", "", "\n        if: always() && false", "error MP103", ""),
    *((file, "jobs:", ALWAYS, "", "error MP103", "{0}") for file in (GATE, AZURE_GATE)),
    (RELEASE, "", "if: .*", "if: always()", "error MP104", "{0}"),
    *((file, "ci recover", ALWAYS, "", "error MP105", "{0}") for file in (NIGHTLY, AZURE_STEPS)),
    *((file, "", "meshkit-chaos ci recover", "ls", "error MP105", "{1}") for file in (NIGHTLY, AZURE_STEPS)),
    *((file, " report", ALWAYS, "", "error MP105", "{0}") for file in (NIGHTLY, AZURE_NIGHTLY)),
    (NIGHTLY, " report", ALWAYS, "if: always() && needs.chaos.result == 'success'", "error MP105", "{0}"),
    ("azure-pipelines/chaos-tell.yml", "", ALWAYS, "", "error MP108", "{0}"),
    *((file, " dashboard", ALWAYS, "", "error MP109", "{0}") for file in (NIGHTLY, AZURE_NIGHTLY)),
    (NIGHTLY, "\n  pages:", "if: .*", "", "error MP109", "{0}"),
    (RELEASE, "", "if: .*", "", "error MP110", "{0}"),
    (GATE, "workflow_call:", r"outputs:(\n      .*)+", "", "error MP110", "{1}"),
    (GATE, "open: {value: ", '".*"', "true", "error MP120", "{0}"),
    (GATE, "\njobs:", r"\$.*outputs.open }}", "true", "error MP120", "{0}"),
    (GATE, "\njobs:", r"\$.*outputs.open }}", "${{ steps.decision.outputs.open || 'true' }}", "error MP120", "{0}"),
    (GATE, "", "--trusted-branch main", '--trusted-branch "$GITHUB_REF_NAME"', "error MP121", "{0}"),
    (AZURE_GATE, "", "--trusted-branch main", "--trusted-branch=$BUILD_SOURCEBRANCHNAME", "error MP121", "{0}"),
    (RELEASE, "", "needs: .*\n.*", "", "error MP122", "{0}\n    {1}"),
    (RELEASE, "", "chaos-gate:(.*\n){5}", "release:\n", "error MP122", "{0}\n  release:\n    {1}\n    {2}\n"),
    (AZURE_RELEASE, "", "dependsOn: .*", "", "error MP122", "{0}"),
    (NIGHTLY, "", "permissions: {contents: read}", "permissions: write-all", "error MP123", "{0}"),
    (NIGHTLY, "", "permissions: {contents: read}", "permissions: {checks: write}", "warning MP123", "{0}"),
    (AZURE_STEPS, "env:", "", "\n      T: $(System.AccessToken)", "warning MP123", ""),
    (NIGHTLY, "", "if-no-files-found: error", "if-no-files-found: warn", "error MP102", "{0}"),
    (AZURE_STEPS, "", "failTaskOnFailedTests: true", "", "error MP102", "{0}"),
    (NIGHTLY, " report", "queue: max", "", "error MP112", "{0}"),
]


@pytest.mark.sample(10)
@pytest.mark.parametrize("case", HINTED_EDITS, ids=lambda case: case[4][-5:])
def test_following_a_hint_gives_a_clean_check(check, case):
    """Each edit has one finding, and pasting the hint's code leaves none."""
    file, anchor, old, new, finding, fix = case
    write_pipelines()
    text = Path(file).read_text()
    start, end = re.compile(old).search(text, text.index(anchor) + len(anchor)).span()
    write({file: text[:start] + new + text[end:]})
    (problem,) = check()
    assert summary([problem]) == [finding]
    assert fix or problem["hint"].startswith("remove")
    write({file: text[:start] + fix.format(*quoted(problem)) + text[end:]})
    assert check() == []


def test_release_after_a_job_that_always_runs(check):
    """The notification job succeeds although the gate blocks, so depending on that job is not enough."""
    write_pipelines()
    edit(RELEASE, "needs: .*\n.*", "needs: tell\n    if: always() && needs.tell.result == 'success'")
    edit(
        RELEASE,
        r"\Z",
        "  tell: {needs: chaos-gate, if: always(), secrets: inherit, uses: ./.github/workflows/chaos-tell.yml}\n",
    )
    edit(RELEASE, "needs: .*\n.*", "\n    ".join(quoted(*check())[:2]))
    assert check() == []


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("file", "key", "expression"), [(NIGHTLY, "name", "${{ inputs.a }}"), (AZURE_NIGHTLY, "artifact", "${{ parameters.a }}")]
)
def test_hints_about_artifacts_and_expressions(check, file, key, expression):
    """The suggested artifact name and variable leave no finding."""
    write_pipelines()
    edit(file, f'{key}: "?chaos-gate-[^,\n]*', f"{key}: mine")
    name = check()[0]["hint"].partition(",")[0].removeprefix(f"{key}: ")
    edit(file, f"{key}: mine", f'{key}: "{name}"')
    edit(file, "ci report", f"ci report {expression}")
    assert summary(check()) == ["error MP107"]
    edit(file, f"(?s){re.escape(expression)}(.*?env:)", rf'"$NAME"\1\n          NAME: {expression}')
    assert check() == []


OWN = ".github/workflows/own.yml"


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("file", "text", "expected"),
    [
        (OWN, "jobs: {a: {steps: [{run: meshkit-chaos gate check}]}}", ["warning MP121"]),
        (
            OWN,
            "env: {B: '${{ github.head_ref }}'}\njobs: {a: {steps: [{run: meshkit-chaos ci gate --trusted-branch $B}]}}",
            ["error MP121"],
        ),
        (OWN, "jobs: {a: {permissions: {id-token: write}, steps: [{run: meshkit-chaos ci check}]}}", []),
        (
            OWN,
            "permissions: write-all # meshkit-chaos: ignore[MP123]\njobs: {a: {steps: [{run: meshkit-chaos ci check}]}}",
            ["error MP123"],
        ),
        (GATE, "jobs: {a: {steps: [{run: make gate}]}}", ["error MP120"]),
        (
            AZURE_GATE,
            "jobs: [{job: chaos_release_gate, steps: [{'${{ if x }}': [{bash: meshkit-chaos ci gate}]}]}]",
            ["error MP120"],
        ),
    ],
    ids=lambda _: "",
)
def test_hand_written_pipelines(check, file, text, expected):
    """Pipelines that `pipelines init` did not write are checked by the same rules."""
    write_pipelines()
    write({file: text})
    assert summary(check()) == expected


def test_schedule_mismatch_and_its_hint(check, platform):
    """A run must start within the grace period all year."""
    for nightly in ('cron: "0 12 * * *"', 'cron: "17 4 * * *", timezone: Europe/Berlin', 'cron: "0 1 * * *", grace: 1h'):
        write({POLICY: f"{ALL}nightly: {{{nightly}}}\n"})
        found = check()
        assert summary(found) == ["warning MP130"]
        write({POLICY: f"{ALL}nightly: {{{', '.join(quoted(*found)[:2])}}}\n"})
        assert check() == []
    for nightly in ('cron: "17 3 * * *", timezone: Europe/Berlin', 'cron: "20 2 * * 1-5"'):
        write({POLICY: f"{ALL}nightly: {{{nightly}}}\n"})
        assert check() == []
    write({POLICY: ALL + "nightly: {grace: 9h}\n"})
    option, cron = quoted(*check())[1].split(" ", 1)
    assert run(["pipelines", "init", platform, "--force", option, cron.strip("'")]) == 0
    assert check() == []


def test_init_prints_the_policy_mismatches(check, platform, capsys):
    """`init` and `check` report the same labels, clusters and schedule."""
    nightly = 'nightly: {cron: "0 12 * * *", clusters: [us], subject: {trigger: cron, team: a, branch: main}}\n'
    write({POLICY: ALL.replace("]}", "], clusters: [eu]}") + nightly})
    found = check()
    assert [one["rule"][:5] for one in found] == ["MP130", *["MP131"] * 4]
    assert run(["pipelines", "check"]) == run(["pipelines", "init", platform, "--force"]) == 0
    notes = capsys.readouterr().err
    assert all(one["message"] in notes for one in found)


def test_digest_must_fit_the_policy(check, platform):
    """A caller passes a digest exactly if the policy matches by digest."""
    file = RELEASE if platform == "github" else AZURE_RELEASE
    write({file: CALLERS[file], POLICY: ALL.replace("commit", "digest")})
    edit(PROJECT, r"\Z", f"release_jobs: [{{file: {file}, job: release}}]\n")
    edit(file, "gate.yml", f"gate.yml\n    {quoted(*check())[0]}")
    assert check() == []
    write({POLICY: ALL})
    assert summary(check()) == ["warning MP131"]


def test_changed_project_needs_new_pipelines(check, platform):
    """Each change is reported until the hint's command has run."""
    Path(POLICY).unlink()
    write(dict.fromkeys(("a.yaml", "b.yaml", "c.yaml"), Path("simulated-mesh.yaml").read_text()))
    for setting in (
        "schedule: 0 1 * * *",
        "shards: 2\nenvironments: [a.yaml, b.yaml]",
        "shards: 2\nenvironments: [a.yaml, c.yaml]",
        "clusters: [{id: eu, environment: a.yaml}]",
        "clusters: [{id: eu, environment: a.yaml, secrets: [CLOUD]}]",
        "",
        "history: s3://bucket/chaos",
    ):
        write({PROJECT: f"version: 1\nroutes: chaos-notify.yaml\n{setting}\n"})
        found = check()
        assert summary(found) == ["warning MP132"], setting
        assert run(quoted(found[0])[0].split()[1:]) == 0
        assert check() == []
    edit("chaos-notify.yaml", "HOOK", "CHAT")
    assert summary(check()) == ["warning MP132"]


def test_removed_gate_is_restored_by_its_hint(check, platform):
    """The hint's command generates the gate again."""
    edit(GATE if platform == "github" else AZURE_GATE, "meshkit-chaos ci gate", "echo")
    assert run(quoted(check()[0])[0].split()[1:]) == 0
    assert check() == []


def generate(system):
    assert run(["init", "--simulated"]) == 0
    write({"chaos-notify.yaml": (ROOT / "chaos-notify.yaml").read_text()})
    assert (
        run(["pipelines", "init", system, "--install", INSTALL, "--routes=chaos-notify.yaml", "--native", "--bisect=1h"]) == 0
    )


def system_of(file):
    return re.search("[a-z]+", file)[0]


GITLAB = ".gitlab/chaos.yml"
BEFORE_REPORT = r"(?=- \w+: (exec )?meshkit-chaos ci report)"


@pytest.mark.sample(4)
@pytest.mark.parametrize(
    ("file", "pattern", "replacement", "named"),
    [
        (
            NIGHTLY,
            BEFORE_REPORT,
            "- uses: ./.github/actions/chaos-prepare\n      ",
            "report.steps[./.github/actions/chaos-prepare]",
        ),
        (NIGHTLY, BEFORE_REPORT, "- run: git switch -d $GITHUB_SHA\n      ", "report.steps[git switch"),
        (NIGHTLY, "ref: main, ", "", "with.ref is missing"),
        (GATE, "ref: main", "ref: dev", "with.ref was changed"),
        (NIGHTLY, ", issues: write", "", "report.permissions.issues"),
        (GATE, " +CHAOS_SUBJECT.*\n", "", "CHAOS_SUBJECT"),
        (GATE, "steps.decision.outputs.commit", "github.sha", "outputs.commit"),
        (NIGHTLY, "(ci run.*) --native", r"\1", "[ci run].run"),
        (".github/workflows/chaos-pull-request.yml", "on: pull_request", "on: pull_request_target", "on was changed"),
        (NIGHTLY, "path: chaos-results", "path: chaos-results/*/junit.xml", "with.path"),
        (NIGHTLY, "jobs:", "env: {CHAOS_SEED: 1}\njobs:", "env.CHAOS_SEED was added"),
        (AZURE_NIGHTLY, BEFORE_REPORT, "- template: chaos-prepare.yml\n      ", "jobs[report]"),
        (AZURE_GATE, " +CHAOS_SUBJECT.*\n", "", "CHAOS_SUBJECT"),
        (AZURE_STEPS, " --native", "", "[ci run].bash"),
        (GITLAB, r"(?<=chaos-defaults)\]", ", .chaos-prepare]", ".chaos-trusted.extends"),
        (GITLAB, " --subject commit=HEAD", "", "chaos-release-gate.script"),
        (GITLAB, r"\[chaos-results", "[chaos-results/*/junit.xml", "artifacts.paths"),
    ],
)
def test_unsupported_edit_is_named(check, file, pattern, replacement, named):
    """The warning names the key. Both the hint's comment and its command give a clean check."""
    generate(system_of(file))
    edit(file, pattern, replacement)
    (problem,) = check()
    assert (summary([problem]), problem["path"]) == (["warning MP135"], file)
    assert named in problem["message"]
    command, comment = quoted(problem)[-2:]
    edit(file, rf"(.*\n){{{problem['line'] - 1}}}", rf"\g<0>{comment}\n")
    assert check() == []
    assert run(command.split()[1:]) == 0
    assert check() == []


SUPPORTED_EDITS = {
    NIGHTLY: {
        "ubuntu-24.04": "[self-hosted, mesh]",
        "minutes: 90": "minutes: 9\n    name: Chaos",
        "LIMIT: 60m": "LIMIT: 5m, HTTPS_PROXY: proxy",
        r"checkout@\w+": f"checkout@{'a' * 40}",
        "contents: read": "id-token: write, contents: 'read'",
        "needs: chaos": "needs: [chaos]",
        BEFORE_REPORT: "- run: ./vpn-up.sh\n      ",
        r"\Z": "  own: {steps: [{run: ls}]}\n",
    },
    AZURE_NIGHTLY: {
        "vmImage: ubuntu-24.04": "name: mesh",
        '"90"': "9",
        BEFORE_REPORT: "- bash: ./vpn-up.sh\n      ",
        "jobs:": "jobs:\n  - {job: own, steps: [{bash: ls}]}",
    },
    GITLAB: {"timeout: 30m": "timeout: 1h\n  tags: [mesh]", "python:3.15": "own", r"\Z": "own: {script: ls}\n"},
}


@pytest.mark.sample(2)
@pytest.mark.parametrize("file", SUPPORTED_EDITS)
def test_supported_edits_are_clean(check, file):
    """Runners, timeouts, versions, layout, and a team's own variables, steps and jobs are no finding."""
    generate(system_of(file))
    edit(PROJECT, r"\Z", "release_jobs: []\n")
    for pattern, replacement in SUPPORTED_EDITS[file].items():
        edit(file, pattern, replacement)
    assert check() == []


@pytest.mark.sample(2)
@pytest.mark.parametrize("option", ["--nope", "--bisect=x", "'"])
def test_invalid_header_is_reported(platform, capsys, option):
    """The other checks still run."""
    edit(NIGHTLY if platform == "github" else AZURE_NIGHTLY, "# Options.*", rf"\g<0> {option}")
    assert run(["pipelines", "check"]) == 0
    assert "edits were not checked" in capsys.readouterr().err


@pytest.mark.sample(2)
@pytest.mark.parametrize("name", ["AWS_SECRET_ACCESS_KEY", "PGPASSWORD"])
def test_history_secret_in_a_scenario_job(check, name):
    """The code under test could then change the evidence."""
    write_pipelines()
    write({PROJECT: "version: 1\nhistory: postgresql://ci@db/chaos\nartifacts: s3://b/p\n"})
    assert "warning MP123" not in summary(check())
    edit(NIGHTLY, "\njobs:", f'\nenv: {{X: "${{{{ secrets.{name} }}}}"}}\njobs:')
    assert "warning MP123" in summary(check())


def test_call_of_a_missing_generated_action(check):
    """The project file shows where the repository's root is."""
    write_pipelines()
    write({PROJECT: "version: 1\n"})
    edit(RELEASE, r"\Z", "      - uses: ./.github/actions/chaos-gone\n")
    assert summary(one for one in check() if "chaos-gone" in one["message"]) == ["warning MP132"]


def test_channel_secret_in_a_scenario_job(check, platform):
    """A secret of the routes file must not reach `ci run`, even through the workflow's variables."""
    if platform == "github":
        edit(NIGHTLY, "\njobs:", '\nenv: {X: "${{ secrets.HOOK }}"}\njobs:')
    else:
        edit(AZURE_STEPS, "env:", "env:\n      X: $(HOOK)")
    assert summary(check()) == ["warning MP123"]


def test_required_scenarios_must_run(check, platform):
    """Unlisted files and tags leave out scenarios. A comment silences the warning."""
    write({POLICY: ALL, "more.yaml": Path("chaos-scenarios.yaml").read_text()})
    assert summary(check()) == ["warning MP133"]
    write({POLICY: ALL + "files: [chaos-scenarios.yaml]\n"})
    assert check() == []
    edit(PROJECT, r"\Z", "tags: [rare]\n")
    assert summary(check()) == ["warning MP133"]
    edit(POLICY, "  - ", "  # meshkit-chaos: ignore[scenario-not-run]\n  - ")
    assert check() == []


CHECKOUT = f"steps:\n      - {{uses: 'actions/checkout@{'a' * 40}', with: {{ref: '%s'}}}}"


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("file", "pattern", "replacement", "expected"),
    [
        (RELEASE, "&&(.*)&&", r"||\1||", ["error MP104"]),
        (RELEASE, "'true'", "'true' || inputs.force", ["error MP104"]),
        (RELEASE, "if: (.*)", r"if: |\n      ${{ \1 }}", ["error MP104"]),
        (RELEASE, "if: (.*)", r"if: >\n      ${{ \1 }}", ["error MP104"]),
        (RELEASE, "if: (.*?) && (.*)", r"if: ${{ \1 }} && ${{ \2 }}", ["error MP104"]),
        (RELEASE, "if: (.*?) && (.*)", r"if: ${{ \1 }} && \2", ["error MP104"]),
        (RELEASE, "if: (.*)", r"if: >-\n      ${{ \1 }}", []),
        (RELEASE, "if: (.*)", r"if: |\n      \1", []),
        (RELEASE, "==(.*)==", r"!=\1!=", ["error MP104"]),
        (RELEASE, "'true'", "'true' && (inputs.a || inputs.b == ') || (')", []),
        (
            AZURE_RELEASE,
            "steps",
            "condition: or(always(), eq(dependencies.chaos_release_gate.result, 'Succeeded'))\n    steps",
            ["error MP104"],
        ),
        (RELEASE, "steps:", CHECKOUT % "main", ["error MP122"]),
        (RELEASE, "(?s)(  release:.*)steps:", r"    with: {subject: commit=v1}\n\1" + CHECKOUT % "", ["error MP122"]),
        (RELEASE, "steps:", CHECKOUT % "", []),
        (RELEASE, "steps:", CHECKOUT % "${{ needs.chaos-gate.outputs.commit }}", []),
        (RELEASE, r"\Z", "  tell: {uses: ./.github/workflows/chaos-tell.yml}\n", ["warning MP132"]),
        (RELEASE, "'true'", "true", ["error MP104"]),
        (NIGHTLY, "(ci report.*)", r"\1\n        if: needs.chaos.result == 'success'", ["error MP105"]),
        (NIGHTLY, "(pattern: chaos-results.*)", r"\1\n        if: needs.chaos.result != 'failure'", ["error MP105"]),
        (NIGHTLY, r"(ci recover.*\n.*)", r"\1 && job.status == 'success'", ["error MP105"]),
        (NIGHTLY, "meshkit-chaos ci report", "echo", ["error MP102"]),
        (NIGHTLY, "jobs:", "concurrency: nightly\njobs:", ["error MP112"]),
        (NIGHTLY, "chaos-tell, queue: max", "chaos-tell, cancel-in-progress: true", ["error MP112"]),
        (NIGHTLY, r"pattern: chaos-results-\*", "name: chaos-results-1-1", ["error MP102"]),
        (RELEASE, "(?s)(  release:.*)steps:", r"    with: {digest: tested}\n\1" + CHECKOUT % "main", ["error MP122"]),
        (NIGHTLY, "    needs: chaos\n", "", ["error MP102"]),
        (NIGHTLY, 'name: "chaos-results', 'name: "results', ["error MP102"]),
        (NIGHTLY, r"pattern: chaos-results-\*", "pattern: '*-${{ github.run_attempt }}'", ["error MP102"]),
    ],
)
def test_jobs_must_be_connected_to_the_gate_and_the_results(check, file, pattern, replacement, expected):
    """Naming the gate in a condition is not enough, and the released commit must be the gated one."""
    write_pipelines()
    edit(file, pattern, replacement)
    assert summary(check()) == expected


@pytest.mark.sample(2)
@pytest.mark.parametrize("name", ["leader-kiled", "follower-*"])
def test_policy_must_name_existing_scenarios(check, platform, name):
    """A typo would otherwise show only after the merge."""
    write({POLICY: ALL.replace("*", name)})
    assert summary(check()) == ["error MP134"]


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "keys", ["tags: [nope]", "modules: [nope]", 'scenarios: ["*"], tags: [a]', 'scenarios: ["*"], at_least: 9']
)
@pytest.mark.parametrize("system", ["github", "azure", "gitlab", None])
def test_requirement_must_select_enough_scenarios(check, capsys, system, keys):
    """`ci check` fails on any CI system, unless a comment silences the rule."""
    assert run(["init", "--simulated"]) == 0
    write({POLICY: ALL.replace('scenarios: ["*"]', keys)})
    if system:
        assert run(["pipelines", "init", system, "--install", INSTALL]) == 0
        assert summary(check()) == ["error MP134"]
    assert run(["ci", "check"]) == 4
    assert "MP134" in capsys.readouterr().err
    edit(POLICY, "}", "} # meshkit-chaos: ignore[MP134]")
    assert run(["ci", "check"]) == 0


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("    objectives: [nope]", ["error MP134"]),
        ("    objectives: [converge-writes]", []),
        ("files: [nope/*.yaml]", ["error MP134"]),
        ("files: [./chaos-*.yaml]", []),
        ("exercised_within: {nope: 4d}", ["error MP134"]),
        ("environment_class: nope-*", ["warning MP131"]),
        ("environment_class: simulated-mesh", ["warning MP131"]),
        ("environment_class: simulated-mesh-*", []),
    ],
)
def test_policy_that_no_build_can_meet(check, line, expected):
    """The gate would be closed from the merge on."""
    assert run(["init", "--simulated"]) == run(["pipelines", "init", "github", "--install", INSTALL]) == 0
    edit(POLICY, r"\Z", f"{line}\n")
    assert summary(check()) == expected


@pytest.mark.sample(2)
@pytest.mark.parametrize("system", ["github", "azure"])
def test_deleted_nightly_pipeline(check, system):
    """The gate would get no more results."""
    assert run(["init", "--simulated"]) == run(["pipelines", "init", system, "--install", INSTALL]) == 0
    next(Path().rglob("chaos-nightly.yml")).unlink()
    assert summary(check()) == ["warning MP132"]


@pytest.mark.sample(2)
@pytest.mark.parametrize(("stages", "expected"), [("build, deploy", ["warning MP132"]), ("test, deploy", [])])
def test_gitlab_stages_must_include_that_of_the_chaos_jobs(check, stages, expected):
    """The two settings are in different files."""
    assert run(["init", "--simulated"]) == run(["pipelines", "init", "gitlab", "--install", INSTALL]) == 0
    edit(".gitlab-ci.yml", r"\Z", f"stages: [{stages}]\n")
    assert summary(check()) == expected


def test_compare_job_uploads_all_results(check, platform):
    """The artifact is the whole output directory."""
    assert run(["pipelines", "init", platform, "--force", "--compare=simulated-mesh.yaml"]) == 0
    assert re.search(r"(path|publish): chaos-compare[,\n]", next(Path().rglob("chaos-compare.yml")).read_text())
    assert check() == []


@pytest.mark.sample(1)
@pytest.mark.parametrize("called", [GATE, ".github/workflows/chaos-tell.yml"])
def test_caller_must_grant_the_permissions_of_the_workflow(check, called):
    """The hint has all the permissions that the called workflow needs."""
    write_pipelines()
    for granted in ("{}", "{contents: read}", "{contents: write}"):
        write({OWN: f"jobs:\n  a:\n    uses: ./{called}\n    secrets: inherit\n    permissions: {granted}\n"})
        found = check()
        assert summary(found) == ["warning MP132"]
        edit(OWN, "permissions.*", quoted(*found)[0])
        assert check() == []
    edit(OWN, "permissions.*", "permissions: write-all")
    assert check() == []
