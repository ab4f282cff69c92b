"""How `init --from` tells the servers of a Compose project from their clients and tools."""

import pytest

from meshkit_chaos.authoring.from_compose.layout import is_tool, server_of
from meshkit_chaos.authoring.from_compose.services import Service


def make_service(name, image, command):
    unset = {"ports": (), "depends_on": (), "host_names": (), "health_check": "", "health_delay_s": 0}
    flags = {"is_awaited": False, "restarts": False, "is_sidecar": False}
    return Service(name=name, image=image, command=command, settings=command, replicas=1, **unset, **flags)


@pytest.mark.parametrize(
    ("name", "image", "command", "role"),
    [
        ("cache", "redis:8", "", "redis"),
        ("watcher", "redis:8", "redis-sentinel /etc/sentinel.conf", "sentinel"),
        ("store", "quay.io/coreos/etcd:v3.6", "etcd --name store", "etcd"),
        ("door", "quay.io/coreos/etcd:v3.6", "etcd gateway start", "tool"),
        ("seed", "redis:8", "sh -c redis-cli -h cache set a 1", "tool"),
        ("metrics", "oliver006/redis_exporter", "", "tool"),
        ("nightly", "postgres:18", "sh -c while sleep 3600; do pg_dump -h db shop; done", "tool"),
        ("nightly", "mysql:9", "sh -c while sleep 3600; do mysqldump shop; done", "tool"),
        ("nightly", "mongo:8", "sh -c while sleep 3600; do mongodump --host db; done", "tool"),
        ("shop", "example/shop", "python app.py", ""),
    ],
)
def test_the_command_counts_before_the_image(name, image, command, role):
    """A server's image often runs only a client, such as a loop that dumps a database."""
    service = make_service(name, image, command)
    assert ("tool" if is_tool(service) else server_of(service)) == role
