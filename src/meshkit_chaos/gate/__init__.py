"""The release gate: decides from the history, a policy and overrides whether a build may be released.

The gate opens only on evidence of a pass, and every decision lists its reasons.
"""
