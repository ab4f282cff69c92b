"""Reports of runs, invocations, builds and gate decisions as JUnit XML, JSON, Markdown, HTML and console text.

Import each format from its own module, so that printing a gate decision does not load the HTML renderer.
"""
