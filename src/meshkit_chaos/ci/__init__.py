"""The jobs of a CI pipeline. Each is a sequence of ordinary commands, which are printed as they run."""
