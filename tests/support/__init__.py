"""Builders, fakes, oracles, fixtures and sample files that tests share, in folders named after the source packages."""
