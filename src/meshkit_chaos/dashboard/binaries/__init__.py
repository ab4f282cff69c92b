"""The dashboard page that lists the deployed binaries and shows how their sizes changed."""
