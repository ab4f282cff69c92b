"""Members that are processes of this machine: its levers, and how it is opened."""
