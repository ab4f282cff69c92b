"""The dashboard page that shows one invocation with all its scenarios."""
