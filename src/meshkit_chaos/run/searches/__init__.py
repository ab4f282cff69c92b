"""Commands that choose each run from earlier ones: ``shrink`` reduces a failing scenario, and ``worst`` finds its worst
injection offset.
"""
