"""The names of the retry topics and of the dead-letter topic.

billing.orders.retry.1    records of `orders` that the group `billing` handles again after the first delay
billing.orders.retry.2    ... after the second one
billing.orders.dlq        its dead-letter records

All begin with the group, so that one prefixed rule can permit them. A record keeps its partition number.
"""

import re

NAME = re.compile(r"[a-zA-Z0-9._-]{1,249}")


class RetriesError(Exception):
    """Retries cannot work with these topics or settings."""


def retry_topic(group: str, source: str, level: int) -> str:
    return f"{group}.{source}.retry.{level}"


def dead_letter_topic(group: str, source: str) -> str:
    return f"{group}.{source}.dlq"


def require_names(group: str, source: str) -> None:
    """Raise RetriesError if the group and the source topic would give the retry topics invalid names."""
    longest = retry_topic(group, source, 10)
    if not NAME.fullmatch(longest):
        raise RetriesError(
            f"{longest!r} is not a valid topic name: use at most 249 letters, digits, dots, dashes and underscores"
        )
