"""Actions on pods. Each module implements one mechanism, with its verification and its revert."""
