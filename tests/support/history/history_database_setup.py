"""Builders, fixtures and sample values for ``test_history_database.py`` and the tests that build on it."""

from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext

from meshkit_chaos.history.index.database import Database
from meshkit_chaos.history.index.tables import metadata


def schema_differences(database: Database) -> list[object]:
    """Return the differences between the database's schema and the table definitions."""
    with database.reading() as connection:
        return list(compare_metadata(MigrationContext.configure(connection), metadata))
