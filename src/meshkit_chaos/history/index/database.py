"""The SQLite or PostgreSQL database of a history: connections, schema migration and transactions.

Raises HistoryProblem, with a hint, if the database cannot be opened, was written by a newer version, or needs a driver that is
not installed. SQLite is one file in WAL mode. There, a write transaction holds the only write lock from its start, so what it
has read stays valid. A write transaction is on disk when it ends.
"""

import contextlib
import os
import re
import sqlite3
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.engine import URL, Connection, Engine
from sqlalchemy.exc import DBAPIError, OperationalError, SQLAlchemyError
lazy from alembic import command, config, util

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.index.tables import create_change_triggers, metadata
from meshkit_chaos.history.retry import NO_RETRY, HistoryAway, Retry, one_timeout

SCHEMA_VERSION: Final = "0007"
"""The newest migration."""
_BUSY_TIMEOUT_MS: Final = 60_000
_WAL_RETRY_S: Final = 0.01
_WRITE_OPTION: Final = "meshkit_chaos_writes"
_MIGRATION_LOCK: Final = 0x6D65_7368
"""The id of the advisory lock for migrations. It is arbitrary, but must be the same in every version."""


NOW_QUERIES: Final = {
    "sqlite": "SELECT CAST((julianday('now') - 2440587.5) * 86400000.0 AS INTEGER) * 1000000",
    "postgresql": "SELECT CAST(extract(epoch FROM clock_timestamp()) * 1000 AS BIGINT) * 1000000",
}

_HAS_VERSION: Final = {
    "sqlite": "SELECT 1 FROM sqlite_master WHERE name = 'alembic_version'",
    "postgresql": "SELECT 1 FROM pg_class WHERE relname = 'alembic_version' AND pg_table_is_visible(oid)",
}
_TRANSIENT_CODES: Final = ("08", "25P03", "53300", "57P01", "57P02", "57P03")
"""PostgreSQL's codes for a lost connection, too many connections, and a server that stops or starts."""
_DENIED_CODES: Final = ("25006", "42501")
"""PostgreSQL's codes for a read-only transaction and for a missing privilege."""
_PERMANENT_ERROR_WORDS: Final = ("authentication", "password", "pg_hba", "does not exist", "permission denied", "certificate")
"""Words in a connection error, which has no code, that show that retrying will not help."""

_CHANGE_TOKEN_QUERIES: Final = {
    "sqlite": "PRAGMA data_version",
    "postgresql": "SELECT concat(pg_current_snapshot(), CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() END)",
}
"""The queries for a token that changes with the data.

A replica's snapshot does not show which running transactions have ended, so its replay position is added.
"""


