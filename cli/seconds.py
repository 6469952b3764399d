"""The type of options that take a time in seconds."""

import math
from typing import Any

import click


class AnySeconds(click.types.FloatParamType):
    """A click parameter type for seconds, given as a number or as a duration with a unit such as 5m."""

    name = "duration"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        try:
            seconds = float(value)
        except ValueError:
            from quorumlog.admin.units import duration_ms  # not needed by --help

            try:
                seconds = duration_ms(value) / 1000
            except ValueError:
                self.fail(f"{value!r} is neither a number of seconds nor a duration such as 90s, 15m or 2h", param, ctx)
        if math.isnan(seconds):  # it would pass every check of a range
            self.fail(f"{value!r} is not a duration", param, ctx)
        return super().convert(seconds, param, ctx)


class Seconds(AnySeconds, click.FloatRange):
    """A click parameter type for seconds or a duration such as 5m, limited to a range that the help shows."""
