"""Regular expressions of JSON Schema, which are those of ECMA-262, translated for RE2.

Clients choose both expression and text, and RE2 needs linear time. For that it lacks look-around and back-references: such a
pattern is valid, but nothing is known about what it matches.
"""

import re
import warnings
from functools import lru_cache

import re2

PATTERNS_MAX = 1_000  # that are kept compiled
REPEATS_MAX = 1_000  # RE2's limit for `{n}`
PROPERTIES_MAX = 100  # `\p{...}` in one pattern: each takes RE2 much time and memory
CHOICES_MAX = 10_000  # in one pattern: the time to compile it can be their square, and RE2 blocks all threads meanwhile
PROPERTY = re.compile(r"\\[pP]\{\w+\}")
ESCAPE = (
    r"\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}|\\u[0-9a-fA-F]{4}|\\u\{[0-9a-fA-F]{1,6}\}|\\x[0-9a-fA-F]{2}"
    r"|\\[pP]\{[\w=]+\}|\\c[A-Za-z]|\\0[0-7]{0,2}|\\."
)
REPEAT = r"\{\d++(?:,\d*+)?\}"  # without backtracking: a match of Python's blocks all threads
TOKEN = re.compile(rf"\[(?:[^\]\\]|\\.)*+\]?|\(\?<?[=!]|\(\?<[\w$]+>|\\k<[\w$]+>|{REPEAT}|{ESCAPE}|.", re.DOTALL)
IN_CLASS = re.compile(rf"{ESCAPE}|.", re.DOTALL)
SPACES = r"\t-\r \x{a0}\x{1680}\x{2000}-\x{200a}\x{2028}\x{2029}\x{202f}\x{205f}\x{3000}\x{feff}"
NO_SPACES = (
    r"\x00-\x08\x0e-\x1f!-\x9f\xa1-\x{167f}\x{1681}-\x{1fff}\x{200b}-\x{2027}\x{202a}-\x{202e}\x{2030}-\x{205e}"
    r"\x{2060}-\x{2fff}\x{3001}-\x{fefe}\x{ff00}-\x{10ffff}"
)
SETS = {r"\s": SPACES, r"\S": NO_SPACES} | {name: name for name in (r"\d", r"\D", r"\w", r"\W")}
CONTROLS = {"t": 9, "n": 10, "v": 11, "f": 12, "r": 13, "b": 8}
CATEGORIES = {
    "Letter": "L", "Lowercase_Letter": "Ll", "Uppercase_Letter": "Lu", "Mark": "M", "Number": "N", "Decimal_Number": "Nd",
    "Punctuation": "P", "Symbol": "S", "Separator": "Z", "Control": "Cc",
}  # fmt: skip
KEPT = (r"\b", r"\B", r"\A", r"\z")  # the last two are Java's, and errors in ECMA-262 with Unicode


@lru_cache(maxsize=PATTERNS_MAX)
def regex_of(pattern: str) -> re2._Regexp | None:
    """Compile an ECMA-262 pattern with RE2. Return None if it is invalid, too large, or cannot be translated exactly."""
    translation = _Translation(pattern)
    is_small = len(PROPERTY.findall(translation.text)) <= PROPERTIES_MAX and translation.choices <= CHOICES_MAX
    return _compiled(translation.text) if translation.is_exact and is_small else None


def is_pattern(pattern: str) -> bool:
    """Return whether the pattern has the syntax of ECMA-262. A pattern that is too large to be compiled passes."""
    translation = _Translation(pattern)
    if translation.choices > CHOICES_MAX:
        return True
    text = PROPERTY.sub(r"\\w", translation.text)
    return _compiled(re.sub(rf"(?<!\\x){REPEAT}", _once, text)) is not None


def is_python_pattern(pattern: str) -> bool:
    """Return whether Python's `re` compiles the pattern.

    Validators in Python and Java accept such patterns, too. Compiling a character class can take milliseconds.
    """
    try:
        with warnings.catch_warnings(action="ignore"):
            re.compile(pattern)
    except re.error, RecursionError, OverflowError, ValueError:
        return False
    return True


def _once(repeat: re.Match[str]) -> str:
    """Replace a repetition `{m,n}` with `{1}` for a syntax check, or with an invalid one if m exceeds n.

    RE2 limits the product of nested repetitions.
    """
    least, _, most = repeat[0][1:-1].partition(",")
    return "{2,1}" if most and float(least) > float(most) else "{1}"


@lru_cache(maxsize=PATTERNS_MAX)
def _is_known(unicode_property: str) -> bool:
    """Return whether RE2 supports this Unicode property."""
    return _compiled(unicode_property) is not None


