"""Loading and linting of scenario, environment and test files.

Loaders turn the bytes of a YAML file into frozen values, or report every problem with its file, line and column. They read no
files and execute nothing. This package imports nothing here, so that code that needs only the value types does not pay for
importing the YAML parser.
"""