class Database:
    """An open history database with the newest schema.

    ``name`` is its location for messages, without a password. ``retry`` is the policy for callers whose transactions can be
    repeated. ``unlocked``: the database is a SQLite file that is read without locks.
    """

    def __init__(self, engine: Engine, *, name: str, retry: Retry = NO_RETRY, unlocked: bool = False) -> None:
        self._engine = engine
        self._unlocked = unlocked
        self.retry = retry
        self.name = name
        self._read_only = False
        self._watch_lock = threading.Lock()
        self._watch: Connection | None = None
        self._watch_count = 0
        self._file: tuple[int, int, int] | None = None

    @property
    def is_sqlite(self) -> bool:
        return self._engine.dialect.name == "sqlite"

    @property
    def generation(self) -> int:
        """A counter that grows whenever the connection that polls for changes is reopened.

        After that, the database may be a different one.
        """
        return self._watch_count

    def make_read_only(self) -> None:
        """Make all further connections read-only, so that neither our code nor an injected query can write."""
        self._read_only = True
        self._engine.dispose()
        event.listen(self._engine, "connect", _set_sqlite_read_only if self.is_sqlite else _set_postgres_read_only)

    @contextlib.contextmanager
    def reading(self, *, snapshot: bool = True) -> Iterator[Connection]:
        """Open a read transaction with a consistent view of the data.

        A single query needs no ``snapshot``, which saves two round trips.
        """
        level = "REPEATABLE READ" if snapshot or self._read_only else "AUTOCOMMIT"
        options = {} if self.is_sqlite else {"isolation_level": level}
        with (
            self._reject_unlocked_change(),
            self._translate_errors(),
            self._engine.connect().execution_options(**options) as connection,
            connection.begin(),
        ):
            yield connection

    @contextlib.contextmanager
    def _reject_unlocked_change(self) -> Iterator[None]:
        """Raise HistoryProblem if the file changes during a read without locks, which could then mix two states."""
        before = self._unlocked and self._stat().st_mtime_ns
        try:
            yield
        finally:
            if self._unlocked and self._stat().st_mtime_ns != before:
                raise HistoryProblem(f"the history in {self.name} changed while it was being read", hint="try again")

    @contextlib.contextmanager
    def writing(self) -> Iterator[Connection]:
        """Open an atomic write transaction, which is on disk when it ends."""
        if self._read_only:
            raise HistoryProblem(
                f"the history in {self.name} was opened read-only", hint="this is a bug in meshkit-chaos; please report it"
            )
        with (
            self._translate_errors(),
            self._engine.connect().execution_options(**{_WRITE_OPTION: True}) as connection,
            connection.begin(),
        ):
            yield connection

    def state(self) -> str:
        """Return a change token: a string that stays the same only while the data in the database is unchanged.

        Anything that is read after this call is at least as new as the token. SQLite counts the changes of other connections,
        so a dedicated connection is used. PostgreSQL reports the visible transactions of all its databases, so the token may
        change although this data did not, but never the reverse. A replaced SQLite file counts as another database. Raises
        HistoryProblem if the database no longer exists.
        """
        with self._translate_errors(), self._watch_lock:
            self._reconnect_if_replaced()
            try:
                return self._query_change_token()
            except SQLAlchemyError:  # the server may have restarted
                self._close_watch_connection()
                return self._query_change_token()

    def _reconnect_if_replaced(self) -> None:
        """Drop all connections if the SQLite file was replaced, because they would keep reading the old file."""
        if not self.is_sqlite:
            return
        found = self._stat()
        file = found.st_dev, found.st_ino, found.st_mtime_ns if self._unlocked else 0  # without locks, SQLite sees no change
        if file != self._file:
            self._close_watch_connection()
            self._engine.dispose()
            self._file = file

    def _stat(self) -> os.stat_result:
        try:
            return Path(self.name).stat()
        except OSError as error:
            problem = f"the history in {self.name} no longer exists: {error.strerror}"
            raise HistoryProblem(problem, hint="restore it, or recreate it with `meshkit-chaos history rebuild`") from error

    def _query_change_token(self) -> str:
        """Query a token that changes whenever the database's data does, on a connection that is kept for this purpose.

        Each query has its own transaction, because a longer one would always see the same state. SQLite's counter restarts for
        each connection, so the token includes the number of the connection.
        """
        if self._watch is None:
            options = {} if self.is_sqlite else {"isolation_level": "AUTOCOMMIT"}
            self._watch = self._engine.connect().execution_options(**options)
            self._watch_count += 1
        with self._watch.begin():
            return (
                f"{self._watch_count}:{self._watch.exec_driver_sql(_CHANGE_TOKEN_QUERIES[self._engine.dialect.name]).scalar()}"
            )

    def _close_watch_connection(self) -> None:
        """Close the dedicated connection that polls for changes."""
        if self._watch is not None:
            self._watch.invalidate()
            self._watch.close()
            self._watch = None

    def close(self) -> None:
        with self._watch_lock:
            self._close_watch_connection()
        self._engine.dispose()

    @contextlib.contextmanager
    def _translate_errors(self) -> Iterator[None]:
        """Convert SQLAlchemy errors into HistoryProblem."""
        try:
            yield
        except (DBAPIError, SQLAlchemyError) as error:
            raise _to_history_problem(self.name, error) from error


