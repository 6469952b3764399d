"""Parses command lines as Kafka's tools do: `--name value`, `--name=value`, `-name`, and unambiguous prefixes of names."""

import re
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

OPTION = re.compile(r"--?([A-Za-z][^=]*)(?:=(.*))?", re.DOTALL)
INTEGER = re.compile(r"[+-]?[0-9]{1,19}")
INT32_MAX = 2**31 - 1
INT64_MAX = 2**63 - 1
NO_ZOOKEEPER = "quorumlog has no ZooKeeper; name a broker with --bootstrap-server HOST:PORT"


class UsageError(Exception):
    """The command line is wrong. Nothing has been changed."""


class Option(NamedTuple):
    """A command-line option of a wrapper.

    `value` names its value in the help: empty for a flag, and in brackets if it is optional.
    """

    name: str
    value: str
    help: str
    aliases: tuple[str, ...] = ()
    is_repeatable: bool = False


HELP = Option("help", "", "Print this text.", ("h",))
VERSION = Option("version", "", "Print the version of Kafka's tools that this one follows.")


class Syntax(NamedTuple):
    """The options and arguments that a wrapper accepts.

    `refused` has the remedy for some options of Kafka's tool that the wrapper lacks, and `remedy` is for all others. `words`
    describes the arguments that are not options, if it has any.
    """

    summary: str
    options: Sequence[Option]
    remedy: str
    refused: Mapping[str, str] = {}
    words: str = ""

    def help_text(self, name: str) -> str:
        """Return the text for --help."""
        lines = [" ".join(filter(None, ("Usage:", name, self.words, "OPTIONS"))), "", self.summary, ""]
        for option in (*self.options, HELP, VERSION):
            spellings = ", ".join(map(_dashed, (option.name, *option.aliases)))
            lines += [f"  {spellings} {option.value}".rstrip(), f"      {option.help}{' Repeatable.' * option.is_repeatable}"]
        return "\n".join([*lines, "", f"This is quorumlog's wrapper, and has only these options; {self.remedy}."])


class Arguments:
    """A parsed command line: the values of each option by its main name, and the other words. Methods raise UsageError."""

    def __init__(self, given: Sequence[tuple[str, str]], words: Sequence[str]) -> None:
        self.given = given  # names and values, in the order of the command line
        self.words = words

    def __contains__(self, name: str) -> bool:
        return any(given == name for given, _ in self.given)

    def values(self, name: str) -> list[str]:
        return [value for given, value in self.given if given == name]

    def value(self, name: str) -> str | None:
        return next(iter(self.values(name)), None)

    def required(self, name: str) -> str:
        value = self.value(name)
        if not value:
            raise UsageError(f"--{name} is missing" if value is None else f"--{name} is empty")
        return value

    def integer(self, name: str, least: int, most: int = INT32_MAX) -> int | None:
        value = self.value(name)
        return None if value is None else integer(f"--{name}", value, least, most)

    def pairs(self, name: str) -> dict[str, str]:
        """Return the values of an option of the form NAME=VALUE. No error repeats one, because it may be a secret."""
        pairs = [text.partition("=") for text in self.values(name)]
        if not all(key.strip() and equals for key, equals, _ in pairs):
            raise UsageError(f"--{name} needs NAME=VALUE")
        return {key.strip(): value for key, _, value in pairs}

    def at_most_one(self, names: Collection[str]) -> str | None:
        """Return which of these options is given, or None. They exclude each other."""
        chosen = [name for name in names if name in self]
        if len(chosen) > 1:
            raise UsageError(f"--{chosen[0]} and --{chosen[1]} exclude each other")
        return next(iter(chosen), None)

    def exactly_one(self, names: Collection[str]) -> str:
        """Return which of these options is given."""
        chosen = self.at_most_one(names)
        if chosen is None:
            raise UsageError(f"give one of {', '.join(map(_dashed, names))}")
        return chosen

    def action(self, options_of: Mapping[str, Collection[str]]) -> str:
        """Return the one action that is given, such as `list`, and refuse the options that belong only to other actions."""
        action = self.exactly_one(options_of)
        for name, _ in self.given:
            if name not in options_of[action] and any(name in options for options in options_of.values()):
                raise UsageError(f"--{name} cannot be used with --{action}")
        return action


def parse(syntax: Syntax, words: Sequence[str]) -> Arguments:
    """Parse the words after the name of a wrapper. Raises UsageError."""
    options = {name: option for option in (*syntax.options, HELP, VERSION) for name in (option.name, *option.aliases)}
    given: list[tuple[str, str]] = []
    others: list[str] = []
    rest = list(words)
    while rest:
        word = rest.pop(0)
        match = OPTION.fullmatch(word)
        if match is None:
            if word.strip() and not syntax.words:  # a backslash before a blank leaves a blank word
                previous = f" after --{given[-1][0]}" if given else ""
                shown = "" if "=" in word else f" {word!r}"  # it may be the rest of a secret that lacks quotes
                raise UsageError(f"the argument{shown}{previous} belongs to no option")
            others += [word] if word.strip() else []
            continue
        option = _option_named(match[1], options, syntax)
        value = match[2]
        if value is not None and not option.value:
            raise UsageError(f"--{option.name} takes no value")
        if value is None and option.value.startswith("["):
            value = rest.pop(0) if rest and not rest[0].startswith("-") else ""
        elif value is None and option.value:
            if not rest or (rest[0].startswith("--") and rest[0][2:].partition("=")[0] in options):
                raise UsageError(f"--{option.name} needs a value: {option.value}")
            value = rest.pop(0)
        if option.value and not option.is_repeatable and any(name == option.name for name, _ in given):
            raise UsageError(f"--{option.name} is given more than once")
        given.append((option.name, value or ""))
    return Arguments(given, others)


def integer(name: str, text: str, least: int, most: int = INT32_MAX) -> int:
    """Parse the value of an option or a property as a whole number. Raises UsageError."""
    if not INTEGER.fullmatch(text.strip()) or not least <= int(text) <= most:
        raise UsageError(f"{name} is {text!r}; expected a whole number from {least} to {most}")
    return int(text)


def boolean(name: str, text: str) -> bool:
    """Parse the value of a property as true or false. Raises UsageError."""
    word = text.strip().lower()
    if word not in ("true", "false"):
        raise UsageError(f"{name} is {text!r}; expected true or false")
    return word == "true"


def _option_named(name: str, options: Mapping[str, Option], syntax: Syntax) -> Option:
    """Return the option that has this name, or else the only one whose name begins so. Raises UsageError."""
    if name in options:
        return options[name]
    refused = {"zookeeper": NO_ZOOKEEPER, **syntax.refused}
    longer = [name] if name in refused else [known for known in (*options, *refused) if known.startswith(name)]
    meant = sorted({options[known].name if known in options else known for known in longer})
    if len(meant) > 1:
        raise UsageError(f"{_dashed(name)} is ambiguous: it begins {', '.join(map(_dashed, meant))}")
    if meant and meant[0] in options:
        return options[meant[0]]
    raise UsageError(f"{_dashed(name)} is not supported; {refused[meant[0]] if meant else syntax.remedy}")


def _dashed(name: str) -> str:
    return f"-{name}" if len(name) == 1 else f"--{name}"
