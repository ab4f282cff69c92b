"""The `kubernetes` environment kind, whose members are pods.

Pods are observed and reached through the API server. Faults are objects that the cluster reverts by itself.
"""
