"""The dashboard page that shows the result of every scenario in every nightly run."""
