"""Code that dashboard pages share: paths, templates, pagination, and grouping by night."""
