<?xml version='1.0' encoding='utf-8'?>
<testsuites name="meshkit-chaos" tests="19" failures="1" errors="3" time="64.200">
  <testsuite name="leader-killed" tests="6" failures="0" errors="0" time="21.400" skipped="0">
    <properties>
      <property name="title" value="A new leader after the old one is killed" />
      <property name="verdict" value="pass" />
      <property name="flaky" value="no" />
      <property name="severity" value="high" />
      <property name="owner" value="mesh-team" />
      <property name="subject" value="version=3.5.1, commit=9f2c1e7a, branch=release-3.5" />
      <property name="runs" value="1" />
      <property name="environment class" value="etcd-3" />
      <property name="seed" value="4711" />
      <property name="tool" value="0.1.0" />
    </properties>
    <testcase classname="leader-killed [etcd-3]" name="assumption: steady-state" time="0.000">
      <system-out>repeat 0 (run 01JD0000000000000000000001): pass: leaders was in its band (== 1) for the whole of the baseline, 5.16 s.</system-out>
    </testcase>
    <testcase classname="leader-killed [etcd-3]" name="assumption: fault-bit" time="0.000">
      <system-out>repeat 0 (run 01JD0000000000000000000001): pass: kill bit etcd-2: the member's process is gone. evidence: journal entries 20</system-out>
    </testcase>
    <testcase classname="leader-killed [etcd-3]" name="objective: leader-returns" time="0.000">
      <system-out>repeat 0 (run 01JD0000000000000000000001): pass [1.33–1.6 s, limit 5 s]: leaders was back in its band (== 1) 1.33 s to 1.60 s after the injection; the limit is 5 s. evidence: journal entries 18, 19</system-out>
    </testcase>
    <testcase classname="leader-killed [etcd-3]" name="objective: latency-recovers" time="0.000">
      <system-out>repeat 0 (run 01JD0000000000000000000001): pass [0.48–1.47 s, limit 3 s]: probe-latency was back in its band (&lt;= 0.25) 0.48 s to 1.47 s after the revert; the limit is 3 s. evidence: journal entries 31, 33</system-out>
    </testcase>
    <testcase classname="leader-killed [etcd-3]" name="outcome" time="21.400">
      <system-out>repeat 0 (run 01JD0000000000000000000001): the run completed; 2 objectives met, 2 validity checks passed</system-out>
    </testcase>
    <testcase classname="leader-killed [etcd-3]" name="environment" time="0.000">
      <system-out>clean: no fault remains, and that was verified</system-out>
    </testcase>
    <system-out>both objectives were met
informational, does not affect the verdict: few-failures: fail: failed-proposals was out of its band (&lt;= 0.5) for 12% of the hold phase.</system-out>
  </testsuite>
  <testsuite name="leader-killed-under-load" tests="6" failures="1" errors="0" time="21.400" skipped="0">
    <properties>
      <property name="title" value="A new leader while the mesh is under load" />
      <property name="verdict" value="fail" />
      <property name="flaky" value="no" />
      <property name="severity" value="high" />
      <property name="owner" value="mesh-team" />
      <property name="subject" value="version=3.5.1, commit=9f2c1e7a, branch=release-3.5" />
      <property name="runs" value="1" />
      <property name="environment class" value="etcd-3" />
      <property name="seed" value="4711" />
      <property name="tool" value="0.1.0" />
    </properties>
    <testcase classname="leader-killed-under-load [etcd-3]" name="assumption: steady-state" time="0.000">
      <system-out>repeat 0 (run 01JD0000000000000000000002): pass: leaders was in its band (== 1) for the whole of the baseline, 5.16 s.</system-out>
    </testcase>
    <testcase classname="leader-killed-under-load [etcd-3]" name="assumption: fault-bit" time="0.000">
      <system-out>repeat 0 (run 01JD0000000000000000000002): pass: kill bit etcd-2: the member's process is gone. evidence: journal entries 20</system-out>
    </testcase>
    <testcase classname="leader-killed-under-load [etcd-3]" name="objective: leader-returns" time="0.000">
      <failure message="leaders was back in its band (== 1) only 6.93 s to 7.19 s after the injection; the limit is 5 s." type="objective missed">leaders was back in its band (== 1) only 6.93 s to 7.19 s after the injection; the limit is 5 s.
