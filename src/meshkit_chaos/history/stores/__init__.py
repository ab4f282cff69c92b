"""Where a history's files are kept: a directory, a git branch or a bucket. ``folder`` has the interface."""
