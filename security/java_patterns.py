r"""Translates the regular expressions of Java 17 (`java.util.regex.Pattern`) for Python's `re`.

The differences: \w, \d, \s and case folding are ASCII unless the flags U or u are set; flags may stand anywhere; named groups,
\p{..}, \Q..\E and some escapes have another spelling; classes may be nested and intersected.

    Java          Python
    a(?i)b        (?:a)(?i:b)                         each atom carries its own flags
    [a-z&&b]      (?:(?:(?=[a-z])(?=b)[\s\S]))        one lookahead for each operand of an intersection
"""

import re
import sys
from functools import cache

POSIX = {
    "Lower": "a-z", "Upper": "A-Z", "ASCII": r"\x00-\x7f", "Alpha": "a-zA-Z", "Digit": "0-9", "Alnum": "a-zA-Z0-9",
    "Punct": r"!-/:-@\[-`{-~", "Graph": "!-~", "Print": " -~", "Blank": r" \t", "Cntrl": r"\x00-\x1f\x7f", "XDigit": "0-9a-fA-F",
    "Space": r" \t-\r",
}  # fmt: skip
PROPERTIES = {  # as the general categories of Unicode that they consist of; combining marks are left out
    "alphabetic": "L Nl", "alpha": "L Nl", "alnum": "L Nl Nd", "letter": "L", "digit": "Nd", "lowercase": "Ll", "lower": "Ll",
    "uppercase": "Lu", "upper": "Lu", "titlecase": "Lt", "punctuation": "P", "punct": "P", "control": "Cc", "cntrl": "Cc",
    "javaletter": "L", "javadigit": "Nd", "javaletterordigit": "L Nd", "javalowercase": "Ll", "javauppercase": "Lu",
    "lc": "Lu Ll Lt",
}  # fmt: skip
CLASSES = {"h": r" \t\xa0\u1680\u180e\u2000-\u200a\u202f\u205f\u3000", "v": r"\n-\r\x85\u2028\u2029"}
CHARACTERS = {"t": "\t", "n": "\n", "r": "\r", "f": "\f", "a": "\a", "e": "\x1b"}
LINE_ENDS = r"\n\r\x85\u2028\u2029"
ANY = r"[\s\S]"
OUTSIDE_CLASSES = {
    "A": r"\A", "z": r"\Z", "Z": rf"(?=(?:\r\n|[{LINE_ENDS}])?\Z)", "b": r"(?u:\b)", "B": r"(?u:\B)",
    "R": rf"(?:\r\n|[{CLASSES['v']}])",
}  # fmt: skip

QUOTED = re.compile(r"\\Q(.*?)(?:\\E|\Z)|\\.", re.DOTALL)
CODE = re.compile(r"\\(?:x\{([0-9a-fA-F]{1,6})\}|x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|0([0-3]?[0-7]{1,2})|c(.))")
PROPERTY = re.compile(r"\\([pP])(?:\{([^}]*)\}|(\w))")
FLAGS = re.compile(r"\(\?([idmsuxU]*)(?:-([idmsuxU]*))?([:)])")
GROUP = re.compile(r"\((?:\?(?:<([A-Za-z][A-Za-z0-9]*)>|<?[=!]|>))?")
REFERENCE = re.compile(r"\\(?:k<(\w+)>|([1-9][0-9]?))")
REPETITION = re.compile(r"(?:[*+?]|\{\d+(?:,\d*)?\})[?+]?|\|")
COMMENT = re.compile(r"(?:\s|#.*)+", re.ASCII)


def compile_java(pattern: str) -> re.Pattern[str]:
    """Compile a Java regular expression to a Python pattern. Raise ValueError if it is invalid or cannot be translated."""
    try:
        return re.compile(_Translation(QUOTED.sub(_escape_quoted, pattern)).whole(), re.ASCII)
    except (re.error, OverflowError, RecursionError) as error:
        raise ValueError(getattr(error, "msg", str(error))) from error


def _escape_quoted(match: re.Match[str]) -> str:
    """Replace the characters of a quoted section by hexadecimal escapes. Leave other escapes unchanged."""
    return match[0] if match[1] is None else "".join(rf"\x{{{ord(character):x}}}" for character in match[1])


