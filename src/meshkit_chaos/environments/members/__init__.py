"""What every kind of environment does with its members. Start with ``checks``."""
