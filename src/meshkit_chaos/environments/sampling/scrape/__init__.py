"""Scrapes the members' metrics pages directly. Start with ``scraper``."""
