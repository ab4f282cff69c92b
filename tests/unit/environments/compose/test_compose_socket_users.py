"""A copy of a service that can use the Docker API must not act on the team's own stack."""

import pytest

from meshkit_chaos.environments.kinds.compose.engine.containers import Container
from meshkit_chaos.environments.kinds.compose.survey.socket_users import (
    find_label_readers,
    find_socket_users,
    reject_socket_users,
)

ADDRESS = "unix:///srv/engine/api"


def model_with(source, **keys):
    backup = {"volumes": [{"type": "bind", "source": source, "read_only": True}], **keys}
    return {"name": "shop", "services": {"backup": backup, "db": {"labels": {"backup": "yes"}}}}


def container_with(labels, *sources):
    return Container({"Name": "/theirs", "Config": {"Labels": labels}, "Mounts": [{"Source": one} for one in sources]})


@pytest.mark.parametrize(
    ("source", "found"),
    [
        ("/var/run/docker.sock", True),
        ("/var/run", True),
        ("/srv/engine/api", True),
        ("/desktop/.docker/run/docker.sock", True),
        ("/", False),
        ("/var/run/postgresql", False),
        ("", False),
    ],
)
def test_mounts_of_the_socket_are_found_on_both_sides(source, found):
    """A service without replicas does not count."""
    assert bool(find_socket_users(model_with(source), ADDRESS)) == found
    assert bool(list(find_label_readers(model_with(""), [container_with({}, source)], ADDRESS))) == found
    assert not find_socket_users(model_with(source, scale=0), ADDRESS)


@pytest.mark.parametrize(("shared", "rejected"), [((), True), (("/srv/other",), True), (("/srv/engine/api",), False)])
def test_a_mount_of_the_socket_must_be_listed(shared, rejected):
    """The copy could act on any container, whichever are running now."""
    assert bool(list(reject_socket_users(find_socket_users(model_with("/srv/engine/api"), ADDRESS), shared=shared))) == rejected


def test_copies_without_labels_are_not_taken_for_the_teams_containers():
    """A CI runner that mounts the socket must not block every project."""
    assert not list(find_label_readers({"services": {"db": {}}}, [container_with({}, "/var/run/docker.sock")], ADDRESS))
