"""Members that are processes of this machine: its keys, and what it can do."""
