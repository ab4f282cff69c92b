"""A copy of a service that can use the Docker API must not act on the team's own stack."""

from __future__ import annotations

import pytest

from meshkit_chaos.environments.kinds.compose.containers import PROJECT_LABEL, Container
from meshkit_chaos.environments.kinds.compose.engine_socket_users import (
    describe_socket_users,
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
    assert bool(list(describe_socket_users((), [container_with({}, source)], ADDRESS))) == found
    assert not find_socket_users(model_with(source, scale=0), ADDRESS)


@pytest.mark.parametrize(
    ("labels", "rejected"),
    [
        ({PROJECT_LABEL: "shop"}, True),
        ({PROJECT_LABEL: "staging", "backup": "yes"}, True),
        ({"backup": "yes"}, True),
        ({PROJECT_LABEL: "blog", "backup": "no"}, False),
        ({PROJECT_LABEL: "chaos-" + "0" * 26, "backup": "yes"}, False),
    ],
)
def test_only_a_similar_stack_blocks_the_run(labels, rejected):
    """The team may have started its stack under another project name."""
    model = model_with("/srv/engine/api")
    problems = reject_socket_users(find_socket_users(model, ADDRESS), model, [container_with(labels)], shared=())
    assert bool(list(problems)) == rejected
