"""Hints on which Debian package provides a missing program or system user.

A program is listed if a pack starts it, or if its package has a different name.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

_OF_DEBIAN: Final = {
    "epmd": "rabbitmq-server",  # the server that needs it
    "etcd": "etcd-server",
    "java": "default-jre-headless",
    "mariadb": "mariadb-client",
    "mariadbd": "mariadb-server",
    "nats-server": "nats-server",
    "patroni": "patroni",
    "postgres": "postgresql",
    "rabbitmq-server": "rabbitmq-server",
    "redis-cli": "redis-tools",
    "redis-sentinel": "redis-sentinel",
    "redis-server": "redis-server",
    "zkServer.sh": "zookeeper",
}


_USERS: Final = {"mysql": "mariadb-server", "postgres": "postgresql", "rabbitmq": "rabbitmq-server"}


def how_to_bring(user: str) -> str:
    """Return a hint on which server package to install to get a missing system user."""
    package = f" (Debian and Ubuntu: apt-get install {_USERS[user]})" if user in _USERS else ""
    return f"install the package that creates this user{package}"


def package_of(program: str) -> str:
    """Return the Debian package that provides a program, given by name or path, or an empty string if unknown."""
    return _OF_DEBIAN.get(Path(program).name, "")


def how_to_install(program: str) -> str:
    """Return a hint on how to install a missing program. The caller may append alternatives."""
    package = package_of(program)
    extra = ", or the extra meshkit-chaos[lab]" if Path(program).name == "etcd" else ""
    return f"install it (Debian and Ubuntu: apt-get install {package}{extra})" if package else "install it"
