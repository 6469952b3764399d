"""Repeats a step while the cluster or Kubernetes is not ready for it."""

import logging
from collections.abc import Callable

from quorumlog.admin import AdminError
from quorumlog.host.waiting import attempts

from .release import ChartError

PAUSE_S = 2.0
START_S = 1800.0  # for each node, as long as its startup probe allows
FAILURES = (AdminError, ChartError)

logger = logging.getLogger(__name__)


def retry_step[T](step: Callable[[], T], timeout_s: float) -> T:
    """Retry `step` after each AdminError or ChartError, and return its result.

    Logs each new error, and raises the last one at the timeout.
    """
    logged = ""
    for _ in attempts(timeout_s - PAUSE_S, pause_s=PAUSE_S):  # no attempt begins after the timeout
        try:
            return step()
        except FAILURES as error:
            last_error = error
            if str(error) != logged:
                logger.info("waiting: %s", logged := str(error))
    raise last_error
