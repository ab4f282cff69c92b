"""The built-in fault kinds, which ``faults.catalogue`` lists. Start with ``processes``."""
