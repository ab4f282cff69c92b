"""Time and value axes for charts: the mapping of data to positions, ticks at round numbers, and their SVG."""

import math
from dataclasses import dataclass

from markupsafe import Markup

from meshkit_chaos.report.charts import svg
from meshkit_chaos.report.labels import format_number


def nice_step(span: float, *, max_parts: int) -> float:
    """Return the smallest 1, 2 or 5 times a power of ten that divides ``span`` into at most ``max_parts`` parts."""
    if not (span > 0 and math.isfinite(span)):
        return 1.0
    rough = span / max(max_parts, 1)
    power = 10.0 ** math.floor(math.log10(rough))
    return next((factor * power for factor in (1, 2, 5) if factor * power >= rough * (1 - 1e-9)), 10 * power)


def nice_ticks(low: float, high: float, *, max_parts: int) -> tuple[float, ...]:
    """Return round tick values from ``low`` to ``high``, which divide the range into at most ``max_parts`` parts."""
    step = nice_step(high - low, max_parts=max_parts)
    first, last = math.ceil(low / step - 1e-9), math.floor(high / step + 1e-9)
    return tuple(index * step for index in range(first, min(last, first + 4 * max_parts) + 1))


def tick_label(value: float, step: float) -> str:
    """Format a tick value with the decimals that the step needs, or in scientific notation if it is huge or tiny."""
    if value and (abs(value) >= 1e6 or abs(value) < 1e-4):
        return f"{value:.3g}".replace("-", "−")
    return format_number(value, max(0, -math.floor(math.log10(step) + 1e-9)))


@dataclass(frozen=True, slots=True, kw_only=True)
class TimeAxis:
    """A chart axis that maps a period of monotonic time (ns) to 0–100 percent. ``zero`` is the time labelled 0 s."""

    start: int
    end: int
    zero: int

    def __post_init__(self) -> None:
        """Widen an empty or reversed range to one second."""
        if self.end <= self.start:
            object.__setattr__(self, "end", self.start + 10**9)

    def at(self, time: int) -> float:
        """Return the position of a time on the axis in percent, clamped to 0–100."""
        return 100.0 * (min(max(time, self.start), self.end) - self.start) / (self.end - self.start)

    def contains(self, time: int) -> bool:
        return self.start <= time <= self.end

    def ticks(self, max_parts: int = 8) -> tuple[tuple[int, str], ...]:
        """Return the times of the axis ticks, at round numbers of seconds from zero, with their labels."""
        low, high = (self.start - self.zero) / 1e9, (self.end - self.zero) / 1e9
        step = nice_step(high - low, max_parts=max_parts)
        return tuple(
            (self.zero + round(value * 1e9), f"{tick_label(value, step)} s")
            for value in nice_ticks(low, high, max_parts=max_parts)
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class ValueAxis:
    """A vertical chart axis that maps values from ``low`` to ``high`` to pixel positions from ``bottom`` to ``top``."""

    low: float
    high: float
    top: float
    bottom: float

    def at(self, value: float) -> float:
        """Return the y coordinate of a value in pixels, clamped to the axis."""
        clamped = min(max(value, self.low), self.high)
        # Halve the values, because the difference of two huge values may overflow.
        share = (clamped / 2 - self.low / 2) / (self.high / 2 - self.low / 2)
        return self.bottom - share * (self.bottom - self.top)

    def ticks(self, max_parts: int = 3) -> tuple[tuple[float, str], ...]:
        step = nice_step(self.high - self.low, max_parts=max_parts)
        return tuple((value, tick_label(value, step)) for value in nice_ticks(self.low, self.high, max_parts=max_parts))


def fit_value_axis(values: tuple[float, ...], *, top: float, bottom: float) -> ValueAxis:
    """Return an axis that covers all values with a margin. It handles no values, one value, and equal values."""
    finite = [min(max(value, -1e300), 1e300) for value in values if math.isfinite(value)] or [0.0, 1.0]
    low, high = min(finite), max(finite)
    if high - low <= 1e-12 * max(abs(low), abs(high), 1e-300):
        spread = abs(low) * 0.5 or 1.0
        low, high = (low - spread, high + spread) if low else (0.0, 1.0)
    margin = (high - low) * 0.08
    return ValueAxis(low=low - margin, high=high + margin, top=top, bottom=bottom)


def draw_time_grid(axis: TimeAxis, *, top: float, bottom: float) -> list[Markup]:
    return [svg.vertical_line(axis.at(time), top=top, bottom=bottom, class_="grid") for time, _ in axis.ticks()]


def draw_grid(axis: TimeAxis, scale: ValueAxis, *, unit: str = "") -> list[Markup]:
    parts = draw_time_grid(axis, top=scale.top, bottom=scale.bottom)
    for value, label in scale.ticks():
        y = scale.at(value)
        parts.append(svg.horizontal_line(0, 100, y=y, class_="grid"))
        parts.append(svg.text(label + unit, x=0, y=round(y + 4, 1), dx=-7, anchor="end", class_="tick"))
    return parts


def draw_time_labels(axis: TimeAxis, *, y: float) -> list[Markup]:
    """Draw the tick labels of a time axis at height ``y``, keeping the outer ones inside the chart."""
    labels = []
    for index, (time, label) in enumerate(axis.ticks()):
        x = axis.at(time)
        anchor = "start" if x < 3 else "end" if x > 97 else "middle"
        labels.append(svg.text(label, x=x, y=y, anchor=anchor, class_="tick minor" if index % 2 else "tick"))
    return labels


def draw_period(axis: TimeAxis, start: int, end: int, *, y: float, height: float, class_: str, title: str = "") -> Markup:
    """Draw a rectangle that spans the time from ``start`` to ``end``."""
    x = axis.at(start)
    return svg.rect(x, axis.at(end) - x, y=y, height=height, class_=class_, title=title)
