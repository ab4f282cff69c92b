"""The commands, which parse arguments, call the library and print. ``app`` lists them, and the folders follow the sections of
``--help``.
"""

import gc
import sys

from meshkit_chaos.cli.app import run


def reduce_gc_frequency() -> None:
    """Make the cyclic garbage collector run less often, because commands build large, long-lived object trees.

    With Python's default thresholds, garbage collection took a third of the time needed to lint a large file.
    """
    gc.set_threshold(200_000, 20, 100)


def main() -> None:
    """Run the ``meshkit-chaos`` console script and exit."""
    reduce_gc_frequency()
    code = run(sys.argv[1:])
    gc.freeze()  # skips garbage collection at exit, which takes a tenth of a short command's time
    sys.exit(code)
