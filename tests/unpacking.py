"""Archive extraction with ``tar``. ``tarfile`` cannot extract safely before Python 3.11.4, and Debian 12 has 3.11.2."""

from __future__ import annotations

import subprocess
from pathlib import Path


def untar(archive: Path, folder: Path) -> None:
    subprocess.run(["tar", "--no-same-owner", "-xf", archive, "-C", folder], check=True)
