"""Read-only pages that show the gate's answers and the history, served or exported. Start with ``router``, then ``answers``."""
