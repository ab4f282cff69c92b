"""A fake API server for what the real test cluster cannot show: Chaos Mesh, jumps of the clock, and broken watches.

Its pods are simulated members. Its responses follow recordings of Kubernetes 1.36 with Chaos Mesh.
"""
