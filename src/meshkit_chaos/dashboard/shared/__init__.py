"""Code that dashboard pages share: paths, formatting, templates, and grouping by night, release or branch."""
