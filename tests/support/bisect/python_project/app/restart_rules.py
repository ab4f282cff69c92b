"""The module in which tests plant a regression."""

RECOVERS = True