def database_ns(connection: Connection) -> int:
    """Return the database's current time in ns since the epoch, which is the same clock for all clients."""
    return int(connection.exec_driver_sql(NOW_QUERIES[connection.dialect.name]).scalar_one())


def open_sqlite(path: Path) -> Database:
    """Open a SQLite history database, creating the file if necessary. Raises HistoryProblem."""
    if unlocked := _cannot_be_locked(path):
        immutable = URL.create("sqlite", database=path.resolve().as_uri(), query={"uri": "true", "immutable": "1"})
        engine = sa.create_engine(immutable, poolclass=sa.NullPool)  # a reused connection would keep outdated pages
    else:
        engine = sa.create_engine(URL.create("sqlite", database=str(path)), connect_args={"timeout": _BUSY_TIMEOUT_MS / 1000})
        event.listen(engine, "connect", _prepare_sqlite)
        event.listen(engine, "begin", _begin_sqlite)
    return _migrated(Database(engine, name=str(path), unlocked=unlocked))


def _cannot_be_locked(path: Path) -> bool:
    """Return whether a SQLite file is readable, but the lock files beside it neither exist nor can be created."""
    return (
        os.access(path, os.R_OK, effective_ids=True)
        and not os.access(path.resolve().parent, os.W_OK, effective_ids=True)
        and not Path(f"{path.resolve()}-wal").exists()
    )


def open_postgres(url: str, *, retry: Retry = NO_RETRY, area: str = "") -> Database:
    """Open a PostgreSQL history database.

    ``area`` names one project's part of a shared history, which has its own schema. Raises HistoryProblem, also if the driver
    is not installed.
    """
    try:
        import psycopg  # noqa: F401, PLC0415  # for a clear error message
    except ImportError as error:
        raise HistoryProblem(
            "a history in PostgreSQL needs the driver psycopg, which is not installed",
            hint="install the extra meshkit-chaos[postgres]",
        ) from error
    try:
        where = sa.make_url(url).set(drivername="postgresql+psycopg")
    except (SQLAlchemyError, ValueError) as error:
        raise HistoryProblem("the URL of the history is invalid", hint="for example, postgresql://host/database") from error
    timeout = {} if "connect_timeout" in where.query or os.environ.get("PGCONNECT_TIMEOUT") else {"connect_timeout": 30}
    engine = sa.create_engine(
        where, connect_args=timeout, isolation_level="READ COMMITTED", use_native_hstore=False, pool_pre_ping=True
    )
    shown = where.difference_update_query(["password", "sslpassword"])
    name = shown.render_as_string(hide_password=True).replace("+psycopg", "", 1)
    if area:
        try:
            schema = retry(_ensure_project_schema, Database(engine, name=name), area)
        finally:
            engine.dispose()
        options = f"{where.query.get('options', '')} -csearch_path={schema}".strip()
        return open_postgres(where.update_query_dict({"options": options}).render_as_string(hide_password=False), retry=retry)
    return _migrated(Database(engine, name=name, retry=retry))


def _ensure_project_schema(database: Database, area: str) -> str:
    """Return the PostgreSQL schema that holds one project's part (``area``) of a shared history, creating it if needed."""
    with database.reading(snapshot=False) as connection:
        current = str(connection.exec_driver_sql("SELECT current_schema()").scalar())
        schema = re.sub(r"[^a-z0-9_]", "_", f"{'chaos' if current == 'public' else current.lower()[:20]}_{area}")
        if connection.execute(sa.text("SELECT 1 FROM pg_namespace WHERE nspname = :name"), {"name": schema}).scalar():
            return schema
        if not connection.exec_driver_sql("SELECT has_database_privilege(current_database(), 'CREATE')").scalar():
            raise HistoryProblem(
                f"this project needs the schema {schema} in {database.name}, and this user may not create it",
                hint=f"as the owner of the database, run: CREATE SCHEMA {schema} AUTHORIZATION this_user",
            )
    with _migration_transaction(database) as connection:
        connection.exec_driver_sql(f'CREATE SCHEMA IF NOT EXISTS "{schema}"')
    return schema


