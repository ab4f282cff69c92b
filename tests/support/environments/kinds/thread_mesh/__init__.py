"""A minimal but complete environment kind, whose members are threads that serve HTTP. Copy it to add your own."""
