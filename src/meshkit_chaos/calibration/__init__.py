"""Find blind indicators: take every member down, and check that each indicator notices."""
