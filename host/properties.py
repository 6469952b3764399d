"""The syntax of `java.util.Properties`, and of the login modules (JAAS) in `sasl.jaas.config`."""

import re
from collections.abc import Iterator

ESCAPED = re.compile(r"\\(u[0-9a-fA-F]{4}|.)", re.DOTALL)
CHARACTERS = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}
ENTRY = re.compile(r"((?:\\.|[^\\=:\s])*)\s*[=:]?\s*(.*)", re.DOTALL)  # key and value
QUOTED = r""""(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'"""
LOGIN_COMMENT = re.compile(rf"({QUOTED})|/\*.*?\*/|(?<![^\s;{{}}])//[^\n]*", re.DOTALL)
LOGIN_MODULE = re.compile(r"[\w.$]+\s+(?:required|requisite|sufficient|optional)\b(.*)", re.DOTALL | re.IGNORECASE)
LOGIN_OPTION = re.compile(rf"""\s*([\w.$-]+|{QUOTED})\s*=\s*(?:({QUOTED})|([^\s;"'][^\s;"]*))""", re.DOTALL)
LOGIN = "sasl.jaas.config"
BLANKS = " \t\f"


def parse_properties(text: str) -> dict[str, str]:
    """Parse the text of a properties file into values by name.

    Unescaped blanks around a value are removed. If a name occurs twice, the last value counts.
    """
    properties = {}
    for line in _logical_lines(text):
        match = ENTRY.fullmatch(line)
        assert match is not None  # each part may be empty
        properties[_unescaped(match[1])] = _unescaped(_trimmed(match[2]))
    return properties


def _trimmed(value: str) -> str:
    """Remove the trailing blanks of a value. An escaped blank stays: a password may end with one."""
    rest = value.rstrip(BLANKS)
    return value[: len(rest) + (len(rest) - len(rest.rstrip("\\"))) % 2]


def _logical_lines(text: str) -> Iterator[str]:
    """Yield the logical lines of a properties file, without comments and empty lines.

    A backslash at the end of a line continues it.
    """
    logical_line = ""
    for line in re.split(r"\r\n|[\r\n]", text):
        stripped = line.lstrip()
        if not logical_line and (not stripped or stripped[0] in "#!"):
            continue
        logical_line += stripped
        if logical_line.startswith(LOGIN):  # a blank after the backslash is invisible, and has no other meaning here
            logical_line = logical_line.rstrip() if logical_line.rstrip().endswith("\\") else logical_line
        if (len(logical_line) - len(logical_line.rstrip("\\"))) % 2:
            logical_line = logical_line[:-1]
        else:
            yield logical_line
            logical_line = ""
    if logical_line:
        yield logical_line


def _unescaped(text: str) -> str:
    def character(match: re.Match[str]) -> str:
        code = match[1]
        return chr(int(code[1:], 16)) if len(code) == 5 else CHARACTERS.get(code, code)

    # Java writes a character beyond the BMP as two escapes.
    return ESCAPED.sub(character, text).encode("utf-16", "surrogatepass").decode("utf-16", "replace")


def parse_login_options(text: str) -> dict[str, str]:
    """Parse the options of a login module: `MODULE required username="alice" password="...";`. Raises ValueError."""
    module = LOGIN_MODULE.fullmatch(without_login_comments(text).strip())
    rest = module[1].removesuffix(";") if module else ""
    options = {}
    while option := LOGIN_OPTION.match(rest):
        name = _unescaped(option[1][1:-1]) if option[1][0] in "\"'" else option[1]
        options[name] = option[3] if option[2] is None else _unescaped(option[2][1:-1])
        rest = rest[option.end() :]
    if module is None or rest.strip():
        raise ValueError('sasl.jaas.config is not MODULE required username="..." password="...";')
    return options


def without_login_comments(text: str) -> str:
    """Replace each comment of JAAS with a blank. Quoted texts stay as they are."""
    return LOGIN_COMMENT.sub(lambda match: match[1] or " ", text)
