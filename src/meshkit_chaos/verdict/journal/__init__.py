"""The append-only journal and the samples that a run records. Start with ``events``.

Each line has a consecutive ``seq``, a monotonic time and one event. Events are facts, and nothing derived is written. A lock
that dies with its process ensures a single writer. A watchdog or ``recover`` that takes over truncates an incomplete last line
and writes ``writer.changed``. A journal without ``run.finished`` is from a crashed run. Some disk space is reserved, so that a
full disk does not prevent recording the rollback.

Samples are stored beside the journal, in one block for each flush. The journal records each block's digest, so a changed or
missing block is detected. A thread writes the blocks, so that a slow disk does not delay probes.
"""
