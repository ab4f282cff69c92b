"""A decision as text, Markdown, JSON or JUnit XML. The formats share ``wording``."""
