"""The SQLite or PostgreSQL database that indexes the stored files, and can be rebuilt from them. Start with ``tables``."""