class _Translation:
    """A left-to-right translator of one Java pattern. It writes each character and class with the flags that apply to it."""

    def __init__(self, pattern: str) -> None:
        self._text = pattern
        self._at = 0
        self._flags = frozenset[str]()

    def whole(self) -> str:
        """Return the whole pattern in Python's syntax."""
        parts = []
        outer_flags = []  # the flags outside each open group
        while self._has_more():
            if match := self._take(FLAGS):
                if match[3] == ":":
                    outer_flags.append(self._flags)
                    parts.append("(?:")
                self._flags = self._flags.union(match[1]).difference(match[2] or "")
            elif match := self._take(GROUP):
                outer_flags.append(self._flags)
                parts.append(f"(?P<{match[1]}>" if match[1] else match[0])
            elif outer_flags and self._skip(")"):
                self._flags = outer_flags.pop()
                parts.append(")")
            elif match := self._take(REPETITION):
                parts.append(match[0])
            else:
                parts.append(self._with_flags(self._atom()))
        return "".join(parts)

    def _with_flags(self, atom: str) -> str:
        """Wrap a translated atom in a non-capturing group that sets the active flags."""
        is_unicode = "U" in self._flags or {"i", "u"} <= self._flags
        letters = "".join(sorted(self._flags & {"i", "m"})) + "u" * is_unicode
        return f"(?{letters}:{atom})"

    def _atom(self) -> str:
        """Consume and translate one backreference, anchor, dot, character class or literal character."""
        first = self._text[self._at]
        second = self._text[self._at + 1 : self._at + 2]
        if reference := self._take(REFERENCE):
            return f"(?P={reference[1]})" if reference[1] else reference[0]
        if first == "\\" and second in OUTSIDE_CLASSES:
            self._at += 2
            return OUTSIDE_CLASSES[second]
        if self._skip("."):
            return ANY if "s" in self._flags else r"[^\n]" if "d" in self._flags else f"[^{LINE_ENDS}]"
        if self._skip("^") or self._skip("$"):
            return first
        if first in "){":
            raise ValueError(f"unexpected {first!r}")
        return self._character_class() or re.escape(self._character())

    def _character_class(self) -> str | None:
        """Consume and translate a bracketed or named character class. Return None if none follows."""
        if self._skip("["):
            return self._brackets()
        if match := self._take(PROPERTY):
            return f"[{'^' * (match[1] == 'P')}{_members(match[2] or match[3] or '', is_unicode='U' in self._flags)}]"
        for letter in "dDsSwWhHvV":
            if self._skip("\\" + letter):
                if letter.lower() in CLASSES:
                    return f"[{'^' * letter.isupper()}{CLASSES[letter.lower()]}]"
                return rf"(?{'u' if 'U' in self._flags else 'a'}:\{letter})"
        return None

    def _brackets(self) -> str:
        """Consume and translate a character class whose opening bracket was already read.

        The class is an intersection of unions. Each union becomes a lookahead, and one character is matched after them.
        """
        is_negated = self._skip("^")
        unions: list[list[str]] = [[]]
        while self._has_more():
            if unions != [[]] and self._skip("]"):
                conditions = "".join(f"(?={'|'.join(union)})" for union in unions if union)
                return f"(?:(?!{conditions}){ANY})" if is_negated else f"(?:{conditions}{ANY})"
            if self._skip("&&"):
                unions.append([])
            else:
                unions[-1].append(self._character_class() or self._range())
        raise ValueError("a class of characters is not closed")

    def _range(self) -> str:
        """Consume and translate one character, or a range such as `a-z`, inside brackets."""
        first = re.escape(self._character())
        if not self._text.startswith(("-]", "-["), self._at) and self._skip("-"):
            return f"[{first}-{re.escape(self._character())}]"
        return first

    def _character(self) -> str:
        """Consume one literal or escaped character, and return the character that it denotes."""
        if code := self._take(CODE):
            digits = code[1] or code[2] or code[3]
            return chr(int(digits, 16) if digits else int(code[4], 8) if code[4] else ord(code[5]) ^ 64)
        is_escaped = self._skip("\\")
        character = self._text[self._at : self._at + 1]
        self._at += 1
        if not character:
            raise ValueError("it ends too early")
        if is_escaped and character.isascii() and character.isalnum():
            if character not in CHARACTERS:
                raise ValueError(f"\\{character} is not supported here")
            return CHARACTERS[character]
        return character

    def _has_more(self) -> bool:
        """Return whether input remains, after skipping whitespace and comments if the flag `x` is set."""
        if "x" in self._flags:
            self._take(COMMENT)
        return self._at < len(self._text)

    def _take(self, token: re.Pattern[str]) -> re.Match[str] | None:
        """Consume `token` if it matches at the current position, and return the match."""
        match = token.match(self._text, self._at)
        self._at = match.end() if match else self._at
        return match

    def _skip(self, text: str) -> bool:
        """Consume `text` if it comes next, and return whether it did."""
        follows = self._text.startswith(text, self._at)
        self._at += len(text) * follows
        return follows


def _members(name: str, *, is_unicode: bool) -> str:
    """Return the characters of a POSIX class or Unicode property, as ranges for use inside brackets."""
    unprefixed = re.sub(r"^(Is|(sc|script|gc|general_category)=)", "", name)
    if name in POSIX and not (is_unicode and name.lower() in PROPERTIES):
        return POSIX[name]
    return "".join(map(_ranges, PROPERTIES.get(unprefixed.lower(), unprefixed).split() or [""]))


@cache
def _ranges(name: str) -> str:
    """Return the character ranges of a Unicode general category or script, taken from RE2's tables."""
    import re2

    options = re2.Options()
    options.log_errors = False
    try:
        run_pattern = re2.compile(rf"\p{{{name.title()}}}+".encode(), options)
    except re2.error:
        raise ValueError(f"the property {name!r} is not supported; known are POSIX classes, categories and scripts") from None
    characters = "".join(map(chr, range(0xD800))) + "\0" + "".join(map(chr, range(0xE000, sys.maxunicode + 1)))
    matched_runs = (run.group().decode() for run in run_pattern.finditer(characters.encode()))
    return "".join(f"{re.escape(run[0])}-{re.escape(run[-1])}" for run in matched_runs)
