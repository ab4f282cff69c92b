"""Tests of the history database: migrations, compatibility with other versions, and helpful errors."""

import subprocess
import sys
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import HistoryProblem, UsageError
from meshkit_chaos.history.index.database import open_sqlite
from meshkit_chaos.history.opening import open_history_at


@pytest.mark.parametrize("location", ["mysql://x/y", "s3://bucket", "git:.#x"])
def test_unsupported_history_location_is_rejected(location: str) -> None:
    """A location that cannot hold an index is a usage error."""
    with pytest.raises(UsageError):
        open_history_at(location, SystemClock())


def test_reading_does_not_create_a_history(tmp_path: Path, golden) -> None:
    """Reading a missing history is an error, and creates no empty history that the gate could then query."""
    for location in (str(tmp_path / "none"), f"sqlite:///{tmp_path / 'none.sqlite'}"):
        with pytest.raises(HistoryProblem) as raised:
            open_history_at(location, SystemClock())
        assert str(raised.value) == golden
    assert list(tmp_path.iterdir()) == []


def test_help_does_not_import_sqlalchemy() -> None:
    """``--help`` does not import SQLAlchemy, so that it starts quickly."""
    code = "import sys; from meshkit_chaos.cli.app import run; run(['--help']); sys.exit('sqlalchemy' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, check=False, timeout=300).returncode == 0


def test_alembic_is_for_migrations_only(tmp_path: Path) -> None:
    """A history that needs no migration is opened without importing alembic."""
    open_sqlite(tmp_path / "index.sqlite").close()
    code = (
        "import sys; from pathlib import Path; from meshkit_chaos.history.index.database import open_sqlite;"
        "open_sqlite(Path(sys.argv[1])).close(); sys.exit('alembic' in sys.modules)"
    )
    done = subprocess.run(
        [sys.executable, "-c", code, str(tmp_path / "index.sqlite")], capture_output=True, check=False, timeout=60
    )
    assert (done.returncode, done.stderr) == (0, b"")
