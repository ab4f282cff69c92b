"""One module for each change of the schema; ``history.layout.HEAD`` names the newest."""
