"""Regular expressions that clients send, in RE2's syntax: topics of a group (KIP-848), transactional ids (KIP-1152), and clients
that push metrics (KIP-714).

RE2 takes time in proportion to the text, whatever the expression. The size of the compiled expression is bounded here.
"""

import re2

from .errors import ClusterError, ErrorCode

MEMORY_BYTES_MAX = 256 * 1024
SHOWN_MAX = 200


def compiled(regex: str, source: str, code: ErrorCode = ErrorCode.invalid_regular_expression) -> re2._Regexp:
    """Compile a regular expression with RE2, for `fullmatch`: it captures no groups. `source` names its field or setting.

    Raises ClusterError with `code` if RE2 does not accept the expression, or if it is too large.
    """
    options = re2.Options()
    options.log_errors = False
    options.never_capture = True
    options.max_mem = MEMORY_BYTES_MAX
    try:
        return re2.compile(regex, options)
    except re2.error as error:
        reason = error.args[0]
        text = reason.decode(errors="replace") if isinstance(reason, bytes) else str(reason)
        raise ClusterError(
            code, f"{source} `{regex[:SHOWN_MAX]}` is not a valid regular expression: {text[:SHOWN_MAX]}."
        ) from None
