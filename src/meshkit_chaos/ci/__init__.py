"""Continuous integration: ``jobs`` does the work of each CI job, and ``pipelines`` generates and checks the files that start
them.
"""
