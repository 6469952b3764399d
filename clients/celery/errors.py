"""Converts errors of the cluster to those that kombu and Celery handle."""

from collections.abc import Callable
from functools import partial, wraps

from celery import current_task
from kombu import exceptions

from quorumlog.admin import AdminError, NotFound, PartialFailure
from quorumlog.admin.retry import is_retriable, persist

# A task sends its retry, or the next step of its chain. If that fails, Celery gives the work up for good.
WAIT_IN_TASK_S = 900.0


def as_kombu_errors[**Arguments, Result](method: Callable[Arguments, Result]) -> Callable[Arguments, Result]:
    """Make a method raise a transient AdminError as kombu's ConnectionError, which Celery retries, and others as ChannelError.

    Inside a task of a worker, the method first waits for the end of an outage, unless the call has a timeout.
    """

    @wraps(method)
    def call(*args: Arguments.args, **kwargs: Arguments.kwargs) -> Result:
        attempt = partial(method, *args, **kwargs)
        may_wait = _is_in_worker_task() and not kwargs.get("timeout") and not kwargs.get("confirm_timeout")
        try:
            return persist(attempt, WAIT_IN_TASK_S, is_transient) if may_wait else attempt()
        except AdminError as error:
            if is_transient(error):
                raise exceptions.ConnectionError(str(error)) from error
            raise exceptions.ChannelError(str(error), reply_code=404 if isinstance(error, NotFound) else 0) from error

    return call


def _is_in_worker_task() -> bool:
    return bool(current_task) and not current_task.request.called_directly and not current_task.request.is_eager


def is_transient(error: BaseException) -> bool:
    return all(map(is_retriable, error.errors.values() if isinstance(error, PartialFailure) else [error]))
