"""The web dashboard for the history of runs, served over HTTP or exported as static files.

Each page has its own subpackage, and ``site`` maps paths to pages. Nothing in this package writes to the history.
"""
