"""Acts on a member that several kinds share: the operator's own levers, and signals to one of its processes."""