repeat 0 (run 01JD0000000000000000000002): fail [6.93–7.19 s, limit 5 s]: leaders was back in its band (== 1) only 6.93 s to 7.19 s after the injection; the limit is 5 s. hint: look at the election timeout: the first vote began 4.9 s after the kill evidence: journal entries 18, 19</failure>
    </testcase>
    <testcase classname="leader-killed-under-load [etcd-3]" name="objective: latency-recovers" time="0.000">
      <system-out>repeat 0 (run 01JD0000000000000000000002): pass [0.48–1.47 s, limit 3 s]: probe-latency was back in its band (&lt;= 0.25) 0.48 s to 1.47 s after the revert; the limit is 3 s. evidence: journal entries 31, 33</system-out>
    </testcase>
    <testcase classname="leader-killed-under-load [etcd-3]" name="outcome" time="21.400">
      <system-out>repeat 0 (run 01JD0000000000000000000002): the run completed; leaders was back in its band (== 1) only 6.93 s to 7.19 s after the injection; the limit is 5 s.</system-out>
    </testcase>
    <testcase classname="leader-killed-under-load [etcd-3]" name="environment" time="0.000">
      <system-out>clean: no fault remains, and that was verified</system-out>
    </testcase>
    <system-out>leader-returns: 6.93 s to 7.19 s, the limit is 5 s
informational, does not affect the verdict: few-failures: fail: failed-proposals was out of its band (&lt;= 0.5) for 12% of the hold phase.</system-out>
  </testsuite>
  <testsuite name="leader-paused" tests="6" failures="0" errors="2" time="21.400" skipped="0">
    <properties>
      <property name="title" value="A frozen leader is replaced and rejoins" />
      <property name="verdict" value="inconclusive" />
      <property name="flaky" value="no" />
      <property name="severity" value="high" />
      <property name="owner" value="mesh-team" />
      <property name="subject" value="version=3.5.1, commit=9f2c1e7a, branch=release-3.5" />
      <property name="runs" value="1" />
      <property name="environment class" value="etcd-3" />
      <property name="seed" value="4711" />
      <property name="tool" value="0.1.0" />
    </properties>
    <testcase classname="leader-paused [etcd-3]" name="assumption: steady-state" time="0.000">
      <system-out>repeat 0 (run 01JD0000000000000000000003): pass: leaders was in its band (== 1) for the whole of the baseline, 5.16 s.</system-out>
    </testcase>
    <testcase classname="leader-paused [etcd-3]" name="assumption: fault-bit" time="0.000">
      <system-out>repeat 0 (run 01JD0000000000000000000003): pass: kill bit etcd-2: the member's process is gone. evidence: journal entries 20</system-out>
    </testcase>
    <testcase classname="leader-paused [etcd-3]" name="objective: leader-returns" time="0.000">
      <system-out>repeat 0 (run 01JD0000000000000000000003): pass [1.33–1.6 s, limit 5 s]: leaders was back in its band (== 1) 1.33 s to 1.60 s after the injection; the limit is 5 s. evidence: journal entries 18, 19</system-out>
    </testcase>
    <testcase classname="leader-paused [etcd-3]" name="objective: latency-recovers" time="0.000">
      <error message="probe-latency was back in its band (&lt;= 0.25) 2.66 s to 3.65 s after the revert; the limit is 3 s." type="inconclusive">probe-latency was back in its band (&lt;= 0.25) 2.66 s to 3.65 s after the revert; the limit is 3 s.
repeat 0 (run 01JD0000000000000000000003): inconclusive [2.66–3.65 s, limit 3 s]: probe-latency was back in its band (&lt;= 0.25) 2.66 s to 3.65 s after the revert; the limit is 3 s. hint: a sampling interval of 100 ms or less would have decided it evidence: journal entries 31, 33</error>
    </testcase>
    <testcase classname="leader-paused [etcd-3]" name="outcome" time="21.400">
      <system-out>repeat 0 (run 01JD0000000000000000000003): the run completed; probe-latency was back in its band (&lt;= 0.25) 2.66 s to 3.65 s after the revert; the limit is 3 s.</system-out>
    </testcase>
    <testcase classname="leader-paused [etcd-3]" name="environment" time="0.000">
      <error message="dirty: the rollback did not restore it; etcd-2 is down, and it was up before the fault." type="invalid">dirty: the rollback did not restore it; etcd-2 is down, and it was up before the fault.</error>
    </testcase>
    <system-out>latency-recovers: 2.66 s to 3.65 s, the limit of 3 s lies between
informational, does not affect the verdict: few-failures: fail: failed-proposals was out of its band (&lt;= 0.5) for 12% of the hold phase.</system-out>
  </testsuite>
  <testsuite name="shard-split" tests="1" failures="0" errors="1" time="0.000" skipped="0">
    <properties>
      <property name="title" value="Shards rebalance after a split" />
      <property name="verdict" value="not-run" />
      <property name="flaky" value="no" />
      <property name="severity" value="medium" />
      <property name="owner" value="not stated" />
      <property name="subject" value="version=3.5.1, commit=9f2c1e7a, branch=release-3.5" />
      <property name="runs" value="0" />
    </properties>
    <testcase classname="shard-split [etcd-3]" name="outcome" time="0.000">
      <error message="no run has a result: the environment does not support network partitions" type="not run">no run has a result: the environment does not support network partitions</error>
    </testcase>
    <system-out>the environment does not support network partitions</system-out>
  </testsuite>
</testsuites>
