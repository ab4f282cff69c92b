"""Members are pods. Start with ``driver``, then ``environment``."""
