"""Detection of lasting changes in a scenario's runs: what changed, when, and which builds are suspects."""
