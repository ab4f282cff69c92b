"""Execution of a plan: a pure state machine, the engine that drives it, a watchdog, and crash recovery."""
