"""Reports of runs and invocations as console text, JSON, JUnit XML, Markdown and HTML. Start with ``data``, then ``files``.

Import each format from its own module, so that printing text does not load the HTML renderer.
"""
