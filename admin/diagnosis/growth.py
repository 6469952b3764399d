"""The name that `disk_forecast.py` had in version 0.3, for programs that were written for it."""

from .disk_forecast import Growth, Log, days_until, growth

__all__ = ["Growth", "Log", "days_until", "growth"]
