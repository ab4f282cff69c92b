"""Undoes faults and verifies the result, also after the runner has died.

Start with ``undo``, then ``watchdog`` and ``recover``.

If the run deployed the environment, the teardown is the rollback. In a persistent environment, the faults are reverted, newest
first. A member in the wrong state is restored again, and after a lever times out, its member is watched for as long as the
lever could still act. A rollback needs no disk space, and a second Ctrl-C does not interrupt it. An environment that was never
changed is not reported as rolled back.

The runner dies with the command, and aborts if the watchdog dies. After a takeover by the watchdog, the run loses its verdict,
and the command waits for the rollback and starts the next run. ``recover`` rejects the record of another user; of an earlier
boot, if members do not outlive a reboot; and of an unregistered environment, unless it was attached.
"""
