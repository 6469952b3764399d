"""Formats numbers as Java prints them."""

import math
from decimal import Decimal


def double_text(number: float) -> str:
    """Format a number as Java's `Double.toString` does: 1024.0, but 2.0E7."""
    if not math.isfinite(number):
        return str(Decimal(number))  # NaN, Infinity or -Infinity
    if number == 0 or 1e-3 <= abs(number) < 1e7:
        return repr(number)
    mantissa, _, exponent = f"{Decimal(repr(number)).normalize():E}".partition("E")
    return f"{mantissa}{'' if '.' in mantissa else '.0'}E{int(exponent)}"
