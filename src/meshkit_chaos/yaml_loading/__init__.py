"""The framework for YAML files: parsing with positions, validation against a grammar, lint rules and error messages."""
