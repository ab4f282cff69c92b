"""The two lists that say what a run tested: the files of the system, and the files of the test.

Nothing guesses which files a program reads. The gate uses the lists only to take a pass away, or to carry a failure to another
commit.
"""
