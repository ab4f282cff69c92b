"""The stored results of earlier invocations: an index of runs, their artifacts, and portable evidence bundles."""
