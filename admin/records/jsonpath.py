"""Selects JSON values with JSONPath (RFC 9535), with exact integers and in bounded time."""

import functools
import json
import re
import time
from collections.abc import Callable, Iterable, Iterator
from decimal import Decimal
from typing import Any

from jsonpath_rfc9535 import JSONPathEnvironment, JSONPathError, JSONPathNode, JSONPathQuery, Parser
from jsonpath_rfc9535.filter_expressions import NOTHING, Expression, FilterContext, IntegerLiteral
from jsonpath_rfc9535.function_extensions import ExpressionType, FilterFunction
from jsonpath_rfc9535.segments import JSONPathSegment
from jsonpath_rfc9535.selectors import FilterSelector
from jsonpath_rfc9535.tokens import TokenStream
from pydantic_core import from_json

from quorumlog.admin.errors import InvalidInput

from .filters import expression

VALUE_S_MAX = 2.0  # of CPU time: nested filters and descendants multiply their work
NUMBER = re.compile(r" *[+-]?[0-9]{1,400}(?P<fraction>\.[0-9]*)?(?P<exponent>[eE][+-]?[0-9]+)? *")
DOTS = re.compile(r"\\.|\[(?:\\.|[^\]\\])*\]?|(\.)", re.DOTALL)  # outside of escapes and classes


def selects(text: str) -> Callable[[bytes], bool]:
    """Compile a JSONPath query, or a condition such as `$.price > 10`, into a function that tests a JSON value.

    Content that is not JSON does not match. Both this function and its result raise InvalidInput.
    """
    environment = _Environment()
    holds = _compiled(environment, text.strip())

    def matches(content: bytes) -> bool:
        environment.deadline_s = None
        try:
            value = _parsed(content)
        except ValueError, RecursionError:
            return False
        try:
            return holds(value)
        except (JSONPathError, RecursionError) as error:
            raise InvalidInput(f"the JSONPath cannot be applied to a value: {error}") from error

    return matches


def _parsed(content: bytes) -> Any:
    try:
        return from_json(content)  # three times as fast
    except ValueError:
        return json.loads(content)  # it also takes a byte order mark, UTF-16 and deep nesting


def _compiled(environment: JSONPathEnvironment, text: str) -> Callable[[Any], bool]:
    """Compile the text as a JSONPath query, or else as a filter condition. Raises InvalidInput if it is neither."""
    problems = (JSONPathError, OverflowError, RecursionError)
    try:
        query = environment.compile(text)
    except problems as error:
        reason = error
    else:
        return lambda value: query.find_one(value) is not None
    try:
        match environment.compile(f"$[?{text}]").segments:
            case (_Clock(), JSONPathSegment(selectors=(FilterSelector(expression=condition),))):
                return lambda value: condition.evaluate(FilterContext(env=environment, current=value, root=value))
    except problems as error:
        reason = error if re.search(r"[=<>(]", text) and "[?" not in text else reason
    raise InvalidInput(
        f"{text!r} is neither a JSONPath such as $.items[?@.price > 10] nor a condition such as $.country == 'France': "
        f"{reason.args[0] if reason.args else reason}"
    )


class _Clock(JSONPathSegment):
    """A query segment that passes its nodes on unchanged, and raises InvalidInput when one value has used up its CPU time."""

    env: _Environment

    def resolve(self, nodes: Iterable[JSONPathNode]) -> Iterator[JSONPathNode]:
        for node in nodes:
            now_s = time.thread_time()
            self.env.deadline_s = self.env.deadline_s or now_s + VALUE_S_MAX
            if now_s > self.env.deadline_s:
                raise InvalidInput(f"the JSONPath takes more than {VALUE_S_MAX:g} s for one value; use fewer .. and filters")
            yield node


class _Parser(Parser):
    """A JSONPath parser that adds a time check before each segment that can select several nodes."""

    def parse_query(self, stream: TokenStream, *, in_filter: bool = False) -> Iterator[JSONPathSegment]:
        for segment in super().parse_query(stream, in_filter=in_filter):
            if not JSONPathQuery(env=self.env, segments=(segment,)).singular_query():
                yield _Clock(env=self.env, token=segment.token, selectors=())
            yield segment

    def parse_integer_literal(self, stream: TokenStream) -> Expression:
        """Parse an integer without rounding it. The library converts through a float, which rounds ids above 2**53."""
        super().parse_integer_literal(stream)
        return IntegerLiteral(stream.current, value=int(Decimal(stream.current.value)))


class _Pattern(FilterFunction):
    """The JSONPath functions match() and search(), implemented with RE2 because the library's engine backtracks."""

    arg_types = [ExpressionType.VALUE, ExpressionType.VALUE]  # noqa: RUF012 (the library demands a list)
    return_type = ExpressionType.LOGICAL

    def __init__(self, *, is_whole: bool) -> None:
        self._is_whole = is_whole
        self._compiled = functools.lru_cache(8)(self._compile)

    def __call__(self, text: object, pattern: object) -> bool:
        return isinstance(text, str) and isinstance(pattern, str) and self._compiled(pattern)(text.encode(errors="replace"))

    def _compile(self, pattern: str) -> Callable[[bytes], bool]:
        try:
            return expression(
                DOTS.sub(lambda matched: r"[^\n\r]" if matched[1] else matched[0], pattern), is_whole=self._is_whole
            )
        except InvalidInput, UnicodeError:
            return lambda _text: False  # as the RFC demands


class _Number(FilterFunction):
    """The JSONPath function number(), which converts a numeric string so that it can be compared with numbers.

    It is not in the RFC, by which no string is greater than a number. Cells of CSV and decimals of Avro are strings.
    """

    arg_types = [ExpressionType.VALUE]  # noqa: RUF012 (the library demands a list)
    return_type = ExpressionType.VALUE

    def __call__(self, value: object) -> object:
        if isinstance(value, str) and (number := NUMBER.fullmatch(value)):
            return float(value) if number["fraction"] or number["exponent"] else int(value)
        return value if type(value) in (int, float) else NOTHING


class _Environment(JSONPathEnvironment):
    parser_class = _Parser
    deadline_s: float | None = None

    def setup_function_extensions(self) -> None:
        super().setup_function_extensions()
        self.function_extensions |= {"match": _Pattern(is_whole=True), "search": _Pattern(is_whole=False)}
        self.function_extensions["number"] = _Number()
