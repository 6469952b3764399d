"""Makes something change while the code under test awaits a method."""

import inspect
from contextlib import contextmanager
from unittest.mock import patch


@contextmanager
def change_during(owner, method, change, *, call=1):
    """Run `change`, which may be async, just before the async `method` of `owner` returns from the call with this number.

    Yields a list with the arguments of each call. Fails at the end if that call was never made.
    """
    original = getattr(owner, method)
    calls = []

    async def with_change(*arguments, **options):
        calls.append(arguments)
        is_chosen = len(calls) == call
        try:
            return await original(*arguments, **options)
        finally:
            if is_chosen and inspect.isawaitable(changing := change()):
                await changing

    with patch.object(owner, method, with_change):
        yield calls
    assert len(calls) >= call, f"{method} was called {len(calls)} times, so the change was not made"
