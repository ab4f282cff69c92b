"""The rules for documents beside scenarios and environments: tests of scenarios, policies, overrides, routes."""

from __future__ import annotations

from typing import Final

from meshkit_chaos.scenario.rule import Rule

RULES_OF_OTHERS: Final = (
    Rule(
        id="MC201", name="unknown-scenario", reason="A test of a scenario that is not there tests nothing.",
        bad="scenario: leader-kiled", good="scenario: leader-killed",
    ),
    Rule(
        id="MC202", name="unknown-objective", reason="What is expected of an objective that is not there can never come out.",
        bad="expect: {verdict: fail, objective: converge-one-leder}",
        good="expect: {verdict: fail, objective: converge-one-leader}",
    ),
    Rule(
        id="MC203", name="world-metric",
        reason="A world exports only what it is told. A query over anything else is empty there, whatever the scenario is.",
        bad="world: {}  # for a query over my_shards",
        good="world:\n  series:\n    my_shards: {good: 12, bad: 9}",
    ),
    Rule(
        id="MC204", name="world-name", reason="A window about a member, probe or role that is not there changes nothing.",
        bad="scrapes fail: {members: [etdc-1]}", good="scrapes fail: {members: [etcd-1]}",
    ),
    Rule(
        id="MC205", name="world-series", reason="A world's series is one series: a name, and labels given by equality.",
        bad="series: {'sum(my_shards)': {good: 1, bad: 0}}", good="series: {my_shards: {good: 1, bad: 0}}",
    ),
    Rule(
        id="MC206", name="no-expectation", reason="A test that expects nothing cannot fail.",
        bad="expect: {}", good="expect: pass",
    ),
    Rule(
        id="MC301", name="only-shadow", severity="warning",
        reason="A gate in which nothing is blocking reports and never opens.",
        bad="mode: shadow", good="mode: blocking",
    ),
    Rule(
        id="MC302", name="schedule", reason="A nightly that no schedule expects cannot be missed.",
        bad='nightly: {cron: "0 2 * *"}', good='nightly: {cron: "0 2 * * *", grace: 4h}',
    ),
    Rule(
        id="MC303", name="selects-nothing",
        reason="A requirement that says neither scenarios nor tags, modules or a severity would need nothing, or everything.",
        bad="- id: everything", good='- id: everything\n  scenarios: ["*"]\n  at_least: 12',
    ),
    Rule(
        id="MC304", name="blind-comparison",
        reason="With so few runs no result at all, however bad, is significant at the stated rate: the comparison cannot fail.",
        bad="runs: 1  # with regression: on", good="runs: 3",
    ),
    Rule(
        id="MC305", name="baseline",
        reason="What earlier runs a comparison takes must be said once: a key that another one makes pointless is a slip.",
        bad="regression: on  # without `regression:` in the policy", good="regression:\n  baseline: {subject: {branch: main}}",
    ),
    Rule(
        id="MC306", name="no-such-class", severity="warning",
        reason="Runs bear the class that the environment names, and behind it what tells its kind, size and platform apart.",
        bad="environment_class: etcd-lab", good="environment_class: etcd-lab-*",
    ),
    Rule(
        id="MC307", name="not-one-cluster", severity="warning",
        reason="Clusters are named one by one: a glob could not tell that one of them never reported.",
        bad='clusters: ["us-*"]', good="clusters: [us-1, us-2]",
    ),
    Rule(
        id="MC308", name="nothing-compared", severity="warning",
        reason="The policy's `regression` says how to compare. Only requirements that ask for it are compared.",
        bad='- {id: all, scenarios: ["*"]}', good='- {id: all, scenarios: ["*"], runs: 5, regression: on}',
    ),
    Rule(
        id="MC311", name="override-too-broad",
        reason="An override accepts one number of one objective of one scenario, for one commit or digest, and not for long.",
        bad='scenario: "leader-*"', good="scenario: leader-killed\nobjective: converge-one-leader\naccept: {within: 9s}",
    ),
    Rule(
        id="MC312", name="override-self-approved", reason="Who asks for an exception does not grant it.",
        bad="author: ann\napprover: ann", good="author: ann\napprover: bo",
    ),
    Rule(
        id="MC313", name="override-expired", reason="An exception ends on its day. Gone ones stay in the file as its history.",
        bad='expires: "2020-01-01"  # a warning', good='expires: "2026-12-01"', severity="warning",
    ),
    Rule(
        id="MC314", name="override-renewed",
        reason="The second renewal of one exception is a habit: it needs a second approver, another person again.",
        bad="# a third override of leader-killed, converge-one-leader, on main", good="second_approver: cy",
    ),
    Rule(
        id="MC315", name="nothing-revoked", reason="An exception that is ended by a wrong name goes on.",
        bad="revoked:\n  - {id: slow-laeder, by: bo, reason: it loses writes}",
        good="revoked:\n  - {id: slow-leader, by: bo, reason: it loses writes}",
    ),
    Rule(
        id="MC401", name="without-tls",
        reason="What goes to another machine in the clear can be read on the way, its token included. For mail without a "
        "password it is a warning.",
        bad="jira: {site: http://jira.example.com}", good="jira: {site: https://jira.example.com}",
    ),
    Rule(
        id="MC402", name="unknown-channel", reason="A route to nowhere tells nobody.",
        bad="to: [mesh-caht]", good="to: [mesh-chat]",
    ),
    Rule(
        id="MC403", name="channel", reason="Half a credential, or two of them, cannot be used.",
        bad="user: chaos", good="user: chaos\npassword: {env: SMTP_PASSWORD}",
    ),
    Rule(
        id="MC404", name="unused-channel", severity="warning", reason="A channel that no route names hears nothing.",
        bad="channels: [{id: a, …}, {id: b, …}]\nroutes: [{id: all, to: [a]}]", good="routes: [{id: all, to: [a, b]}]",
    ),
    Rule(
        id="MC405", name="secret-written",
        reason="What stands in a file is known to all who read it, and to its history. Only where a secret is may stand there.",
        bad="token: the-token-itself", good="token: {env: SLACK_TOKEN}",
    ),
    Rule(
        id="MC406", name="unknown-owner", reason="A route for an owner who is misspelt matches nothing.",
        bad="owners: [mesh-taem]", good="owners: [mesh-team]",
    ),
    Rule(
        id="MC407", name="nobody-told", severity="warning",
        reason="First failures, dirty environments, missing nightlies and a blocked gate should reach somebody; a ticket alone "
        "waits until it is looked for.",
        bad="occasions: [summary]  # in the only route", good="occasions: [summary, first-failure, environment-dirty]",
    ),
)  # fmt: skip