def _migrated(database: Database) -> Database:
    """Upgrade a database to the newest schema. Closes it and raises HistoryProblem on failure."""
    try:
        database.retry(one_timeout(database.name)(_migrate), database)
    except HistoryProblem:
        database.close()
        raise
    return database


def _prepare_sqlite(connection: Any, _: object) -> None:
    """Configure a SQLite connection for explicit transactions, and for WAL so that readers never wait."""
    connection.isolation_level = None
    _enable_wal(connection)
    for pragma in ("synchronous = FULL", "foreign_keys = ON"):
        connection.execute(f"PRAGMA {pragma}").close()


def _enable_wal(connection: sqlite3.Connection) -> None:
    """Switch a SQLite file to WAL mode, waiting for other processes that do the same.

    SQLite does not apply its busy timeout here: if two connections switch a new file at once, one of them fails immediately.
    """
    clock = SystemClock()
    deadline = clock.monotonic_ns() + _BUSY_TIMEOUT_MS * 10**6
    while True:
        try:
            connection.execute("PRAGMA journal_mode = WAL").close()
        except sqlite3.OperationalError as error:
            if not _is_busy(error) or clock.monotonic_ns() >= deadline:
                raise
            time.sleep(_WAL_RETRY_S)
        else:
            return


def _is_busy(error: BaseException | None) -> bool:
    """Return whether an error means that another connection has locked the SQLite file."""
    return isinstance(error, sqlite3.Error) and error.sqlite_errorname.startswith("SQLITE_BUSY")


def _set_sqlite_read_only(connection: Any, _: object) -> None:
    """Make a new SQLite connection read-only."""
    connection.execute("PRAGMA query_only = ON").close()


def _set_postgres_read_only(connection: Any, _: object) -> None:
    """Make a new PostgreSQL connection read-only."""
    connection.read_only = True


def _begin_sqlite(connection: Connection) -> None:
    """Begin a SQLite transaction, taking the write lock immediately if it is a write transaction.

    SQLite does not queue writers, so one of many can miss its turn for the whole busy timeout. A writer therefore gives up only
    after a timeout in which no other writer committed.
    """
    if not connection.get_execution_options().get(_WRITE_OPTION):
        connection.exec_driver_sql("BEGIN")
        return
    while True:
        seen = connection.exec_driver_sql(_CHANGE_TOKEN_QUERIES["sqlite"]).scalar()
        try:
            connection.exec_driver_sql("BEGIN IMMEDIATE")
        except OperationalError as error:
            if not _is_busy(error.orig) or connection.exec_driver_sql(_CHANGE_TOKEN_QUERIES["sqlite"]).scalar() == seen:
                raise
        else:
            return


def _migrate(database: Database) -> None:
    with database.reading(snapshot=False) as connection:
        found = _schema_version(connection)
    if found == SCHEMA_VERSION:
        return
    if found is not None and found > SCHEMA_VERSION:
        raise HistoryProblem(
            f"the history in {database.name} has schema version {found}, but this version supports only up to {SCHEMA_VERSION}",
            hint="it was written by a newer meshkit-chaos: upgrade, or use another --history",
        )
    try:
        with _migration_transaction(database) as connection:
            if _schema_version(connection) != SCHEMA_VERSION:  # another process may have migrated it
                _upgrade(connection, name=database.name)
    except HistoryProblem as problem:
        if found is None or not _is_denied(problem.__cause__):
            raise
        raise HistoryProblem(
            f"the history in {database.name} has schema version {found}, and this user may not upgrade it to {SCHEMA_VERSION}",
            hint="run `meshkit-chaos history list` once as its owner"
            + (", or copy its directory to a place where you can write" if database.is_sqlite else ""),
        ) from problem


