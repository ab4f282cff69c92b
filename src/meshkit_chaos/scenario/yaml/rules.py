"""The table of all lint rules, by id.

The CLI and the documentation print this table, and the tests contain a file that violates each rule.
"""

from types import MappingProxyType
from typing import Final

from meshkit_chaos.scenario.yaml.other_rules import OTHER_FILE_RULES, Rule

_TABLE: Final = (
    Rule(
        id="MC001", name="yaml-syntax", reason="The file must be valid YAML.",
        bad="good: >= 1", good='good: ">= 1"',
    ),
    Rule(
        id="MC002", name="duplicate-key",
        reason="YAML parsers disagree about which of two duplicate keys wins, so each key may appear only once.",
        bad="timeout: 2m\ntimeout: 5m", good="timeout: 2m",
    ),
    Rule(
        id="MC003", name="yaml-feature",
        reason="Tags, merge keys, keys that are not strings, undefined aliases and multiple documents are not supported, "
        "because they make a file mean something other than it appears to.",
        bad="<<: *defaults", good="defaults: {owner: mesh-team}",
    ),
    Rule(
        id="MC004", name="document-limit",
        reason="To keep loading fast, a file is limited to 2 MB, 50 levels of nesting and 200,000 values, of which 10,000 may "
        "come from aliases.",
        bad="a: &a [x, x]\nb: [*a, *a]  # and so on", good="b: [x, x]",
    ),
    Rule(
        id="MC005", name="characters",
        reason="A file must be valid Unicode, without control characters or invisible characters that change its meaning.",
        bad="title: a\\x00b  # the character itself", good="title: ab",
    ),
    Rule(
        id="MC006", name="number", reason="NaN, infinity and integers beyond 64 bits are not supported.",
        bad="count: .inf", good="count: 3",
    ),
    Rule(
        id="MC007", name="no-value", reason="A key without a value is usually an unfinished entry or an indentation mistake.",
        bad="objectives:", good="objectives:\n  - converge: one-leader\n    within: 5s",
    ),
    Rule(
        id="MC008", name="text-cut", severity="warning",
        reason="A # after a space starts a comment, so an unquoted string ends there.",
        bad="reason: slower lease, see #4711", good='reason: "slower lease, see #4711"',
    ),
    Rule(
        id="MC011", name="unknown-key",
        reason="An unknown key is an error, because silently ignoring a misspelt key could disable a check.",
        bad="roolback: {within: 20s}", good="rollback: {within: 20s}",
    ),
    Rule(
        id="MC012", name="missing-key", reason="The file format requires this key.",
        bad="- converge: one-leader", good="- converge: one-leader\n  within: 5s",
    ),
    Rule(
        id="MC013", name="wrong-kind",
        reason="Each key expects a specific type, such as a string, a number, a list or a mapping.",
        bad="command: etcd --name a", good="command: [etcd, --name, a]",
    ),
    Rule(
        id="MC014", name="wrong-value", reason="A value must be one of the allowed choices, or within the allowed range.",
        bad="severity: hihg", good="severity: high",
    ),
    Rule(
        id="MC015", name="quantity", reason="Durations, shares and sizes need a unit.",
        bad="within: 5", good="within: 5s",
    ),
    Rule(
        id="MC016", name="name", reason="Names are restricted, because they are used in directory names, labels and commands.",
        bad="id: Leader Killed!", good="id: leader-killed",
    ),
    Rule(
        id="MC017", name="two-spellings", severity="warning",
        reason="Names of owners, modules and tags ignore case, Unicode forms and kinds of white space, but not punctuation or "
        "accents. If you write both `mesh-team` and `Mesh Team`, selecting one of them misses the scenarios with the other.",
        bad="owner: mesh-team  # and in the next scenario: Mesh Team", good="owner: mesh-team  # in both",
    ),
    Rule(
        id="MC101", name="unknown-indicator", reason="Every indicator that a scenario refers to must be defined.",
        bad="- converge: one-leder", good="- converge: one-leader",
    ),
    Rule(
        id="MC102", name="unknown-step",
        reason="`after` must name a fault step, and `revert` must name a fault that is still active.",
        bad="- revert: leader-deis", good="- revert: leader-dies",
    ),
    Rule(
        id="MC103", name="promql",
        reason="A query must be within the supported subset of PromQL. It is never approximated. An unfilled Grafana variable "
        "is an error, except inside a label value, where it is valid PromQL and gives a warning.",
        bad="promql: sum(up", good="promql: sum(up)",
    ),
    Rule(
        id="MC104", name="unknown-metric", reason="A misspelt metric has no samples, so its indicator would always be unknown.",
        bad="promql: sum(etcd_server_is_leadr)", good="promql: sum(etcd_server_is_leader)",
    ),
    Rule(
        id="MC105", name="cannot-fail",
        reason="A query must be able to return both good and bad values. A comparison without `bool`, as in `sum(up) == 3`, "
        "returns nothing instead of a bad value, so put the comparison in `good`. An `alert` expression is the opposite: it "
        "needs such a comparison, or it always fires.",
        bad="promql: sum(up) == 3", good='promql: sum(up)\ngood: "== 3"',
    ),
    Rule(
        id="MC106", name="window-hides-recovery",
        reason="A query over a time range cannot detect a recovery that is faster than the range. A range longer than a "
        "quarter of the time limit is an error in a `converge` or `recover` objective. In a `stay` objective, a long range "
        "gives a warning.",
        bad="promql: rate(errors_total[5m])  # in an objective with within: 30s", good="promql: rate(errors_total[5s])",
    ),
    Rule(
        id="MC107", name="limit-under-two-rounds", reason="A limit shorter than two sampling intervals cannot be measured.",
        bad="within: 200ms  # with samples every 200ms", good="within: 2s",
    ),
    Rule(
        id="MC108", name="no-objectives",
        reason="A scenario needs at least one objective that can fail. Otherwise, it cannot pass.",
        bad="objectives: []", good="objectives:\n  - converge: one-leader\n    within: 5s",
    ),
    Rule(
        id="MC109", name="no-fault",
        reason="`converge` and `recover` objectives measure the time to recover from a fault. A scenario without faults can "
        "use only `stay` objectives.",
        bad="steps:\n  - wait: 2m\nobjectives:\n  - converge: one-leader\n    within: 5s",
        good="steps:\n  - wait: 2m\nobjectives:\n  - stay: one-leader\n    during: hold",
    ),
    Rule(
        id="MC110", name="duplicate-name", reason="Names must be unique, so that they can be distinguished in reports.",
        bad="- converge: one-leader\n- converge: one-leader",
        good="- converge: one-leader\n- converge: one-leader\n  id: again",
    ),
    Rule(
        id="MC111", name="blast-radius",
        reason="A scenario must not target more members at once than its blast radius allows. If overlapping faults choose "
        "their targets at random and only might exceed the limit, `lint` gives a warning instead.",
        bad="target: {count: 2}  # of three, without blast_radius", good="target: {count: 2}\nblast_radius: {members: 2}",
    ),
    Rule(
        id="MC112", name="event-needs-counter",
        reason="An indicator with `kind: event` must be a plain counter, without functions or operators, because its increase "
        "is computed from the counter's raw samples.",
        bad="promql: sum(changes_total)\nkind: event", good="promql: changes_total\nkind: event",
    ),
    Rule(
        id="MC113", name="no-band", reason="An indicator needs a threshold (`good`) that defines which values are good.",
        bad="one-leader: {promql: sum(is_leader)}", good='one-leader: {promql: sum(is_leader), good: "== 1"}',
    ),
    Rule(
        id="MC114", name="unused-indicator", severity="warning",
        reason="An indicator that no scenario uses is never measured.",
        bad='indicators: {unused: {promql: sum(up), good: "== 3"}}', good="objectives:\n  - stay: unused",
    ),
    Rule(
        id="MC115", name="several-series", severity="warning",
        reason="An indicator must be a single number. Whenever its query returns several series, its value is unknown.",
        bad="promql: etcd_server_is_leader", good="promql: sum(etcd_server_is_leader)",
    ),
    Rule(
        id="MC116", name="template", reason="Every template must refer to a known value.",
        bad="url: http://${member.hots}/", good="url: http://${member.host}/",
    ),
    Rule(
        id="MC117", name="fault", reason="A step must name a known fault, and use only that fault's parameters.",
        bad="- fault: kil", good="- fault: kill",
    ),
    Rule(
        id="MC118", name="target", reason="A fault's target must be able to match at least one member.",
        bad="target: {role: leeder}", good="target: {role: leader}",
    ),
    Rule(
        id="MC119", name="probe-schedule",
        reason="A command probe can run at most once per second, because starting a program is slow.",
        bad="probe: {command: [check], every: 100ms}", good="probe: {command: [check], every: 1s}",
    ),
    Rule(
        id="MC120", name="no-steady-state",
        reason="A scenario needs a steady state, to show that the system was healthy before the fault.",
        bad="- id: a  # without steady_state", good="steady_state: {for: 2s, indicators: [one-leader]}",
    ),
    Rule(
        id="MC121", name="unsafe-path", reason="A path must stay inside the directory that it is relative to.",
        bad="logs: [../../etc/passwd]", good="logs: [data/extra.log]",
    ),
    Rule(
        id="MC122", name="environment",
        reason="Each kind of environment has its own keys. For example, processes need a `command`, an attached system needs "
        "`levers` and `observe`, and only a simulated system has `simulated`.",
        bad="kind: process\nsimulated: {election: 1s}", good="kind: simulated\nsimulated: {election: 1s}",
    ),
    Rule(
        id="MC123", name="repeats", reason="`fail_at` cannot be greater than `up_to`, or the scenario could never fail.",
        bad="repeats: {up_to: 2, fail_at: 3}", good="repeats: {up_to: 3, fail_at: 2}",
    ),
    Rule(
        id="MC124", name="timeout", reason="A run whose steps take longer than its timeout would always be aborted.",
        bad="timeout: 10s  # with hold: 30s", good="timeout: 2m",
    ),
    Rule(
        id="MC125", name="hold", severity="warning",
        reason="A fault that ends as soon as it is injected, such as `restart`, cannot be held or reverted. A fault that takes "
        "members out one at a time, such as `membership-surge`, needs a `hold` that says how long each stays out.",
        bad="- fault: restart\n  hold: 5s", good="- fault: restart",
    ),
    Rule(
        id="MC126", name="address", reason="A URL must start with http:// or https://, and a TCP address needs a port.",
        bad="url: localhost:2379/health", good="url: http://localhost:2379/health",
    ),
    Rule(
        id="MC127", name="rounds", reason="The scrape timeout cannot be longer than the scrape interval.",
        bad="metrics: {every: 200ms, timeout: 1s}", good="metrics: {every: 200ms, timeout: 200ms}",
    ),
    Rule(
        id="MC128", name="levers",
        reason="In an attached environment (a system that is already running), every action that injects a fault needs an "
        "action that undoes it, and a check that observes its effect.",
        bad="levers:\n  kill: {do: [docker, kill, x], undo_with: start}  # and no start",
        good="levers:\n  kill: {do: [docker, kill, x], undo_with: start}\n  start: {do: [docker, start, x]}",
    ),
    Rule(
        id="MC129", name="secrets",
        reason="The metrics URL is recorded in the results, so it cannot contain a secret. A secret and a variable cannot "
        "have the same name.",
        bad='metrics: {url: "http://${secret.USER}@host/metrics"}', good='headers: {Authorization: "Bearer ${secret.TOKEN}"}',
    ),
    Rule(
        id="MC130", name="metric-source",
        reason="The settings of a metrics source must not conflict, and must apply to that type of source.",
        bad='prometheus: {url: "https://prom:9090", every: 1s, tenant: team-a}',
        good='prometheus: {url: "https://mimir/prometheus", every: 1s, flavour: mimir, tenant: team-a}',
    ),
    Rule(
        id="MC131", name="unknown-label",
        reason="A misspelt label or value selects no series. Queries are checked against a target's `/metrics` output, live "
        "or saved in a file: an unknown label is an error, and a value that is not currently exported is a warning. A "
        "reference to an undefined probe is an error. "
        "A `job` matcher that matches no directly scraped target is a warning.",
        bad='promql: sum(my_shards{stat="ok"})', good='promql: sum(my_shards{state="ok"})',
    ),
    Rule(
        id="MC132", name="ramp",
        reason="A ramp must change a numeric parameter to a different value, and must finish while the fault is active.",
        bad="- fault: latency\n  with: {delay: 10ms}\n  hold: 5s\n  ramp: {parameter: delay, to: 200ms, over: 10s}",
        good="- fault: latency\n  with: {delay: 10ms}\n  hold: 15s\n  ramp: {parameter: delay, to: 200ms, over: 10s}",
    ),
    Rule(
        id="MC133", name="repeat", severity="warning",
        reason="A `repeat` should run more than once, and its interval should be long enough for its steps.",
        bad="- repeat: 3\n  every: 2s\n  steps: [{wait: 5s}]", good="- repeat: 3\n  every: 5s\n  steps: [{wait: 2s}]",
    ),
    Rule(
        id="MC134", name="cannot-run",
        reason="The scenario cannot run in this environment. `lint` reports this so that you find out before the nightly run.",
        bad="- fault: latency  # in an environment without `network`", good="network: isolated  # in the environment",
    ),
    Rule(
        id="MC135", name="no-such-phase", severity="warning",
        reason="An objective for a phase that the run does not have is never evaluated, so the run cannot pass.",
        bad="steps: [{fault: restart, target: {count: 1}}]\nobjectives: [{stay: one-leader, during: hold}]",
        good="steps: [{fault: restart, target: {count: 1}}, {wait: 5s}]\nobjectives: [{stay: one-leader, during: hold}]",
    ),
    Rule(
        id="MC136", name="spread", severity="warning",
        reason="If repeated runs all inject the fault at the same time, they may all hit the same point of a periodic "
        "activity, such as lease renewal. Set `spread` to vary the injection time, or `spread: 0s` to keep it fixed.",
        bad="repeats: {up_to: 3, fail_at: 2}", good="repeats: {up_to: 3, fail_at: 2}\nspread: 10s",
    ),
    Rule(
        id="MC137", name="own-loopback", severity="warning",
        reason="With `network:`, each member has its own loopback interface, so it cannot reach other members or clients at "
        "127.0.0.1.",
        bad="command: [mesh, --store, 127.0.0.1:23790]  # where the client store listens",
        good="command: [mesh, --store, store:23790]",
    ),
    Rule(
        id="MC138", name="unseen-clients",
        reason="By default, a probe runs inside the member's own network, so it still succeeds when clients are cut off. To "
        "detect such a fault, send the probe from a client with `from`.",
        bad="- fault: partition\n  with: {links: clients}  # measured only by probes",
        good="writes: {probe: {http: {url: …}, from: load}}  # and an objective about it",
    ),
    Rule(
        id="MC139", name="probe-place",
        reason="A probe's `from` must name a client of the environment.",
        bad="probe: {http: {url: …}, from: laod}", good="probe: {http: {url: …}, from: load}  # a name under `clients`",
    ),
    Rule(
        id="MC141", name="binary",
        reason="A native binary must be the first item of a command. A wrapper program in front of it could run a different "
        "file from the one that meshkit-chaos verified. Only a binary with `native: any` can be passed to another program.",
        bad='command: [nice, "${binary.meshkit}"]', good='command: ["${binary.meshkit}", --port, "7946"]',
    ),
    Rule(
        id="MC142", name="connect-only-probe", severity="warning",
        reason="The kernel accepts TCP connections for a process that is frozen or starved. A probe that only connects stays "
        "good during `pause`, `cpu-pressure` and `io-pressure`, although the member does not respond. A scenario that has "
        "only such probes cannot open the release gate.",
        bad="probe: {tcp: {address: …}}  # in a scenario with `fault: pause`",
        good='probe: {tcp: {address: …, send: "PING\\r\\n", expect: PONG}}',
    ),
    Rule(
        id="MC143", name="broken-plugin",
        reason="The file names a fault, an environment kind or a channel of an installed plug-in, but the plug-in cannot be "
        "loaded. Fix or upgrade its package.",
        bad="- fault: hung-restart  # its package fails on import", good="- fault: hung-restart  # its package works",
    ),
    Rule(
        id="MC144", name="workload",
        reason="A workload needs the operations of its model, and requests that use the generated keys and values. Otherwise, "
        "its history could not show an anomaly.",
        bad='add: {tcp: {send: "SADD numbers 1\\r\\n", …}}', good='add: {tcp: {send: "SADD ${key} ${value}\\r\\n", …}}',
    ),
    Rule(
        id="MC145", name="extends",
        reason="`extends` must name a readable environment file by a relative path, without a cycle. `remove` can list only "
        "inherited keys. An abstract file can only be extended.",
        bad="extends: [base.yaml, network.yaml]", good="extends: base.yaml",
    ),
    Rule(
        id="MC146", name="unused-binary", severity="warning",
        reason="Members run a build only through `${binary.NAME}`. If a command names the file by its path instead, `bisect` "
        "and `compare` would run the same file for every commit.",
        bad='command: [python3, "${environment.dir}/app/main.py"]', good='command: [python3, "${binary.app}/main.py"]',
    ),
    Rule(
        id="MC147", name="register-hides-loss",
        reason="`power-loss`, `corrupt-file` and `upgrade` can lose stored data. A register shows that only if it is read "
        "before it is written again, whereas a set shows every lost value.",
        bad="objectives: [{consistent: register}]", good="objectives: [{consistent: register}, {consistent: numbers}]",
    ),
    Rule(
        id="MC148", name="hold-under-limit", severity="warning",
        reason="`converge` tests whether a system recovers while the fault is active. If the fault is reverted before the "
        "limit, a run whose outage lasts until then is inconclusive. Likewise, the revert cuts short a proxy's "
        "`delay` that is not shorter than the hold.",
        bad="hold: 2s  # with {converge: one-leader, within: 5s}", good="hold: 6s",
    ),
    Rule(
        id="MC149", name="alert-rule",
        reason="With `rules`, an indicator's `alert` must name exactly one alert of a readable Prometheus rule file.",
        bad="{rules: alerts.yaml, alert: NoLaeder}", good="{rules: alerts.yaml, alert: NoLeader}",
    ),
    Rule(
        id="MC160", name="unchecked-reload", severity="warning",
        reason="`certificate-rotated` has taken effect once the file is replaced. Without an objective on a `certificate` "
        "probe, a member that never reloads its certificate passes.",
        bad="objectives: [{stay: healthy, during: hold}]",
        good="objectives: [{stay: healthy, during: hold}, {stay: reloaded, during: hold, tolerate: 2s}]",
    ),
    *OTHER_FILE_RULES,
)  # fmt: skip

RULES: Final = MappingProxyType({rule.id: rule for rule in _TABLE})
