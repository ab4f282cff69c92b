"""The fixtures of the real Kubernetes cluster."""

from tests.support.environments.cluster.cluster_fixtures import cluster, namespace, started_cluster, whole_cluster

__all__ = ["cluster", "namespace", "started_cluster", "whole_cluster"]
