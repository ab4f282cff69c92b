"""Read-only pages that show the gate's answers and the history, served or exported. Start with ``router``, then ``answers``.

A page is a function from ``DataSources`` and a path to text, so the server and the export show the same page at the same path.
Templates only display values. Overviews use only the index, and a page that needs evidence unpacks it for one reader at a time.

Text from scenarios, targets and logs is untrusted and always escaped. A content security policy allows only styles and scripts
with known digests, and no requests to other hosts.
"""
