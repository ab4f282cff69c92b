"""The scenario, environment and project files: their schemas, their lint rules and the frozen models built from them.

Start with ``model``, then ``loading``.
"""
