"""The scenario, environment and project files: their schemas, their lint rules and the frozen models built from them.

Start with ``model``, then ``loading``.

A file that is too large, too deeply nested or full of aliases is rejected before the rest is read. An environment file is
merged with the files that it ``extends`` before it is validated.
"""
