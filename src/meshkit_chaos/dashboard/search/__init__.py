"""The dashboard's search page, which finds scenarios, builds, runs and other items by keyword."""
