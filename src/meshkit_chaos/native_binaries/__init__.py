"""Native binaries: classifying files with evidence, building them, and running exactly the copy that was verified."""
