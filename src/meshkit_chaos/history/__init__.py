"""Stores results for good, and answers queries about them. Start with ``model`` for the values, and ``store`` for importing.

An invocation's log, journals and samples are packed into a bundle, whose name contains its digest, and its results into a small
permanent record. Files are only added, repaired or marked as dropped, so remotes can be synchronised in any order. A record's
name has enough keys for a job to choose what it needs.

The index holds the same values as the records, and other packages read it through ``HistoryReader``. Each invocation is one
transaction. Of several copies of an invocation, the one with the highest ``InvocationRecord.rank`` counts. ``timeline`` defines
"the same build", "first bad" and "last good" for every package.
"""
