"""Turn validated files into frozen values, with every default filled in."""
