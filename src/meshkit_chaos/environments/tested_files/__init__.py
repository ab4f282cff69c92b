"""The two lists that say what a run tested: the files of the system, and the files of the test."""
