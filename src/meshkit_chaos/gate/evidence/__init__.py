"""What the gate reads from the history and from git. Start with ``gathering``."""
