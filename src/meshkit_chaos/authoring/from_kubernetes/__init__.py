"""``init --from KIND/NAME``: an environment and scenarios that are derived from workloads in a Kubernetes cluster."""
