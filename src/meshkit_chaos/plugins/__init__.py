"""The public names for writing plug-ins. A fault needs only ``meshkit_chaos.faults``."""
