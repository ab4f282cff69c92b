"""Keeps secrets out of logs, reports and stored results. Start with ``redactor``.

An undeclared credential may be an ordinary word, so it is masked only in messages, logs and the settings that are passed to
other programs. Code that compares a recorded plan with a file calls ``comparable``, and code that acts on one restores its
credentials with ``run.rollback.credentials``. The real values are in the environment's state directory, which is never among
the results.
"""
