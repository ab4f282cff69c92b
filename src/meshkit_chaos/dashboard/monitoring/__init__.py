"""Outputs for monitoring tools: Prometheus metrics and alert rules, badges, and a Grafana dashboard."""
