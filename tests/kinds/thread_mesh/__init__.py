"""A whole kind of environment, as small as one can be: its members are threads that answer HTTP. Copy it to add yours."""
