"""Builders for escaped SVG elements.

Horizontal positions are in percent and vertical ones in pixels, so one chart fits a desktop, a phone and paper without scaling
its text. Colours and strokes come from CSS classes, and there are no inline styles.
"""

from functools import lru_cache

from markupsafe import Markup, escape

from meshkit_chaos.base.escaping import escape_unprintable


def element(tag: str, *children: Markup | str, **attributes: object) -> Markup:
    """Build an SVG element, escaping text children. ``class_`` becomes ``class``, and ``_`` in names becomes a hyphen."""
    parts = [_format_attribute(name, _format_value(value)) for name, value in attributes.items() if value is not None]
    inside = "".join(child if isinstance(child, Markup) else escape(escape_unprintable(child)) for child in children)
    return Markup(f"<{tag}{''.join(parts)}>{inside}</{tag}>")  # noqa: S704  # every part is escaped above


@lru_cache(maxsize=512)  # the same classes and positions repeat often
def _format_attribute(name: str, value: str) -> str:
    """Format an escaped SVG attribute with a leading space, converting its Python name to the SVG name."""
    return f' {name.rstrip("_").replace("_", "-")}="{escape(escape_unprintable(value))}"'


def _format_value(value: object) -> str:
    """Format an attribute value, with at most six significant digits for a float."""
    if isinstance(value, float):
        return f"{value:.6g}"
    return str(value)


def percent(value: float) -> str:
    """Format a horizontal position as a percentage, with three decimals at most, which is finer than a pixel."""
    return f"{value:.3f}".rstrip("0").rstrip(".") + "%"


def group(*children: Markup, **attributes: object) -> Markup:
    return element("g", *children, **attributes)


def rect(x: float, width: float, *, y: float, height: float, class_: str, title: str = "") -> Markup:
    """Build an SVG rectangle. ``x`` and ``width`` are in percent, the rest in pixels, and ``title`` is a tooltip."""
    tip = (element("title", title),) if title else ()
    return element("rect", *tip, x=percent(x), width=percent(max(width, 0.0)), y=y, height=height, class_=class_)


def vertical_line(x: float, *, top: float, bottom: float, class_: str) -> Markup:
    """Build a vertical SVG line at ``x`` percent, from ``top`` to ``bottom`` pixels."""
    return element("line", x1=percent(x), x2=percent(x), y1=top, y2=bottom, class_=class_)


def horizontal_line(x1: float, x2: float, *, y: float, class_: str) -> Markup:
    """Build a horizontal SVG line from ``x1`` to ``x2`` percent, at ``y`` pixels."""
    return element("line", x1=percent(x1), x2=percent(x2), y1=y, y2=y, class_=class_)


def text(content: str, *, x: float, y: float, class_: str, anchor: str = "start", dx: float = 0) -> Markup:
    """Build an SVG text element at ``x`` percent and ``y`` pixels, shifted by ``dx`` pixels."""
    return element("text", content, x=percent(x), y=y, dx=dx or None, text_anchor=anchor, class_=class_)


def drawing(*children: Markup, height: float, label: str, class_: str, role: str = "img") -> Markup:
    """Build a full-width ``<svg>`` element. ``label`` is its alternative text. Use the role "group" if it has links."""
    return element("svg", *children, width="100%", height=height, role=role, aria_label=label, class_=class_)
