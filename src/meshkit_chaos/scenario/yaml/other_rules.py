"""The type of a lint rule, and the rules for files other than scenario and environment files."""

from typing import Final

from msgspec import Struct

from meshkit_chaos.base.errors import Severity


class Rule(Struct, frozen=True, kw_only=True):
    """A lint rule: its id, name and reason, with an incorrect and a correct example.

    ``severity`` is the default. If a rule can be either an error or a warning, ``reason`` explains when.
    """

    id: str
    name: str
    reason: str
    bad: str
    good: str
    severity: Severity = "error"


OTHER_FILE_RULES: Final = (
    Rule(
        id="MC201", name="unknown-scenario", reason="A test must refer to a scenario that exists.",
        bad="scenario: leader-kiled", good="scenario: leader-killed",
    ),
    Rule(
        id="MC202", name="unknown-objective", reason="A test's expectation must refer to an objective of its scenario.",
        bad="expect: {verdict: fail, objective: converge-one-leder}",
        good="expect: {verdict: fail, objective: converge-one-leader}",
    ),
    Rule(
        id="MC203", name="world-metric",
        reason="A simulated system exports only the built-in series and those that the test defines. A query for any other "
        "metric returns nothing.",
        bad="world: {}  # for a query over my_shards",
        good="world:\n  series:\n    my_shards: {good: 12, bad: 9}",
    ),
    Rule(
        id="MC204", name="world-name", reason="A test must refer only to members, probes and roles that exist.",
        bad="scrapes fail: {members: [etdc-1]}", good="scrapes fail: {members: [etcd-1]}",
    ),
    Rule(
        id="MC205", name="world-series", reason="Each series in a test must be a metric name with exact label values.",
        bad="series: {'sum(my_shards)': {good: 1, bad: 0}}", good="series: {my_shards: {good: 1, bad: 0}}",
    ),
    Rule(
        id="MC206", name="no-expectation", reason="A test without an expectation cannot fail.",
        bad="expect: {}", good="expect: pass",
    ),
    Rule(
        id="MC301", name="only-shadow", severity="warning",
        reason="A gate without a blocking requirement only reports, and never opens.",
        bad="mode: shadow", good="mode: blocking",
    ),
    Rule(
        id="MC302", name="schedule",
        reason="The schedule of the nightly run must be a valid cron expression in a known time zone.",
        bad='nightly: {cron: "0 2 * *"}', good='nightly: {cron: "0 2 * * *", grace: 4h}',
    ),
    Rule(
        id="MC303", name="selects-nothing",
        reason="A requirement must select scenarios by id, tag, module or severity.",
        bad="- id: everything", good='- id: everything\n  scenarios: ["*"]\n  at_least: 12',
    ),
    Rule(
        id="MC304", name="blind-comparison",
        reason="A comparison with earlier releases needs enough `runs`. With too few, no result is statistically significant "
        "at the configured false alarm rate, so a regression is never detected.",
        bad="runs: 1  # with regression: on", good="runs: 3",
    ),
    Rule(
        id="MC305", name="baseline",
        reason="A requirement with `regression: on` needs a baseline, which the policy's `regression` defines.",
        bad="regression: on  # without `regression:` in the policy", good="regression:\n  baseline: {subject: {branch: main}}",
    ),
    Rule(
        id="MC306", name="no-such-class", severity="warning",
        reason="Each result records an environment class: the environment's name, plus a suffix for its kind, size and "
        "platform. `environment_class` in a gate policy therefore usually needs a glob, such as `etcd-lab-*`.",
        bad="environment_class: etcd-lab", good="environment_class: etcd-lab-*",
    ),
    Rule(
        id="MC307", name="not-one-cluster", severity="warning",
        reason="List each cluster by name. With a glob, the gate could not notice that a cluster never reported results.",
        bad='clusters: ["us-*"]', good="clusters: [us-1, us-2]",
    ),
    Rule(
        id="MC308", name="nothing-compared", severity="warning",
        reason="The policy's `regression` defines how to compare builds, but only requirements with `regression: on` are "
        "compared.",
        bad='- {id: all, scenarios: ["*"]}', good='- {id: all, scenarios: ["*"], runs: 5, regression: on}',
    ),
    Rule(
        id="MC309", name="no-such-known-failure", severity="warning",
        reason="An entry of `known_failures` names one objective of one scenario by their ids. Otherwise it has no effect.",
        bad='- {scenario: clock-behind, objective: "consistent-*", reason: two leaders}',
        good="- {scenario: clock-behind, objective: consistent-lease, reason: two leaders}",
    ),
    Rule(
        id="MC310", name="invariant-cannot-block", severity="warning",
        reason="Shadow mode and `objectives` also hide a scenario's consistency checks and `always` objectives, so a build "
        "that loses data or has two leaders could be released. `known_failures` exempts only the objectives that it names.",
        bad="- {id: slow, scenarios: [leader-crashed], mode: shadow}",
        good="known_failures:\n  - {scenario: leader-crashed, objective: converge-one-leader, reason: takes 8 s}",
    ),
    Rule(
        id="MC311", name="override-too-broad",
        reason="An override applies to one objective of one scenario, for one commit or digest, and for a limited time.",
        bad='scenario: "leader-*"', good="scenario: leader-killed\nobjective: converge-one-leader\naccept: {within: 9s}",
    ),
    Rule(
        id="MC312", name="override-self-approved", reason="The author of an override cannot also approve it.",
        bad="author: ann\napprover: ann", good="author: ann\napprover: bo",
    ),
    Rule(
        id="MC313", name="override-expired",
        reason="An override stops applying when it expires. Expired overrides can stay in the file as a record.",
        bad='expires: "2020-01-01"  # a warning', good='expires: "2026-12-01"', severity="warning",
    ),
    Rule(
        id="MC314", name="override-renewed",
        reason="An override that is renewed for the second time or more needs a `second_approver`, who is neither its author "
        "nor its first approver.",
        bad="# a third override of leader-killed, converge-one-leader, on main", good="second_approver: cy",
    ),
    Rule(
        id="MC315", name="nothing-revoked", reason="A revocation with a misspelt id would leave the override in effect.",
        bad="revoked:\n  - {id: slow-laeder, by: bo, reason: it loses writes}",
        good="revoked:\n  - {id: slow-leader, by: bo, reason: it loses writes}",
    ),
    Rule(
        id="MC401", name="without-tls",
        reason="Messages and tokens that are sent to another machine without TLS can be intercepted. For email without a "
        "password, this is a warning.",
        bad="jira: {site: http://jira.example.com}", good="jira: {site: https://jira.example.com}",
    ),
    Rule(
        id="MC402", name="unknown-channel", reason="A route must send to channels that exist.",
        bad="to: [mesh-caht]", good="to: [mesh-chat]",
    ),
    Rule(
        id="MC403", name="channel", reason="A channel needs one complete set of credentials.",
        bad="user: chaos", good="user: chaos\npassword: {env: SMTP_PASSWORD}",
    ),
    Rule(
        id="MC404", name="unused-channel", severity="warning",
        reason="A channel that no route sends to never receives a message.",
        bad="channels: [{id: a, …}, {id: b, …}]\nroutes: [{id: all, to: [a]}]", good="routes: [{id: all, to: [a, b]}]",
    ),
    Rule(
        id="MC405", name="secret-written",
        reason="A secret must be given as a reference to an environment variable or a file. A literal value would be visible "
        "to everyone who can read the routes file or its git history.",
        bad="token: the-token-itself", good="token: {env: SLACK_TOKEN}",
    ),
    Rule(
        id="MC406", name="unknown-owner", reason="A route with a misspelt owner matches nothing.",
        bad="owners: [mesh-taem]", good="owners: [mesh-team]",
    ),
    Rule(
        id="MC407", name="nobody-told", severity="warning",
        reason="First failures, dirty environments, missing nightly runs and a closed gate should be sent to a chat or email "
        "channel. A ticket alone is easy to overlook.",
        bad="occasions: [summary]  # in the only route", good="occasions: [summary, first-failure, environment-dirty]",
    ),
)  # fmt: skip
