"""The entry point for ``python -m meshkit_chaos``, which runs the command-line interface."""

from meshkit_chaos.cli import main

main()
