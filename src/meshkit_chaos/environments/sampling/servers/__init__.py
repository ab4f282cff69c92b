"""Reads samples from Prometheus or Grafana. Start with ``poller``."""
