"""The command line of the oracles."""

import argparse


def parse_seeds() -> range:
    parser = argparse.ArgumentParser(description="Compare the product with an oracle, for one seed or for a range.")
    parser.add_argument("start", type=int, help="the first seed")
    parser.add_argument("stop", type=int, nargs="?", help="the seed after the last; without it, only the first is run")
    arguments = parser.parse_args()
    return range(arguments.start, arguments.start + 1 if arguments.stop is None else arguments.stop)
