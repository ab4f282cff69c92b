"""Builds the commits of a git repository in temporary worktrees, and caches the builds."""
