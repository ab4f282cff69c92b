"""One folder for each kind of channel. Start with ``registry`` and ``protocol``."""
