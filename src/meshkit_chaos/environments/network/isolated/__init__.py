"""A private network of namespaces for local members, whose links can be shaped. Start with ``client``."""
