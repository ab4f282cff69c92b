"""One-off actions on a member that several environment kinds share: named levers, and signals to one process."""
