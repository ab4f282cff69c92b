"""The fixtures of the real container engines."""

from tests.support.environments.compose.compose_fixtures import corner, engine, started_docker, started_podman

__all__ = ["corner", "engine", "started_docker", "started_podman"]
