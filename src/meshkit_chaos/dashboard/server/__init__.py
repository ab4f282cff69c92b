"""The dashboard's HTTP server, which serves the pages, the JSON API, metrics and badges."""
