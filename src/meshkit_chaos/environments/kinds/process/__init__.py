"""Members are processes on this machine. Start with ``driver``, then ``environment``.

Members are started with a marker in their environment variables, so they can be found without recorded pids. A member that
overwrites the marker is found by its log file. Signals are sent through a pidfd after checking the pid and start time, so they
cannot reach another process. A fingerprint uses the command that was launched, not the process title.
"""