def _compiled(text: str) -> re2._Regexp | None:
    options = re2.Options()
    options.log_errors = False
    options.never_capture = True
    try:
        return re2.compile(text, options)
    except re2.error, UnicodeEncodeError:
        return None


def _choices(tokens: list[str]) -> int:
    """Count the alternatives and optional parts that a pattern has if its repetitions are written out."""
    # the counts of the open groups, and of the part that a repetition would repeat
    groups = [0]
    last = 0
    for token in tokens:
        inner = 0
        if token[0] == "(":
            groups.append(0)
        elif token == ")" and len(groups) > 1:
            inner = groups.pop()
        elif token in ("?", "*", "|"):
            inner = 1
        elif token[0] == "{" and token != "{":
            counts = [int(min(float(count or 0), REPEATS_MAX)) for count in token[1:-1].split(",")]
            inner = min(last * max(*counts, 1) + max(counts) - counts[0], CHOICES_MAX + 1 + last)
            groups[-1] -= last
        groups[-1] += inner
        last = inner
    return sum(groups)


class _Translation:
    """An ECMA-262 pattern translated into RE2's syntax. Unless `is_exact`, `text` is good only for a syntax check."""

    def __init__(self, pattern: str) -> None:
        self.is_exact = True
        tokens = TOKEN.findall(pattern)
        self.text = "".join(map(self._token, tokens))
        self.choices = _choices(tokens)

    def _token(self, token: str) -> str:
        """Translate one token of the pattern."""
        if token[0] == "[":
            return self._class(token) if token.endswith("]") else "["
        if token.startswith("(?"):
            self.is_exact &= token.endswith(">")
            return "(?:"
        if token == ".":
            return r"[^\n\r\x{2028}\x{2029}]"
        if token[0] == "{" and token != "{":
            self.is_exact &= all(float(count or 0) <= REPEATS_MAX for count in token[1:-1].split(","))
            return re.sub(r"\b0+(?=\d)", "", token)
        if token[0] != "\\" or token in KEPT or token == "\\":
            return token
        if token[1] in "123456789ZQE" or token.startswith(r"\k<"):
            self.is_exact = False
            return "(?:)"
        member = self._member(token)
        return f"[{_written(member)}]"

    def _class(self, token: str) -> str:
        """Translate a character class, such as `[^a-z]`."""
        is_negated = token.startswith("[^")
        members = [self._member(text) for text in IN_CLASS.findall(token[1 + is_negated : -1])]
        self.is_exact &= "[:" not in token[1:]  # POSIX's classes, which only some validators know
        if not members:
            return r"[\x00-\x{10ffff}]" if is_negated else r"[^\x00-\x{10ffff}]"
        parts = []
        index = 0
        while index < len(members):
            group = members[index : index + 3]
            if len(group) == 3 and group[1] is None:  # a range, or three members if one end is a set
                parts.append(("" if any(isinstance(member, str) for member in group) else "-").join(map(_written, group[::2])))
                parts.append(_written(None) if any(isinstance(member, str) for member in group) else "")
                index += 3
            else:
                parts.append(_written(group[0]))
                index += 1
        return f"[{'^' * is_negated}{''.join(parts)}]"

    def _member(self, token: str) -> int | str | None:
        """Translate a member of a character class into a code point, the text of a set of characters, or None for a dash."""
        if len(token) == 1:
            return None if token == "-" else ord(token)
        letter = token[1]
        rest = token[2:]
        if token in SETS:
            return SETS[token]
        if letter in "pP" and rest:
            name = rest[1:-1].rpartition("=")[2]
            text = rf"\{letter}{{{CATEGORIES.get(name, name)}}}"
            is_known = _is_known(text)
            self.is_exact &= is_known
            return text if is_known else r"\w"
        if letter == "u" and "\\" in rest:
            return ord(bytes.fromhex(rest.replace("\\u", "")).decode("utf-16-be"))
        if letter in "ux" and rest:
            self.is_exact &= not 0xD800 <= int(rest.strip("{}"), 16) <= 0xDFFF
            return int(rest.strip("{}"), 16)
        if letter == "c" and rest:
            return ord(rest) % 32
        self.is_exact &= letter not in "123456789pPxc"
        return int(token[1:], 8) if letter == "0" else CONTROLS.get(letter, ord(letter))


def _written(member: int | str | None) -> str:
    """Return a member of a character class in RE2's syntax."""
    return member if isinstance(member, str) else rf"\x{{{ord('-') if member is None else member:x}}}"
