"""``init --from``: an environment and scenarios that are derived from the user's Compose files."""