def _is_denied(error: BaseException | None) -> bool:
    """Return whether a database error means that the database is read-only, or that the user lacks a privilege."""
    cause = getattr(error, "orig", None)
    if isinstance(cause, sqlite3.Error):
        return cause.sqlite_errorname.startswith("SQLITE_READONLY")
    return getattr(cause, "sqlstate", "") in _DENIED_CODES


@contextlib.contextmanager
def _migration_transaction(database: Database) -> Iterator[Connection]:
    """Open a write transaction that excludes other schema changes."""
    with database.writing() as connection:
        if not database.is_sqlite:
            connection.execute(sa.select(sa.func.pg_advisory_xact_lock(_MIGRATION_LOCK)))
        yield connection


def _schema_version(connection: Connection) -> str | None:
    """Return the database's Alembic schema version, or None if it has none yet."""
    if not connection.exec_driver_sql(_HAS_VERSION[connection.dialect.name]).scalar():
        return None
    return connection.exec_driver_sql("SELECT version_num FROM alembic_version").scalar()


def _upgrade(connection: Connection, *, name: str) -> None:
    """Create or migrate the tables. Raises HistoryProblem if no migration starts at their version."""
    if not sa.inspect(connection).get_table_names():
        _create_schema(connection)
        return
    settings = config.Config(attributes={"connection": connection})
    settings.set_main_option("script_location", str(Path(__file__).with_name("migrations")).replace("%", "%%"))
    try:
        command.upgrade(settings, "head")
    except util.CommandError as error:
        hint = "to recreate the index, move it away and run `meshkit-chaos history rebuild`"
        raise HistoryProblem(f"the history in {name} cannot be upgraded: {error}", hint=hint) from error


def _create_schema(connection: Connection) -> None:
    """Create all tables of a new index directly, because importing alembic takes longer than creating them."""
    metadata.create_all(connection, checkfirst=False)
    create_change_triggers(connection)
    connection.execute(sa.text("CREATE TABLE alembic_version (version_num VARCHAR(32) NOT NULL PRIMARY KEY)"))
    connection.execute(sa.text("INSERT INTO alembic_version VALUES (:head)"), {"head": SCHEMA_VERSION})


def _is_transient(error: SQLAlchemyError) -> bool:
    """Return whether a database error means that the server is temporarily unavailable."""
    cause = getattr(error, "orig", None)
    code: str | None = getattr(cause, "sqlstate", "")
    if code is None:
        return isinstance(error, OperationalError) and not any(words in str(cause) for words in _PERMANENT_ERROR_WORDS)
    return code.startswith(_TRANSIENT_CODES)


def _to_history_problem(name: str, error: SQLAlchemyError) -> HistoryProblem:
    """Convert a database error into a HistoryProblem with a suitable hint."""
    cause = str(getattr(error, "orig", None) or error).strip().splitlines()[0]
    if _is_transient(error):
        return HistoryAway(
            f"the history in {name} cannot be used: {cause}", hint="check its address, and that its server is running"
        )
    if "locked" in cause or "busy" in cause:
        hint = f"another process has locked it for {_BUSY_TIMEOUT_MS // 1000} s; try again when that process has finished"
    elif "password" in cause:
        hint = "check the user in its address, and the password in PGPASSWORD"
    elif "not a database" in cause or "malformed" in cause:
        hint = "to recreate the index, move it away and run `meshkit-chaos history rebuild`"
    else:
        hint = "check that it exists, that the disk has free space, and that you can write to it"
    return HistoryProblem(f"the history in {name} cannot be used: {cause}", hint=hint)
