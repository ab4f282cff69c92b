"""The SVG charts of the report, and the axes and marks that the dashboard shares. Start with ``run``."""
