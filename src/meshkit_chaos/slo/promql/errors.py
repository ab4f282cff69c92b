"""The errors of parsing and evaluating PromQL.

All are ``ValueError`` subclasses without a position. The caller adds the file, line and column.
"""


class PromQLError(ValueError):
    """The text is not a valid query. The message is one sentence that names what was found and what was expected."""


class UnsupportedPromQL(PromQLError):
    """The query is valid PromQL, but outside the supported subset. ``construct`` names the rejected part."""

    def __init__(self, construct: str, hint: str) -> None:
        super().__init__(f"{construct} is not supported; {hint}")
        self.construct = construct
        self.hint = hint


class GrafanaVariableError(PromQLError):
    """The text still contains a dashboard variable, which only Grafana would have replaced."""

    def __init__(self, variable: str, hint: str) -> None:
        super().__init__(f"{variable} is an unfilled Grafana variable; {hint}")
        self.variable = variable


class EvaluationError(ValueError):
    """The query cannot be evaluated over this data, for example because of ambiguous matching or duplicate results.

    The error never counts as a value or as a pass.
    """
