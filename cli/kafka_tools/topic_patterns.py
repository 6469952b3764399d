"""Translates a regular expression of Java for the names of topics into a subscription of librdkafka.

librdkafka uses POSIX's syntax, in which `\\d` is the letter d. Names of topics have few characters, so each class and each escape
is replaced by a list of those that it matches.
"""

import re
import string

from quorumlog.cli.kafka_tools.arguments import UsageError

NAME_CHARACTERS = f"{string.ascii_letters}{string.digits}._-"  # a dash at the end of a list is no range
CLASS_OR_ESCAPE = re.compile(r"\[\^?\]?(?:\\.|[^\]\\])*\]|\\.")
LAZINESS = re.compile(r"(?<=[*+?}])\?")  # it has no effect when the whole name must match


def subscription_for(pattern: str) -> str:
    """Return the subscription to the topics whose whole name matches the pattern. Raises UsageError."""

    def listed(match: re.Match[str]) -> str:
        characters = "".join(character for character in NAME_CHARACTERS if re.fullmatch(match[0], character))
        if not characters:
            raise UsageError(f"{match[0]} in --include is not supported: it matches no character of a topic's name")
        return f"[{characters}]"

    try:
        re.compile(pattern)
        translated = CLASS_OR_ESCAPE.sub(listed, pattern).replace("(?:", "(")
    except re.error as error:
        raise UsageError(f"--include {pattern!r} is not a regular expression: {error}") from error
    if "(?" in translated:
        raise UsageError("flags and lookarounds, which begin with (?, are not supported in --include")
    return f"^({LAZINESS.sub('', translated)})$"
