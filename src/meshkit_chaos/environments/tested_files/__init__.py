"""The two lists that say what a run tested: the files of the system, and the files of the test.

Nothing guesses which files a program reads. The gate uses the lists to determine whether a run tested its commit, and uses
``content`` to find the other commits that are the same build.
"""
