"""Members are processes on this machine. Start with ``driver``, then ``environment``."""
